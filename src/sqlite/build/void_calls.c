/*
** Wrappers for the SQLite calls that can call back into JavaScript (SQL functions, the authorizer,
** the progress handler).
**
** V8 aborts the process ("Lazy deopt after a fast API call with return value is unsupported",
** denoland/deno#31122) when such a callback deoptimizes the calling function and the call has a
** return value. So these wrappers return nothing and write the result code to memory.
**
** A damaged page (S7) fails the call, even where SQLite or a virtual table would ignore the error or
** turn it into another.
*/

void dust_step(sqlite3_stmt *pStmt, int *pCode){
  Pager *pPager = dustPager(((Vdbe*)pStmt)->db);
  pPager->dustDamage = 0;
  *pCode = sqlite3_step(pStmt);
  if( pPager->dustDamage ) *pCode = pPager->dustDamage;
}

void dust_prepare(sqlite3 *db, const char *zSql, int nByte, unsigned int flags,
                  sqlite3_stmt **ppStmt, const char **pzTail, int *pCode){
  Pager *pPager = dustPager(db);
  pPager->dustDamage = 0;
  *pCode = sqlite3_prepare_v3(db, zSql, nByte, flags, ppStmt, pzTail);
  if( pPager->dustDamage==0 ) return;
  *pCode = pPager->dustDamage;
  sqlite3_finalize(*ppStmt);
  *ppStmt = 0;
}
