/*
** Appends the rows that one connection changes to a file, for `dust undo` and `dust history --rows`.
** Only the replay of a history uses it. Unlike the buffer of change_capture.c, it has no size limit,
** and it covers virtual tables. patches/07-change-capture.patch truncates it on rollback.
**
**   record  u32 size of the rest | u8 kind | text table or note | u32 size of the first row | rows
**   row     the rowid or NULL, then each column that is not generated
**
** Texts and values are as in change_capture.c. An update has its old and its new row, a note has none.
*/

static void dustFileFlush(void){
  struct DustChangeFile *f = &dustFile;
  sqlite3_int64 i = 0;
  if( f->pending.isOom ) return;
  while( i<f->pending.n && f->error==0 ){
    ssize_t n = pwrite(f->fd, f->pending.a + i, (size_t)(f->pending.n - i), f->nWritten + i);
    if( n>=0 ) i += n;
    else if( errno!=EINTR ) f->error = errno;
  }
  f->nWritten += f->pending.n;
  f->pending.n = 0;
}

static sqlite3_int64 dustSizeBegin(void){
  dustPutBytes(&dustFile.pending, 0, 0);
  return dustFile.pending.n;
}

static void dustSizeEnd(sqlite3_int64 iStart){
  struct DustChanges *p = &dustFile.pending;
  unsigned int n = (unsigned int)(p->n - iStart);
  if( !p->isOom ) memcpy(p->a + iStart - 4, &n, 4);
}

static sqlite3_int64 dustRecordBegin(unsigned char kind, const char *z){
  sqlite3_int64 iStart;
  if( dustFile.pending.n>DUST_CHANGES_KEPT ) dustFileFlush();
  iStart = dustSizeBegin();
  dustPut(&dustFile.pending, &kind, 1);
  dustPutBytes(&dustFile.pending, z, sqlite3Strlen30(z));
  return iStart;
}

static void dustPutRow(sqlite3 *db, sqlite3_int64 iRowid, int (*xValue)(sqlite3*, int, sqlite3_value**)){
  struct DustChanges *p = &dustFile.pending;
  Table *pTab = db->pPreUpdate->pTab;
  unsigned char type = HasRowid(pTab) ? SQLITE_INTEGER : SQLITE_NULL;
  int i;
  if( !dustFile.hasValues ) return;
  /* The other shadow tables only show that their virtual table has changed. */
  if( (pTab->tabFlags & TF_Shadow) && sqlite3_strglob("*_content", pTab->zName) ) return;
  dustPut(p, &type, 1);
  if( HasRowid(pTab) ) dustPut(p, &iRowid, 8);
  for(i=0; i<pTab->nCol; i++){
    sqlite3_value *pVal = 0;
    int rc;
    if( pTab->aCol[i].colFlags & COLFLAG_GENERATED ) continue;
    rc = xValue(db, i, &pVal);
    dustPutValue(p, rc, pVal, pTab->aCol[i].affinity==SQLITE_AFF_REAL);
  }
}

static void dustFileChange(sqlite3 *db, int op, const char *zTab, sqlite3_int64 iOld, sqlite3_int64 iNew){
  sqlite3_int64 iRecord = dustRecordBegin((unsigned char)op, zTab);
  sqlite3_int64 iRow = dustSizeBegin();
  if( op==SQLITE_INSERT ) dustPutRow(db, iNew, sqlite3_preupdate_new);
  else dustPutRow(db, iOld, sqlite3_preupdate_old);
  dustSizeEnd(iRow);
  if( op==SQLITE_UPDATE ) dustPutRow(db, iNew, sqlite3_preupdate_new);
  dustSizeEnd(iRecord);
  if( dustFile.pending.isOom ) sqlite3OomFault(db);
}

/* Adds a record for each row of a query. The clients' authorizer does not apply. */
void dust_change_file_scan(int kind, const char *zTab, const char *zSql, int *pCode){
  sqlite3 *db = dustFile.db;
  sqlite3_xauth xAuth = db->xAuth;
  sqlite3_stmt *pStmt = 0;
  int i, rc;
  db->xAuth = 0;
  rc = zSql ? sqlite3_prepare_v2(db, zSql, -1, &pStmt, 0) : SQLITE_NOMEM;
  while( rc==SQLITE_OK && sqlite3_step(pStmt)==SQLITE_ROW ){
    sqlite3_int64 iRecord = dustRecordBegin((unsigned char)kind, zTab);
    sqlite3_int64 iRow = dustSizeBegin();
    for(i=0; dustFile.hasValues && i<sqlite3_column_count(pStmt); i++){
      dustPutValue(&dustFile.pending, SQLITE_OK, sqlite3_column_value(pStmt, i), 0);
    }
    dustSizeEnd(iRow);
    dustSizeEnd(iRecord);
  }
  if( rc==SQLITE_OK ) rc = sqlite3_finalize(pStmt);
  db->xAuth = xAuth;
  *pCode = dustFile.pending.isOom ? SQLITE_NOMEM : rc;
}

static int dustScanSpatial(Rtree *p, int kind, sqlite3_value *pOld, int hasNew, sqlite3_int64 iNew){
  int rc, hasOld = sqlite3_value_type(pOld)!=SQLITE_NULL;
  sqlite3_int64 iOld = sqlite3_value_int64(pOld);
  char *zSql;
  if( !hasOld && !hasNew ) return SQLITE_OK;
  zSql = sqlite3_mprintf("SELECT NULL, %s* FROM main.\"%w\" WHERE _rowid_ IN (%lld, %lld)",
    p->base.pModule==&geopolyModule ? "_rowid_, " : "", p->zName, hasOld ? iOld : iNew, hasNew ? iNew : iOld);
  dust_change_file_scan(kind, p->zName, zSql, &rc);
  sqlite3_free(zSql);
  return rc;
}

/* No shadow table has the rows of an R-tree, so they are read before and after each change. */
static int dustUpdateSpatial(sqlite3_vtab *pVtab, int n, sqlite3_value **a, sqlite3_int64 *pRowid){
  Rtree *p = (Rtree*)pVtab;
  int isPolygon = pVtab->pModule==&geopolyModule;
  int isRecorded = p->db==dustFile.db && strcmp(p->zDb, "main")==0;
  sqlite3_value *pId = a[n==1 ? 0 : isPolygon ? 1 : 2];
  int hasId = sqlite3_value_type(pId)!=SQLITE_NULL;
  sqlite3_int64 id = sqlite3_value_int64(pId), nBefore = dustFileSize();
  int rc = isRecorded ? dustScanSpatial(p, SQLITE_DELETE, a[0], hasId, id) : SQLITE_OK;
  if( rc==SQLITE_OK ) rc = (isPolygon ? geopolyUpdate : rtreeUpdate)(pVtab, n, a, pRowid);
  if( !isRecorded ) return rc;
  if( rc==SQLITE_OK && n>1 ) rc = dustScanSpatial(p, SQLITE_INSERT, a[0], 1, hasId ? id : *pRowid);
  if( rc!=SQLITE_OK ) dustFileTruncate(nBefore);
  return rc;
}

/* Returns the size of the file before the note. */
double dust_change_file_note(int kind, const char *z){
  sqlite3 *db = dustFile.db;
  Btree *pBt = db->aDb[0].pBt;
  sqlite3_int64 iRecord, nBefore = dustFileSize();
  /* The pager would open its savepoints only at the next write, and so keep this note on rollback. */
  if( sqlite3BtreeTxnState(pBt)==SQLITE_TXN_WRITE
   && sqlite3PagerOpenSavepoint(sqlite3BtreePager(pBt), db->nSavepoint) ) dustFile.pending.isOom = 1;
  iRecord = dustRecordBegin((unsigned char)kind, z);
  dustSizeBegin();
  dustSizeEnd(iRecord);
  return (double)nBefore;
}

/* Committed records always stay. */
void dust_change_file_truncate(sqlite3 *db, double n){
  if( db==dustFile.db ) dustFileTruncate((sqlite3_int64)n);
}

/* Returns an errno. */
int dust_change_file_commit(sqlite3 *db){
  struct DustChangeFile *f = &dustFile;
  if( db!=f->db ) return 0;
  if( f->pending.isOom ) return ENOMEM;
  dustFileFlush();
  if( f->error==0 && ftruncate(f->fd, f->nWritten) ) f->error = errno;
  f->nCommitted = f->nWritten;
  return f->error;
}

/* The connection may be closed already. */
void dust_change_file_close(sqlite3 *db){
  if( db==0 || db!=dustFile.db ) return;
  close(dustFile.fd);
  sqlite3_free(dustFile.pending.a);
  memset(&dustFile, 0, sizeof(dustFile));
}

/* Returns an errno. */
int dust_change_file_open(sqlite3 *db, const char *zPath, int hasValues){
  struct DustChangeFile *f = &dustFile;
  dust_change_file_close(f->db);
  f->fd = open(zPath, O_WRONLY|O_CREAT|O_CLOEXEC, 0600);
  if( f->fd<0 ) return errno;
  f->db = db;
  f->hasValues = hasValues;
  f->nCommitted = f->nWritten = lseek(f->fd, 0, SEEK_END);
  f->pending.nMax = LARGEST_INT64;
  rtreeModule.xUpdate = geopolyModule.xUpdate = dustUpdateSpatial;
  dust_changes_capture(db, db->pPreUpdateArg!=0);
  /* Without the hook, a DELETE may have been compiled to clear its table at once. */
  sqlite3ExpirePreparedStatements(db, 0);
  return 0;
}
