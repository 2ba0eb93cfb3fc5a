/*
** Lets a callback replace the rowid that SQLite would give a new row (patches/11-rowids.patch).
**
** A table is known by a hash of its name, because root pages differ between replicas. Rowids pass
** as doubles, so those outside (0, 2^52) stay SQLite's choice. A call with table 0 says that another
** row has the chosen rowid: a virtual table may reword or ignore the error that follows.
*/
typedef double (*DustRowidHook)(u32 table, double rowid, double writtenMax);
static __thread DustRowidHook dustRowidHook;

/* The table of the last call, which is valid for one version of the schema. */
static __thread struct { Pgno root; int generation; int cookie; u32 table; } dustLastTable;

void dust_rowid_hook(DustRowidHook xHook){
  dustRowidHook = xHook;
  dustLastTable.root = 0;
}

/* Returns 0 for a table whose rowids no client sees. */
static u32 dustTableHash(sqlite3 *db, const char *zName){
  u32 hash = 0x811c9dc5;
  if( sqlite3StrNICmp(zName, "sqlite_", 7)==0 ) return 0;
  /* A nested statement is that of a virtual table. */
  if( db->nVdbeExec>1 && !dustHasVirtualRowids(zName) ) return 0;
  for(; *zName; zName++) hash = (hash ^ (u8)*zName) * 0x01000193;
  return hash | 1;
}

static u32 dustTableAt(sqlite3 *db, Pgno root){
  Schema *pSchema = db->aDb[0].pSchema;
  Table *pTab;
  if( dustLastTable.root==root && dustLastTable.generation==pSchema->iGeneration
   && dustLastTable.cookie==pSchema->schema_cookie && db->nVdbeExec==1 ){
    return dustLastTable.table;
  }
  pTab = dustTableOfRoot(db, root);
  if( pTab==0 ) return 0;
  if( db->nVdbeExec>1 ) return dustTableHash(db, pTab->zName);
  dustLastTable.root = root;
  dustLastTable.generation = pSchema->iGeneration;
  dustLastTable.cookie = pSchema->schema_cookie;
  return dustLastTable.table = dustTableHash(db, pTab->zName);
}

static int dustCallRowidHook(Vdbe *p, VdbeCursor *pC, double writtenMax, i64 *pRowid){
  i64 natural = *pRowid;
  u32 table;
  int rc, res;
  if( dustRowidHook==0 || pC->isEphemeral || pC->iDb!=0 ) return SQLITE_OK;
  if( natural<=0 || natural>=((i64)1<<52) ) return SQLITE_OK;
  table = dustTableAt(p->db, pC->pgnoRoot);
  if( table==0 ) return SQLITE_OK;
  *pRowid = (i64)dustRowidHook(table, (double)natural, writtenMax);
  if( *pRowid>=natural ) return SQLITE_OK;
  /* The insert relies on a new rowid, and would overwrite a row that has it. */
  rc = sqlite3BtreeTableMoveto(pC->uc.pCursor, *pRowid, 0, &res);
  pC->seekResult = 0;
  if( rc!=SQLITE_OK || res!=0 ) return rc;
  dustRowidHook(0, 0, 0);
  sqlite3VdbeError(p, "another write has taken the rowid");
  return SQLITE_CONSTRAINT_ROWID;
}

static int dustChooseRowid(Vdbe *p, const Op *pOp, i64 *pRowid){
  DustTree *t = dustFootprint ? dustTreeOfCursor(p, pOp) : 0;
  int rc = dustCallRowidHook(p, p->apCsr[pOp->p1], t ? t->writtenMax : 0, pRowid);
  if( t ) t->newMin = MIN(t->newMin, (double)*pRowid);
  return rc;
}
