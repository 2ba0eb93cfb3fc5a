/*
** A VFS for a read-only connection on a thread that must not wait for a disk. It
** reads only what is in the kernel's page cache, and interrupts a statement that needs more.
**
** It also writes nothing, because a stalled file system blocks that too: no access time, no new
** owner for the WAL, and no read mark in the WAL index.
*/
#ifdef __linux__
#include <sys/syscall.h>
#include <sys/uio.h>

#define DUST_RWF_NOWAIT 8

static __thread int dustCacheMiss = 0;
static __thread sqlite3_vfs dustCachedVfs;
static __thread sqlite3_io_methods dustCachedMethods[2];

static int dustCachedRead(sqlite3_file *pFile, void *pBuf, int nByte, sqlite3_int64 iOffset){
  struct iovec part = { pBuf, (size_t)nByte };
  long nRead = syscall(SYS_preadv2, ((unixFile*)pFile)->h, &part, 1L, iOffset, 0L, DUST_RWF_NOWAIT);
  if( nRead==nByte ) return SQLITE_OK;
  dustCacheMiss = nRead<0 && (errno==EOPNOTSUPP || errno==ENOSYS || errno==EPERM) ? 2 : 1;
  return SQLITE_INTERRUPT;
}

static int dustCachedShmMap(sqlite3_file *pFile, int iRegion, int nByte, int bExtend,
                            void volatile **ppRegion){
  int rc = unixShmMap(pFile, iRegion, nByte, 0, ppRegion);
  return rc==SQLITE_OK ? SQLITE_READONLY : rc;
}

static int dustCachedOpen(sqlite3_vfs *pVfs, const char *zPath, sqlite3_file *pFile, int flags,
                          int *pOutFlags){
  int isWal = (flags & SQLITE_OPEN_WAL)!=0;
  sqlite3_io_methods *pMethods = &dustCachedMethods[isWal];
  int rc;
  if( !isWal && (flags & SQLITE_OPEN_MAIN_DB)==0 ) return SQLITE_CANTOPEN;
  if( isWal ) flags = SQLITE_OPEN_READONLY | SQLITE_OPEN_SUBJOURNAL;
  rc = unixOpen(pVfs, zPath, pFile, flags, pOutFlags);
  if( rc!=SQLITE_OK ) return rc;
  osFcntl(((unixFile*)pFile)->h, F_SETFL, O_NOATIME);
  *pMethods = *pFile->pMethods;
  pMethods->xRead = dustCachedRead;
  if( !isWal ) pMethods->xShmMap = dustCachedShmMap;
  pFile->pMethods = pMethods;
  return SQLITE_OK;
}

/* The VFS, which is not registered. */
sqlite3_vfs *dust_cached_vfs(void){
  dustCachedVfs = *sqlite3_vfs_find(0);
  dustCachedVfs.xOpen = dustCachedOpen;
  return &dustCachedVfs;
}

/* Since the last call: 0 if all was cached, 1 if not, 2 if the file system cannot tell. */
int dust_cache_miss(void){
  int miss = dustCacheMiss;
  dustCacheMiss = 0;
  return miss;
}
#endif
