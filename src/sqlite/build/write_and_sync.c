/*
** For Dust's log, not for SQLite. Neither call may block the main thread, and a second trip to the
** thread pool would cost a cluster with one client a fifth of its rate.
*/
#ifdef __linux__
/* Returns 0 on success, -1 if the write has failed or was short, or else the errno of the sync. */
int dust_write_and_sync(int fd, const void *pBuf, int nByte, double offset){
  if( pwrite(fd, pBuf, nByte, (off_t)offset)!=nByte ) return -1;
  while( fdatasync(fd)!=0 ){
    if( errno!=EINTR ) return errno;
  }
  return 0;
}
#endif
