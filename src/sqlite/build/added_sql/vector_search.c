/*
** vector_top_k(index, vector, k): the keys of the k rows that are nearest to the vector, nearest
** first. It scans the table, so it misses none, and holds only k keys in memory. Of rows at the same
** distance, the one that the table stores first wins. Rows without a distance come last.
*/

typedef struct DustNeighbor {
  float distance;
  i64 iScanned;
  sqlite3_value *pKey;
} DustNeighbor;

typedef struct DustSearch {
  sqlite3_vtab_cursor base;
  DustNeighbor *a;   /* During the scan a heap with the farthest on top; afterward sorted */
  i64 n, nAlloc;
  i64 iRow;
} DustSearch;

static int dustIsNearer(const DustNeighbor *p, const DustNeighbor *pOther){
  int isNan = p->distance!=p->distance, isOtherNan = pOther->distance!=pOther->distance;
  if( isNan!=isOtherNan ) return isOtherNan;
  if( !isNan && p->distance!=pOther->distance ) return p->distance<pOther->distance;
  return p->iScanned<pOther->iScanned;
}

/* Puts a neighbor into the hole at the top of the heap a[0..n). */
static void dustSiftDown(DustNeighbor *a, i64 n, DustNeighbor neighbor){
  i64 i, iChild;
  for(i=0; (iChild = 2*i+1)<n; i=iChild){
    if( iChild+1<n && dustIsNearer(&a[iChild], &a[iChild+1]) ) iChild++;
    if( !dustIsNearer(&neighbor, &a[iChild]) ) break;
    a[i] = a[iChild];
  }
  a[i] = neighbor;
}

/* Keeps the current row of the scan if it is among the k nearest so far. */
static int dustOfferNeighbor(DustSearch *p, i64 k, DustNeighbor neighbor, sqlite3_stmt *pScan){
  i64 i;
  if( p->n==k && !dustIsNearer(&neighbor, &p->a[0]) ) return SQLITE_OK;
  if( p->n==p->nAlloc ){
    DustNeighbor *a = sqlite3_realloc64(p->a, (2*p->n+16)*sizeof(*a));
    if( a==0 ) return SQLITE_NOMEM;
    p->a = a;
    p->nAlloc = 2*p->n+16;
  }
  if( (neighbor.pKey = sqlite3_value_dup(sqlite3_column_value(pScan, 0)))==0 ) return SQLITE_NOMEM;
  if( p->n==k ){
    sqlite3_value_free(p->a[0].pKey);
    dustSiftDown(p->a, p->n, neighbor);
    return SQLITE_OK;
  }
  for(i=p->n++; i>0 && dustIsNearer(&p->a[(i-1)/2], &neighbor); i=(i-1)/2) p->a[i] = p->a[(i-1)/2];
  p->a[i] = neighbor;
  return SQLITE_OK;
}

static void dustSortNeighbors(DustSearch *p){
  i64 n;
  for(n=p->n-1; n>0; n--){
    DustNeighbor last = p->a[n];
    p->a[n] = p->a[0];
    dustSiftDown(p->a, n, last);
  }
}

/* A name for the table's key in SQL; null if columns hide all names of the rowid. */
static const char *dustKeyName(Table *pTable){
  if( !HasRowid(pTable) ) return pTable->aCol[sqlite3PrimaryKeyIndex(pTable)->aiColumn[0]].zCnName;
  return pTable->iPKey>=0 ? pTable->aCol[pTable->iPKey].zCnName : sqlite3RowidAlias(pTable);
}

/* Appends the WHERE clause of a partial index. Only the stored schema has it as text. */
static int dustAppendCondition(sqlite3 *db, const Index *pIndex, sqlite3_str *pSql){
  const char *zSchema = db->aDb[sqlite3SchemaToIndex(db, pIndex->pSchema)].zDbSName;
  char *zQuery = sqlite3_mprintf(
      "SELECT sql FROM \"%w\".sqlite_master WHERE type='index' AND name=%Q", zSchema, pIndex->zName);
  sqlite3_stmt *pQuery = 0;
  int rc = zQuery ? sqlite3_prepare_v2(db, zQuery, -1, &pQuery, 0) : SQLITE_NOMEM;
  sqlite3_free(zQuery);
  if( rc ) return rc;
  if( sqlite3_step(pQuery)==SQLITE_ROW ){
    const u8 *z = sqlite3_column_text(pQuery, 0);
    int token = 0;
    while( z && *z && token!=TK_WHERE ) z += sqlite3GetToken(z, &token);
    if( token==TK_WHERE ) sqlite3_str_appendf(pSql, " WHERE %s", z);
  }
  return sqlite3_finalize(pQuery);
}

/* Prepares the query for the keys and vectors of the index's rows. */
static int dustPrepareScan(sqlite3 *db, const Index *pIndex, int iColumn, sqlite3_stmt **ppScan){
  Table *pTable = pIndex->pTable;
  sqlite3_str *pSql = sqlite3_str_new(db);
  char *zSql;
  int rc = SQLITE_OK;
  sqlite3_str_appendf(pSql, "SELECT \"%w\", \"%w\" FROM \"%w\".\"%w\" NOT INDEXED",
      dustKeyName(pTable), pTable->aCol[iColumn].zCnName,
      db->aDb[sqlite3SchemaToIndex(db, pIndex->pSchema)].zDbSName, pTable->zName);
  if( pIndex->pPartIdxWhere->op==TK_AND ) rc = dustAppendCondition(db, pIndex, pSql);
  zSql = sqlite3_str_finish(pSql);
  if( rc==SQLITE_OK ) rc = zSql ? sqlite3_prepare_v2(db, zSql, -1, ppScan, 0) : SQLITE_NOMEM;
  sqlite3_free(zSql);
  return rc;
}

static int dustScan(
  DustSearch *p, sqlite3_stmt *pScan, const DustVectorIndex *pIndex, const DustVector *pQuery, i64 k
){
  sqlite3 *db = sqlite3_db_handle(pScan);
  DustNeighbor neighbor = {0};
  int rc;
  while( (rc = sqlite3_step(pScan))==SQLITE_ROW ){
    sqlite3_value *pValue = sqlite3_column_value(pScan, 1);
    DustVector v;
    if( sqlite3_value_type(pValue)==SQLITE_NULL ) continue;
    rc = dustReadIndexed(pValue, pIndex, "search", &v, &p->base.pVtab->zErrMsg);
    if( rc==SQLITE_OK ){
      neighbor.distance = dustDistance(pIndex->metric, pQuery, &v);
      neighbor.iScanned++;
      rc = dustOfferNeighbor(p, k, neighbor, pScan);
    }
    sqlite3_free(v.pParsed);
    if( rc ) return rc;
    /* Counts as much as passing the value to a function (05-interrupts.patch). */
    if( dustIsInterrupted(db, sqlite3_value_bytes(pValue)>>7) ) return SQLITE_INTERRUPT;
  }
  dustSortNeighbors(p);
  return rc==SQLITE_DONE ? SQLITE_OK : rc;
}

static int dustReadCount(sqlite3_value *pValue, i64 *pK, char **pzErr){
  int type = sqlite3_value_type(pValue);
  const char *zProblem = 0;
  *pK = sqlite3_value_int64(pValue);
  if( type!=SQLITE_INTEGER && type!=SQLITE_FLOAT ){
    zProblem = "an integer, but unexpected type of";
  }else if( (double)*pK!=sqlite3_value_double(pValue) ){
    zProblem = "an integer, but float";
  }else if( *pK<0 ){
    zProblem = "a non-negative integer, but negative";
  }
  if( zProblem==0 ) return SQLITE_OK;
  return dustFail(pzErr, "vector index(search): third parameter (k) must be %s value were provided",
      zProblem);
}

static int dustFindVectorIndex(
  sqlite3 *db, sqlite3_value *pName, Index **ppIndex, DustVectorIndex *p, char **pzErr
){
  const char *zName, *zProblem = 0;
  Index *pIndex;
  if( sqlite3_value_type(pName)!=SQLITE_TEXT ){
    return dustFail(pzErr, "vector index(search): first parameter (index) must be a string");
  }
  if( (zName = (const char*)sqlite3_value_text(pName))==0 ) return SQLITE_NOMEM;
  *ppIndex = pIndex = sqlite3StrNICmp(zName, "main.", 5)==0
      ? sqlite3FindIndex(db, zName+5, "main") : sqlite3FindIndex(db, zName, 0);
  if( pIndex==0 ){
    zProblem = "index not found";
  }else if( !dustIsVectorIndex(db, pIndex) ){
    zProblem = "not a vector index";
  }else if( dustKeyName(pIndex->pTable)==0 ){
    zProblem = "columns hide the rowid of the indexed table";
  }
  if( zProblem ) return dustFail(pzErr, "vector index(search): %s: %s", zProblem, zName);
  return dustDescribeIndex(pIndex, p, pzErr);
}

static void dustClearSearch(DustSearch *p){
  while( p->n>0 ) sqlite3_value_free(p->a[--p->n].pKey);
  p->iRow = 0;
}

static int dustSearchFilter(
  sqlite3_vtab_cursor *pCursor, int given, const char *zUnused, int argc, sqlite3_value **argv
){
  DustSearch *p = (DustSearch*)pCursor;
  sqlite3 *db = ((DustTable*)pCursor->pVtab)->db;
  char **pzErr = &pCursor->pVtab->zErrMsg;
  DustVectorIndex index;
  DustVector query = {0};
  sqlite3_stmt *pScan = 0;
  Index *pIndex = 0;
  i64 k;
  int rc;
  dustClearSearch(p);
  if( argc!=3 ) return dustFail(pzErr, "vector index(search): got %d parameters, expected 3", argc);
  rc = dustReadCount(argv[2], &k, pzErr);
  if( rc==SQLITE_OK ) rc = dustFindVectorIndex(db, argv[0], &pIndex, &index, pzErr);
  if( rc==SQLITE_OK ) rc = dustReadIndexed(argv[1], &index, "search", &query, pzErr);
  if( rc==SQLITE_OK && k>0 ){
    rc = dustPrepareScan(db, pIndex, index.iColumn, &pScan);
    if( rc==SQLITE_OK ) rc = dustScan(p, pScan, &index, &query, k);
    if( rc && *pzErr==0 && rc==sqlite3_extended_errcode(db) ){
      *pzErr = sqlite3_mprintf("%s", sqlite3_errmsg(db));
    }
    sqlite3_finalize(pScan);
  }
  sqlite3_free(query.pParsed);
  return rc;
}

static int dustSearchOpen(sqlite3_vtab *pTable, sqlite3_vtab_cursor **ppCursor){
  *ppCursor = sqlite3MallocZero(sizeof(DustSearch));
  return *ppCursor ? SQLITE_OK : SQLITE_NOMEM;
}

static int dustSearchClose(sqlite3_vtab_cursor *pCursor){
  DustSearch *p = (DustSearch*)pCursor;
  dustClearSearch(p);
  sqlite3_free(p->a);
  sqlite3_free(p);
  return SQLITE_OK;
}

static int dustSearchNext(sqlite3_vtab_cursor *pCursor){
  ((DustSearch*)pCursor)->iRow++;
  return SQLITE_OK;
}

static int dustSearchEof(sqlite3_vtab_cursor *pCursor){
  DustSearch *p = (DustSearch*)pCursor;
  return p->iRow>=p->n;
}

static int dustSearchColumn(sqlite3_vtab_cursor *pCursor, sqlite3_context *pCtx, int iColumn){
  DustSearch *p = (DustSearch*)pCursor;
  if( iColumn==3 ) sqlite3_result_value(pCtx, p->a[p->iRow].pKey);
  return SQLITE_OK;
}

/* Applications join on the rowid as well as on the id. */
static int dustSearchRowid(sqlite3_vtab_cursor *pCursor, i64 *piRowid){
  DustSearch *p = (DustSearch*)pCursor;
  sqlite3_value *pKey = p->a[p->iRow].pKey;
  *piRowid = sqlite3_value_type(pKey)==SQLITE_INTEGER ? sqlite3_value_int64(pKey) : p->iRow;
  return SQLITE_OK;
}

static const DustTableFunction dustTopK = {
  "vector_top_k", "CREATE TABLE x(idx HIDDEN, vector HIDDEN, k HIDDEN, id)", 0, {
    .xConnect = dustTableConnect, .xBestIndex = dustTableBestIndex,
    .xDisconnect = dustTableDisconnect, .xOpen = dustSearchOpen, .xClose = dustSearchClose,
    .xFilter = dustSearchFilter, .xNext = dustSearchNext, .xEof = dustSearchEof,
    .xColumn = dustSearchColumn, .xRowid = dustSearchRowid,
  }
};
