/*
** Wrappers for the SQLite calls that can call back into JavaScript (SQL functions, the authorizer,
** the progress handler).
**
** V8 aborts the process ("Lazy deopt after a fast API call with return value is unsupported",
** denoland/deno#31122) when such a callback deoptimizes the calling function and the call has a
** return value. So these wrappers return nothing and write the result code to memory.
*/

void dust_step(sqlite3_stmt *pStmt, int *pCode){
  *pCode = sqlite3_step(pStmt);
}

void dust_prepare(sqlite3 *db, const char *zSql, int nByte, unsigned int flags,
                  sqlite3_stmt **ppStmt, const char **pzTail, int *pCode){
  *pCode = sqlite3_prepare_v3(db, zSql, nByte, flags, ppStmt, pzTail);
}
