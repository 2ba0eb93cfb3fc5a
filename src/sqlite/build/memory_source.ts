/**
 * C that bounds what SQLite may allocate for one piece of work: sorters, DISTINCT, queues of recursive queries and
 * temporary tables live in memory (rule Q14), and a hundred bytes of SQL can want any amount of it.
 *
 * SQLite's own heap limit is one for the whole process and takes a lock for each allocation. This one counts by
 * thread, which is by connection (THREADSAFE=2). What is freed by another thread than it was taken by is
 * counted there: only differences matter, from where the fence was put up.
 *
 * Threads may also share what all of them take together: each borrows from that, many MiB at a time, and gives it back
 * when its fence goes. So small queries do not meet in one counter.
 *
 * The stack is fenced by the same refusal. SQLite compiles views, common table expressions and triggers within each
 * other, to any depth, and takes memory at each: where the stack ends, the process does.
 */

/** Stands before the functions that take memory from the system. */
export const MEMORY_COUNT_SOURCE = `
static __thread struct DustMemory {
  sqlite3_int64 used, max;
  size_t stackEnd;
  int isRefused;
  sqlite3_int64 sharedMax;   /* What all who share may have borrowed; 0 for who does not */
  sqlite3_int64 borrowed;
  sqlite3_int64 borrowedEnd; /* What "used" may reach without another loan */
} dustMemory;
static sqlite3_int64 dustBorrowed;
#define DUST_LOAN (8<<20)

static int dustBorrow(struct DustMemory *p, sqlite3_int64 nUsed){
  sqlite3_int64 n = nUsed - p->borrowedEnd + DUST_LOAN;
  if( __sync_add_and_fetch(&dustBorrowed, n)>p->sharedMax ){
    __sync_sub_and_fetch(&dustBorrowed, n);
    return 0;
  }
  p->borrowed += n;
  p->borrowedEnd += n;
  return 1;
}

static int dustTake(sqlite3_int64 n){
  struct DustMemory *p = &dustMemory;
  char here;
  if( n>0 && ((p->used+n>p->max && p->max!=0) || (size_t)&here<p->stackEnd) ){
    p->isRefused = 1;
    return 0;
  }
  if( n>0 && p->sharedMax!=0 && p->used+n>p->borrowedEnd && !dustBorrow(p, p->used+n) ){
    p->isRefused = 1;
    return 0;
  }
  p->used += n;
  return 1;
}
`;

/**
 * Goes behind the amalgamation. The fences are so many MiB above what the thread has now, and so many KiB of stack
 * from the caller on; 0 takes one away.
 */
export const MEMORY_SOURCE = `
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
`;
