/*
** Limits what SQLite may allocate for one piece of work. Sorters, DISTINCT, the queues of recursive
** queries and temporary tables are kept in memory (in-memory temporary storage, Q14), and a hundred
** bytes of SQL can ask for any amount. patches/04-memory-limit.patch does the counting.
**
** SQLite's own heap limit applies to the whole process and takes a lock for each allocation. This
** limit counts per thread, which means per connection (THREADSAFE=2). Memory freed by a thread
** other than the one that allocated it is counted where it is freed; only the difference since the
** limit was set matters.
**
** Threads can also share a common budget. Each borrows from it many MiB at a time and returns the
** loan when its limit is reset, so small queries do not contend on one counter.
**
** The stack is limited by refusing allocations too. SQLite compiles nested views, common table
** expressions and triggers to any depth and allocates at each level; a stack overflow would kill
** the process.
**
** dust_memory_fence() allows nMib MiB above the thread's current use, and nStackKib KiB of stack
** below the caller. 0 removes that limit.
*/

#ifdef __GLIBC__
#include <malloc.h>
#define DUST_TRIM (32<<20)
#endif

void dust_memory_fence(int nMib, int nStackKib){
  struct DustMemory *p = &dustMemory;
  char here;
  p->stackEnd = nStackKib==0 ? 0 : (size_t)&here - ((size_t)nStackKib<<10);
  p->max = nMib==0 ? 0 : p->used + ((sqlite3_int64)nMib<<20);
  if( nMib!=0 && p->max==0 ) p->max = 1;
  p->isRefused = 0;
  if( p->borrowed!=0 ){
#ifdef __GLIBC__
    /* Else each thread keeps for itself what its largest query has taken. */
    if( p->borrowed>=DUST_TRIM ) malloc_trim(0);
#endif
    __sync_sub_and_fetch(&dustBorrowed, p->borrowed);
    p->borrowed = 0;
  }
  p->borrowedEnd = nMib==0 ? LARGEST_INT64 : p->used + DUST_LOAN;
}

void dust_memory_share(int nMib){
  dustMemory.sharedMax = (sqlite3_int64)nMib<<20;
}

int dust_memory_refused(void){
  return dustMemory.isRefused;
}
