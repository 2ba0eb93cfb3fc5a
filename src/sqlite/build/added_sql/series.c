/*
** generate_series(start, stop, step), with the results of SQLite's shell.
*/

typedef struct DustSeries {
  sqlite3_vtab_cursor base;
  i64 aColumn[4];   /* value, start, stop, step */
  u64 nStepLeft;
  int isDone;
} DustSeries;

static int dustSeriesOpen(sqlite3_vtab *pTable, sqlite3_vtab_cursor **ppCursor){
  *ppCursor = sqlite3MallocZero(sizeof(DustSeries));
  return *ppCursor ? SQLITE_OK : SQLITE_NOMEM;
}

static int dustSeriesClose(sqlite3_vtab_cursor *pCursor){
  sqlite3_free(pCursor);
  return SQLITE_OK;
}

static int dustSeriesFilter(
  sqlite3_vtab_cursor *pCursor, int given, const char *zUnused, int argc, sqlite3_value **argv
){
  DustSeries *p = (DustSeries*)pCursor;
  i64 aArgument[3] = { 0, 0xffffffff, 1 }, start, stop, step;
  int i, hasNull = 0;
  if( (given & 1)==0 ){
    return dustFail(&pCursor->pVtab->zErrMsg,
        "first argument to \"generate_series()\" missing or unusable");
  }
  for(i=0; i<3; i++){
    if( (given & (1<<i))==0 ) continue;
    hasNull |= sqlite3_value_type(*argv)==SQLITE_NULL;
    aArgument[i] = sqlite3_value_int64(*argv++);
  }
  p->aColumn[0] = p->aColumn[1] = start = aArgument[0];
  p->aColumn[2] = stop = aArgument[1];
  p->aColumn[3] = step = aArgument[2] ? aArgument[2] : 1;
  p->isDone = hasNull || (step>0 ? start>stop : start<stop);
  /* Unsigned, because the distance may not fit a signed integer. */
  p->nStepLeft = step>0 ? ((u64)stop-(u64)start)/(u64)step : ((u64)start-(u64)stop)/-(u64)step;
  return SQLITE_OK;
}

static int dustSeriesNext(sqlite3_vtab_cursor *pCursor){
  DustSeries *p = (DustSeries*)pCursor;
  p->isDone = p->nStepLeft--==0;
  if( !p->isDone ) p->aColumn[0] += p->aColumn[3];
  return SQLITE_OK;
}

static int dustSeriesEof(sqlite3_vtab_cursor *pCursor){
  return ((DustSeries*)pCursor)->isDone;
}

static int dustSeriesColumn(sqlite3_vtab_cursor *pCursor, sqlite3_context *pCtx, int iColumn){
  sqlite3_result_int64(pCtx, ((DustSeries*)pCursor)->aColumn[iColumn]);
  return SQLITE_OK;
}

static int dustSeriesRowid(sqlite3_vtab_cursor *pCursor, i64 *piRowid){
  *piRowid = ((DustSeries*)pCursor)->aColumn[0];
  return SQLITE_OK;
}

static const DustTableFunction dustSeries = {
  "generate_series", "CREATE TABLE x(value, start HIDDEN, stop HIDDEN, step HIDDEN)", 1, {
    .xConnect = dustTableConnect, .xBestIndex = dustTableBestIndex,
    .xDisconnect = dustTableDisconnect, .xOpen = dustSeriesOpen, .xClose = dustSeriesClose,
    .xFilter = dustSeriesFilter, .xNext = dustSeriesNext, .xEof = dustSeriesEof,
    .xColumn = dustSeriesColumn, .xRowid = dustSeriesRowid,
  }
};
