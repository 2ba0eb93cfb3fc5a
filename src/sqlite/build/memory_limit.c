/*
** Limits what SQLite may allocate for one piece of work. Sorters, DISTINCT, the queues of recursive
** queries and temporary tables of a read are kept in memory (temporary storage, Q14), and a hundred
** bytes of SQL can ask for any amount. This file wraps SQLite's allocator to do the counting.
**
** SQLite's own heap limit applies to the whole process and takes a lock for each allocation. This
** limit counts per thread, which means per connection (THREADSAFE=2). Memory freed by a thread
** other than the one that allocated it is counted where it is freed; only the difference since the
** limit was set matters.
**
** Threads can also share a common budget. Each borrows from it many MiB at a time and returns the
** loan when its limit is reset, so small queries do not contend on one counter. A callback must
** grant each loan too. It may wait, and must not call SQLite.
**
** The stack is limited by refusing allocations too. SQLite compiles nested views, common table
** expressions and triggers to any depth and allocates at each level; a stack overflow would kill
** the process. patches/09-compiler-guards.patch checks it where SQLite recurses without allocating.
**
** dust_memory_fence() allows nMib MiB above the thread's current use, and nStackKib KiB of stack
** below the caller. 0 removes that limit.
*/

#ifdef __GLIBC__
#include <malloc.h>
#define DUST_TRIM (32<<20)
#endif
#define DUST_LOAN (8<<20)

static __thread struct DustMemory {
  sqlite3_int64 used, max;
  size_t stackEnd;
  int isRefused;
  sqlite3_int64 sharedMax;   /* The common budget; 0 if this thread does not share it */
  int (*xGrant)(int nKib);
  sqlite3_int64 borrowed;
  sqlite3_int64 borrowedEnd; /* What "used" may reach without another loan */
  Pager *pExempt;            /* Its cache may grow beyond "max"; see page_cache.c */
  sqlite3_int64 exemptBefore;
} dustMemory;
static sqlite3_int64 dustBorrowed;
static sqlite3_mem_methods dustSystem;

static int dustIsStackFull(void){
  char here;
  if( (size_t)&here>=dustMemory.stackEnd ) return 0;
  dustMemory.isRefused = 1;
  return 1;
}

static int dustBorrow(struct DustMemory *p, sqlite3_int64 nUsed){
  sqlite3_int64 n = nUsed - p->borrowedEnd + DUST_LOAN;
  if( __sync_add_and_fetch(&dustBorrowed, n)>p->sharedMax || !p->xGrant((int)(n>>10)) ){
    __sync_sub_and_fetch(&dustBorrowed, n);
    return 0;
  }
  p->borrowed += n;
  p->borrowedEnd += n;
  return 1;
}

static sqlite3_int64 dustCacheBytes(Pager *pPager){
  PCache1 *pCache = pPager ? (PCache1*)pPager->pPCache->pCache : 0;
  return pCache ? (sqlite3_int64)pCache->nPage*pCache->szAlloc : 0;
}

/* Whether this thread may allocate n more bytes. */
static int dustMayTake(struct DustMemory *p, sqlite3_int64 n){
  sqlite3_int64 nUsed = p->used + n;
  if( n<=0 ) return 1;
  if( dustIsStackFull()
   || (p->max!=0 && nUsed>p->max && nUsed>p->max + dustCacheBytes(p->pExempt) - p->exemptBefore)
   || (p->sharedMax!=0 && nUsed>p->borrowedEnd && !dustBorrow(p, nUsed))
  ){
    p->isRefused = 1;
    return 0;
  }
  return 1;
}

static void *dustMalloc(int nByte){
  struct DustMemory *p = &dustMemory;
  void *pNew = dustMayTake(p, nByte) ? dustSystem.xMalloc(nByte) : 0;
  if( pNew ) p->used += dustSystem.xSize(pNew);
  return pNew;
}

static void dustFree(void *pOld){
  dustMemory.used -= dustSystem.xSize(pOld);
  dustSystem.xFree(pOld);
}

static void *dustRealloc(void *pOld, int nByte){
  struct DustMemory *p = &dustMemory;
  int nOld = dustSystem.xSize(pOld);
  void *pNew = dustMayTake(p, nByte - nOld) ? dustSystem.xRealloc(pOld, nByte) : 0;
  if( pNew ) p->used += dustSystem.xSize(pNew) - nOld;
  return pNew;
}

/* Runs when the library is loaded, because SQLite accepts an allocator only before its first use. */
__attribute__((constructor)) static void dustInstallAllocator(void){
  sqlite3_mem_methods counting;
  if( sqlite3_config(SQLITE_CONFIG_GETMALLOC, &dustSystem)!=SQLITE_OK ) abort();
  counting = dustSystem;
  counting.xMalloc = dustMalloc;
  counting.xFree = dustFree;
  counting.xRealloc = dustRealloc;
  if( sqlite3_config(SQLITE_CONFIG_MALLOC, &counting)!=SQLITE_OK ) abort();
}

void dust_memory_fence(int nMib, int nStackKib){
  struct DustMemory *p = &dustMemory;
  char here;
  p->stackEnd = nStackKib==0 ? 0 : (size_t)&here - ((size_t)nStackKib<<10);
  p->max = nMib==0 ? 0 : p->used + ((sqlite3_int64)nMib<<20);
  if( nMib!=0 && p->max==0 ) p->max = 1;
  p->isRefused = 0;
  p->pExempt = 0;
  p->exemptBefore = 0;
  if( p->borrowed!=0 ){
#ifdef __GLIBC__
    /* Otherwise each thread keeps the memory of its largest query. */
    if( p->borrowed>=DUST_TRIM ) malloc_trim(0);
#endif
    __sync_sub_and_fetch(&dustBorrowed, p->borrowed);
    p->borrowed = 0;
  }
  p->borrowedEnd = nMib==0 ? LARGEST_INT64 : p->used + DUST_LOAN;
}

void dust_memory_share(int nMib, int (*xGrant)(int nKib)){
  dustMemory.sharedMax = (sqlite3_int64)nMib<<20;
  dustMemory.xGrant = xGrant;
  dustMemory.borrowedEnd = LARGEST_INT64;
}

int dust_memory_refused(void){
  return dustMemory.isRefused;
}
