/*
** What the writer needs to know about its page cache and WAL, and SQLite's API does not tell. Only
** Dust's own threads call this; SQL cannot.
*/

static Pager *dustPager(sqlite3 *db){
  return sqlite3BtreePager(db->aDb[0].pBt);
}

/* Unlike PRAGMA cache_size, this is invisible to SQL and leaves the sorter's buffer as it is. */
void dust_cache_resize(sqlite3 *db, int nKib){
  sqlite3BtreeSetCacheSize(db->aDb[0].pBt, -nKib);
}

/* Until the next dust_memory_fence(), the growth of this cache does not count. */
void dust_cache_exempt(sqlite3 *db){
  dustMemory.pExempt = dustPager(db);
  dustMemory.exemptBefore = dustCacheBytes(dustMemory.pExempt);
}

/*
** Entries run inside a transaction, so a statement journals each page that it changes. SQLite moves
** that journal to a file after 64 KiB. Beside a large cache it stays in memory, up to 32 MiB.
*/
void dust_journal_widen(sqlite3 *db){
  Pager *pPager = dustPager(db);
  i64 nCache = (i64)((PCache1*)pPager->pPCache->pCache)->nMax*pPager->pageSize;
  if( nCache<(8<<20) || pPager->eState!=PAGER_WRITER_LOCKED || pPager->subjInMemory ) return;
  if( isOpen(pPager->sjfd) || openSubJournal(pPager)!=SQLITE_OK ) return;
  assert( sqlite3JournalIsInMemory(pPager->sjfd) );
  ((MemJournal*)pPager->sjfd)->nSpill = (int)MIN(nCache/2, 32<<20);
}

/* ../page_cache.ts describes the counts. */
int dust_page_count(sqlite3 *db, int which){
  Pager *pPager = dustPager(db);
  PCache1 *pCache = (PCache1*)pPager->pPCache->pCache;
  Wal *pWal = pPager->pWal;
  Btree *pTemp = db->aDb[1].pBt;
  if( which==0 ) return (int)(pCache->nPage - pCache->nRecyclable);
  if( which==1 ) return pTemp ? (int)sqlite3BtreeLastPage(pTemp) : 0;
  if( pWal==0 || pWal->nWiData==0 || pWal->apWiData[0]==0 ) return 0;
  if( which==2 ) return pWal->writeLock ? (int)(pWal->hdr.mxFrame - walIndexHdr(pWal)->mxFrame) : 0;
  return (int)(walIndexHdr(pWal)->mxFrame - AtomicLoad(&walCkptInfo(pWal)->nBackfill));
}

/*
** A passive checkpoint. SQLite syncs the database only if no frame was added meanwhile, which would
** leave all syncing to the writer. The result code is stored last, when db is no longer in use.
*/
void dust_checkpoint(sqlite3 *db, int *pCode){
  int rc = sqlite3_wal_checkpoint_v2(db, "main", SQLITE_CHECKPOINT_PASSIVE, 0, 0);
  Pager *pPager = dustPager(db);
  if( rc==SQLITE_OK && !pPager->noSync ) rc = sqlite3OsSync(pPager->fd, pPager->syncFlags);
  __atomic_store_n(pCode, rc, __ATOMIC_SEQ_CST);
}
