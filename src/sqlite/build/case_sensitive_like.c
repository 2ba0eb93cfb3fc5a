/*
** PRAGMA case_sensitive_like for a connection that many clients share. SQLite's own pragma replaces
** like() with a function that no index may use, and cannot restore the original. It would also change
** which rows belong in a partial index.
**
** Here a statement's LIKE becomes a call of an internal function. Indexes, generated columns and
** constraints keep like(), so the planner never takes one for the other.
*/

void dust_set_case_sensitive_like(sqlite3 *db, int isOn){
  db->mDbFlags = isOn ? db->mDbFlags | DUST_LIKE_HAS_CASE : db->mDbFlags & ~DUST_LIKE_HAS_CASE;
  /* A virtual table keeps statements of its own, which may read a view. */
  sqlite3ExpirePreparedStatements(db, 1);
}

/* ALTER TABLE and VACUUM prefer the built-in functions for their own statements. */
static int dustLikeHasCase(NameContext *pNC){
  u32 flags = pNC->pParse->db->mDbFlags & (DUST_LIKE_HAS_CASE|DBFLAG_PreferBuiltin);
  return flags==DUST_LIKE_HAS_CASE && (pNC->ncFlags & NC_SelfRef)==0;
}

/* SQLite never frees the name of a function by itself, and copies it with the expression. */
static void dustChooseLike(NameContext *pNC, Expr *pExpr, int nArg){
  if( dustLikeHasCase(pNC) && (nArg==2 || nArg==3) && sqlite3StrICmp(pExpr->u.zToken, "like")==0 ){
    pExpr->u.zToken = "dust_like_with_case";
  }
}

static void dustAddLikeWithCase(void){
  static FuncDef aFunction[] = {
    LIKEFUNC(dust_like_with_case, 2, &likeInfoAlt, SQLITE_FUNC_LIKE|SQLITE_FUNC_CASE|SQLITE_FUNC_INTERNAL),
    LIKEFUNC(dust_like_with_case, 3, &likeInfoAlt, SQLITE_FUNC_LIKE|SQLITE_FUNC_CASE|SQLITE_FUNC_INTERNAL),
  };
  sqlite3InsertBuiltinFuncs(aFunction, ArraySize(aFunction));
}
