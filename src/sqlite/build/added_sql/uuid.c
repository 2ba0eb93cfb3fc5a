/*
** uuid4() and uuid7() (RFC 9562), as text. They use the connection's randomblob() and clock, so in a
** write they follow the entry's seed (Q4) and time (Q9).
*/

#define DUST_UNIX_EPOCH_JULIAN_MS 210866760000000LL

/* Returns false if the call has failed. */
static int dustRandomBytes(sqlite3_context *pCtx, u8 *a, int n){
  sqlite3 *db = sqlite3_context_db_handle(pCtx);
  FuncDef *pOwn = pCtx->pFunc;
  Mem size, *pSize = &size;
  sqlite3VdbeMemInit(&size, db, MEM_Null);
  sqlite3VdbeMemSetInt64(&size, n);
  pCtx->pFunc = sqlite3FindFunction(db, "randomblob", 1, SQLITE_UTF8, 0);
  pCtx->pFunc->xSFunc(pCtx, 1, &pSize);
  pCtx->pFunc = pOwn;
  if( pCtx->isError || sqlite3_value_bytes(pCtx->pOut)!=n ) return 0;
  memcpy(a, sqlite3_value_blob(pCtx->pOut), n);
  return 1;
}

static void dustUuidFunc(sqlite3_context *pCtx, int argc, sqlite3_value **argv){
  int i, version = SQLITE_PTR_TO_INT(sqlite3_user_data(pCtx));
  u8 a[16];
  char z[32], zText[37];
  if( !dustRandomBytes(pCtx, a, 16) ) return;
  if( version==7 ){
    i64 nowMs = sqlite3StmtCurrentTime(pCtx) - DUST_UNIX_EPOCH_JULIAN_MS;
    for(i=0; i<6; i++) a[i] = (u8)(nowMs>>(40-8*i));
  }
  a[6] = (a[6] & 0x0f) | version<<4;
  a[8] = (a[8] & 0x3f) | 0x80;
  dustWriteHex(z, a, 16);
  sqlite3_snprintf(sizeof(zText), zText, "%.8s-%.4s-%.4s-%.4s-%.12s", z, z+8, z+12, z+16, z+20);
  sqlite3_result_text(pCtx, zText, 36, SQLITE_TRANSIENT);
}
