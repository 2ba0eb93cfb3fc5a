/*
** Lets a callback replace the rowid that SQLite would give a new row (patches/11-rowids.patch).
**
** A table is known by a hash of its name, because root pages differ between replicas. Rowids pass
** as doubles, so those outside (0, 2^52) stay SQLite's choice.
*/
typedef double (*DustRowidHook)(u32 table, double rowid);
static __thread DustRowidHook dustRowidHook;

/* The table of the last call, which is valid for one version of the schema. */
static __thread struct { Pgno root; int generation; int cookie; u32 table; } dustLastTable;

void dust_rowid_hook(DustRowidHook xHook){
  dustRowidHook = xHook;
  dustLastTable.root = 0;
}

/* Returns 0 for a table whose rowids no client sees. */
static u32 dustTableHash(sqlite3 *db, const char *zName){
  const char *zTail = strrchr(zName, '_');
  u32 hash = 0x811c9dc5;
  if( sqlite3StrNICmp(zName, "sqlite_", 7)==0 ) return 0;
  if( db->nVdbeExec>1 ){
    /* A virtual table is writing. These shadow tables give it its own rowids. */
    if( zTail==0 ) return 0;
    if( strcmp(zTail, "_content") && strcmp(zTail, "_docsize") && strcmp(zTail, "_rowid") ) return 0;
  }
  for(; *zName; zName++) hash = (hash ^ (u8)*zName) * 0x01000193;
  return hash | 1;
}

static u32 dustTableAt(sqlite3 *db, Pgno root){
  Schema *pSchema = db->aDb[0].pSchema;
  HashElem *pElem;
  if( dustLastTable.root==root && dustLastTable.generation==pSchema->iGeneration
   && dustLastTable.cookie==pSchema->schema_cookie && db->nVdbeExec==1 ){
    return dustLastTable.table;
  }
  for(pElem=sqliteHashFirst(&pSchema->tblHash); pElem; pElem=sqliteHashNext(pElem)){
    Table *pTab = sqliteHashData(pElem);
    if( pTab->tnum!=root ) continue;
    if( db->nVdbeExec>1 ) return dustTableHash(db, pTab->zName);
    dustLastTable.root = root;
    dustLastTable.generation = pSchema->iGeneration;
    dustLastTable.cookie = pSchema->schema_cookie;
    return dustLastTable.table = dustTableHash(db, pTab->zName);
  }
  return 0;
}

static int dustChooseRowid(Vdbe *p, VdbeCursor *pC, i64 *pRowid){
  i64 natural = *pRowid;
  u32 table;
  int rc, res;
  if( dustRowidHook==0 || pC->isEphemeral || pC->iDb!=0 ) return SQLITE_OK;
  if( natural<=0 || natural>=((i64)1<<52) ) return SQLITE_OK;
  table = dustTableAt(p->db, pC->pgnoRoot);
  if( table==0 ) return SQLITE_OK;
  *pRowid = (i64)dustRowidHook(table, (double)natural);
  if( *pRowid>=natural ) return SQLITE_OK;
  /* The insert relies on a new rowid, and would overwrite a row that has it. */
  rc = sqlite3BtreeTableMoveto(pC->uc.pCursor, *pRowid, 0, &res);
  pC->seekResult = 0;
  if( rc!=SQLITE_OK || res!=0 ) return rc;
  sqlite3VdbeError(p, "another write has taken the rowid");
  return SQLITE_CONSTRAINT_ROWID;
}
