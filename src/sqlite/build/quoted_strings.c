/*
** Tells when SQLite has taken an unknown name in double quotes for a string, which it reports only to
** its log.
*/

static __thread char dustQuoted[64];

static void dustLog(void *pUnused, int code, const char *zMessage){
  static const char zPrefix[] = "double-quoted string literal: ";
  if( code!=SQLITE_WARNING || strncmp(zMessage, zPrefix, sizeof(zPrefix) - 1)!=0 ) return;
  strncpy(dustQuoted, zMessage + sizeof(zPrefix) - 1, sizeof(dustQuoted) - 1);
}

__attribute__((constructor)) static void dustInstallLog(void){
  if( sqlite3_config(SQLITE_CONFIG_LOG, dustLog, (void*)0)!=SQLITE_OK ) abort();
}

/* Copies the start of this thread's last one since the last call, with quotes. Returns its length. */
int dust_take_quoted(char *zOut){
  int n = (int)strlen(dustQuoted);
  memcpy(zOut, dustQuoted, n);
  dustQuoted[0] = 0;
  return n;
}
