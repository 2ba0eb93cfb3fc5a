/*
** Records which rows a write changes, for change data capture. It uses SQLite's preupdate hook and
** avoids a call into JavaScript for each row. None of it runs on a connection that has not enabled
** it. patches/07-change-capture.patch declares the buffer and truncates it on rollback.
**
** Layout of one change, with numbers in native byte order:
**
**   change  u8 operation (SQLite's code) | u8 whether the table has a rowid | text table |
**           i64 old rowid | i64 new rowid | u32 column count (without virtual generated columns) |
**           columns
**   column  text name | old value (not for INSERT) | new value (not for DELETE)
**   text    u32 length | UTF-8
**   value   u8 SQLite's type | i64, f64, text, u32 length and bytes, or nothing for NULL
*/

#define DUST_CHANGES_KEPT (1<<20)   /* A larger buffer is given back */

static void dustPut(struct DustChanges *p, const void *z, sqlite3_int64 n){
  sqlite3_int64 nNew = p->n + n;
  if( nNew>p->nAlloc && nNew<=p->nMax ){
    sqlite3_int64 nAlloc = nNew<(1<<15) ? (1<<16) : 2*nNew;
    unsigned char *a;
    if( nAlloc>p->nMax ) nAlloc = p->nMax;
    a = sqlite3_realloc64(p->a, (sqlite3_uint64)nAlloc);
    if( a==0 ){
      p->isOom = 1;
      return;
    }
    p->a = a;
    p->nAlloc = nAlloc;
  }
  if( n>0 && nNew<=p->nAlloc ) memcpy(p->a + p->n, z, (size_t)n);
  p->n = nNew;
}

static void dustPutBytes(struct DustChanges *p, const void *z, int n){
  unsigned int nByte = z==0 ? 0 : (unsigned int)n;
  if( z==0 && n>0 ) p->isOom = 1;
  dustPut(p, &nByte, 4);
  dustPut(p, z, nByte);
}

static void dustPutValue(struct DustChanges *p, int rc, sqlite3_value *pVal, int isReal){
  int type = pVal ? sqlite3_value_type(pVal) : SQLITE_NULL;
  unsigned char code;
  if( rc==SQLITE_NOMEM ) p->isOom = 1;
  /* A REAL without a fraction is stored as an integer. */
  if( isReal && type==SQLITE_INTEGER ) type = SQLITE_FLOAT;
  code = (unsigned char)type;
  dustPut(p, &code, 1);
  if( type==SQLITE_INTEGER ){
    sqlite3_int64 i = sqlite3_value_int64(pVal);
    dustPut(p, &i, 8);
  }else if( type==SQLITE_FLOAT ){
    double r = sqlite3_value_double(pVal);
    dustPut(p, &r, 8);
  }else if( type!=SQLITE_NULL ){
    /* Text as well, in UTF-8: sqlite3_value_text() would copy it, to put a zero behind it. */
    const void *z = sqlite3_value_blob(pVal);
    dustPutBytes(p, z, sqlite3_value_bytes(pVal));
  }
}

static void dustFileChange(sqlite3*, int, const char*, sqlite3_int64, sqlite3_int64);

/* pArg is 0 if only change_file.c needs the hook. */
static void dustChange(
  void *pArg, sqlite3 *db, int op, const char *zDb, const char *zTab, sqlite3_int64 iOld, sqlite3_int64 iNew
){
  struct DustChanges *p = &dustChanges;
  Table *pTab = db->pPreUpdate->pTab;
  sqlite3_int64 nBefore = p->n;
  unsigned char head[2];
  unsigned int i, nCol = 0;
  if( zDb!=db->aDb[0].zDbSName || sqlite3_strnicmp(zTab, "sqlite_", 7)==0 ) return;
  if( db==dustFile.db ) dustFileChange(db, op, zTab, iOld, iNew);
  if( pArg==0 || (pTab->tabFlags & TF_Shadow)!=0 || nBefore>p->nMax ) return;
  head[0] = (unsigned char)op;
  head[1] = HasRowid(pTab) ? 1 : 0;
  dustPut(p, head, 2);
  dustPutBytes(p, zTab, sqlite3Strlen30(zTab));
  dustPut(p, &iOld, 8);
  dustPut(p, &iNew, 8);
  for(i=0; i<(unsigned int)pTab->nCol; i++) nCol += (pTab->aCol[i].colFlags & COLFLAG_VIRTUAL)==0;
  dustPut(p, &nCol, 4);
  for(i=0; i<(unsigned int)pTab->nCol; i++){
    Column *pCol = &pTab->aCol[i];
    int isReal = pCol->affinity==SQLITE_AFF_REAL;
    sqlite3_value *pVal = 0;
    if( pCol->colFlags & COLFLAG_VIRTUAL ) continue;
    dustPutBytes(p, pCol->zCnName, sqlite3Strlen30(pCol->zCnName));
    if( op!=SQLITE_INSERT ){
      int rc = sqlite3_preupdate_old(db, (int)i, &pVal);
      dustPutValue(p, rc, pVal, isReal);
    }
    pVal = 0;
    if( op!=SQLITE_DELETE ){
      int rc = sqlite3_preupdate_new(db, (int)i, &pVal);
      dustPutValue(p, rc, pVal, isReal);
    }
  }
  /* At the end: the calls above forget it. It ends the statement, as anywhere else. */
  if( p->isOom ) sqlite3OomFault(db);
}

void dust_changes_capture(sqlite3 *db, int isOn){
  sqlite3_preupdate_hook(db, isOn || db==dustFile.db ? dustChange : 0, isOn ? db : 0);
}

void dust_changes_begin(int nMax){
  struct DustChanges *p = &dustChanges;
  if( p->nAlloc>DUST_CHANGES_KEPT || p->nAlloc>nMax ){
    sqlite3_free(p->a);
    p->a = 0;
    p->nAlloc = 0;
  }
  p->n = 0;
  p->nMax = nMax;
  p->isOom = 0;
}

/* Bytes taken down, or -1 when they were more than are kept. */
int dust_changes_size(void){
  return dustChanges.n>dustChanges.nMax ? -1 : (int)dustChanges.n;
}

void dust_changes_read(void *pOut){
  if( dustChanges.n>0 ) memcpy(pOut, dustChanges.a, (size_t)dustChanges.n);
}
