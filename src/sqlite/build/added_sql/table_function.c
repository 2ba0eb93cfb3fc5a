/*
** What the added table-valued functions share. Each has three arguments, which are hidden columns,
** and one visible column.
*/

typedef struct DustTableFunction {
  const char *zName;
  const char *zSchema;
  int iFirstArgument;
  sqlite3_module module;
} DustTableFunction;

typedef struct DustTable {
  sqlite3_vtab base;
  sqlite3 *db;
  const DustTableFunction *pFunction;
} DustTable;

static int dustTableConnect(
  sqlite3 *db, void *pAux, int argc, const char *const *argv, sqlite3_vtab **ppTable, char **pzErr
){
  const DustTableFunction *pFunction = pAux;
  DustTable *p;
  int rc = sqlite3_declare_vtab(db, pFunction->zSchema);
  if( rc ) return rc;
  sqlite3_vtab_config(db, SQLITE_VTAB_INNOCUOUS);
  if( (p = sqlite3MallocZero(sizeof(*p)))==0 ) return SQLITE_NOMEM;
  p->db = db;
  p->pFunction = pFunction;
  *ppTable = &p->base;
  return SQLITE_OK;
}

static int dustTableDisconnect(sqlite3_vtab *pTable){
  sqlite3_free(pTable);
  return SQLITE_OK;
}

/* Passes the given arguments to xFilter in order. idxNum has a bit for each. */
static int dustTableBestIndex(sqlite3_vtab *pTable, sqlite3_index_info *pInfo){
  int iFirst = ((DustTable*)pTable)->pFunction->iFirstArgument;
  int i, iArgument, nPassed = 0;
  for(iArgument=0; iArgument<3; iArgument++){
    int isGiven = 0;
    for(i=0; i<pInfo->nConstraint; i++){
      const struct sqlite3_index_constraint *p = &pInfo->aConstraint[i];
      if( p->iColumn!=iFirst+iArgument || p->op!=SQLITE_INDEX_CONSTRAINT_EQ ) continue;
      isGiven = 1;
      if( p->usable ) break;
    }
    if( !isGiven ) continue;
    /* The argument comes from a table that this plan would read later. */
    if( i==pInfo->nConstraint ) return SQLITE_CONSTRAINT;
    pInfo->aConstraintUsage[i].argvIndex = ++nPassed;
    pInfo->aConstraintUsage[i].omit = 1;
    pInfo->idxNum |= 1<<iArgument;
  }
  /* Cheap, so that a join reads this table first and keeps its order. */
  pInfo->estimatedCost = 1;
  pInfo->estimatedRows = 100;
  return SQLITE_OK;
}
