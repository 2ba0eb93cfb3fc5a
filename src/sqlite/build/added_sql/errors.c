/*
** Error reporting for the added functions. The messages are results of replicated writes, so they
** cannot change without a new apply version (F3).
*/

/* Stores a message that the caller must free, and returns the error code. */
static int dustFail(char **pzErr, const char *zFormat, ...){
  va_list arguments;
  va_start(arguments, zFormat);
  *pzErr = sqlite3_vmprintf(zFormat, arguments);
  va_end(arguments);
  return *pzErr ? SQLITE_ERROR : SQLITE_NOMEM;
}

/* Fails the function's call unless rc is SQLITE_OK. Frees zErr. */
static void dustReport(sqlite3_context *pCtx, int rc, char *zErr){
  if( rc==SQLITE_NOMEM ){
    sqlite3_result_error_nomem(pCtx);
  }else if( zErr ){
    sqlite3_result_error(pCtx, zErr, -1);
  }else if( rc!=SQLITE_OK ){
    sqlite3_result_error_code(pCtx, rc);
  }
  sqlite3_free(zErr);
}
