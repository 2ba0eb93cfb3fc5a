/**
 * Patches of SQLite against indexes that no longer hold what their table does (rule Q1): ALTER TABLE leaves them as they
 * are, though it can change what they are of. A node that finds one takes its file for damaged, at its next snapshot, and
 * so do all others.
 */
import type { Patch } from "./patch.ts";

/** See the file's header. */
export const ALTER_PATCHES: readonly Patch[] = [
  {
    // In an index or a generated column, "x" is text, true a number and rowid the key only as long as no column is called
    // so. The same name is looked for that SQLite would resolve; t.rowid has none, and counts as any of the key's names.
    name: "alter-meaning",
    before: `SQLITE_PRIVATE void sqlite3AlterFinishAddColumn(Parse *pParse, Token *pColDef){
`,
    after: `static int dustIsNamed(Walker *pWalker, Expr *pExpr){
  const char *zName = (const char*)pWalker->u.aMem;
  const char *zToken = ExprHasProperty(pExpr, EP_IntValue) ? 0 : pExpr->u.zToken;
  int isName = pExpr->op==TK_COLUMN || pExpr->op==TK_TRUEFALSE || pExpr->op==TK_ID
            || (pExpr->op==TK_STRING && ExprHasProperty(pExpr, EP_DblQuoted));
  if( !isName ) return WRC_Continue;
  if( zToken ? sqlite3_stricmp(zToken, zName)!=0 : !sqlite3IsRowid(zName) ) return WRC_Continue;
  pWalker->eCode = 1;
  return WRC_Abort;
}
static int dustHasName(ExprList *pList, Expr *pExpr, const char *zName){
  Walker w;
  memset(&w, 0, sizeof(w));
  w.xExprCallback = dustIsNamed;
  w.u.aMem = (Mem*)zName;
  sqlite3WalkExprList(&w, pList);
  sqlite3WalkExpr(&w, pExpr);
  return w.eCode;
}
/* Refuses to change what a name stands for where an index of the table depends on it. */
static int dustChangesMeaning(Parse *pParse, Table *pTab, const char *zName){
  Index *pIdx;
  int i;
  for(pIdx=pTab->pIndex; pIdx; pIdx=pIdx->pNext){
    if( !dustHasName(pIdx->aColExpr, pIdx->pPartIdxWhere, zName) ) continue;
    sqlite3ErrorMsg(pParse, "\\"%w\\" means something else in index %s", zName, pIdx->zName);
    return 1;
  }
  for(i=0; i<pTab->nCol; i++){
    Column *pCol = &pTab->aCol[i];
    if( (pCol->colFlags & COLFLAG_GENERATED)==0 ) continue;
    if( !dustHasName(0, sqlite3ColumnExpr(pTab, pCol), zName) ) continue;
    sqlite3ErrorMsg(pParse, "\\"%w\\" means something else in generated column %s",
                    zName, pCol->zCnName);
    return 1;
  }
  return 0;
}
static int dustIsMoreThanColumn(const char *zName){
  return sqlite3IsRowid(zName) || sqlite3IsTrueOrFalse(zName)!=0;
}
SQLITE_PRIVATE void sqlite3AlterFinishAddColumn(Parse *pParse, Token *pColDef){
`,
  },
  {
    // SQLite lets a column be computed from itself here, alone among all loops: then neither VACUUM nor a load can be.
    name: "alter-meaning-of-added",
    before: `  /* Check that the new column is not specified as PRIMARY KEY or UNIQUE.
`,
    after: `  if( dustChangesMeaning(pParse, pTab, pCol->zCnName) ) return;
  if( (pCol->colFlags & COLFLAG_GENERATED) && dustHasName(0, pDflt, pCol->zCnName) ){
    sqlite3ErrorMsg(pParse, "generated column loop on \\"%s\\"", pCol->zCnName);
    return;
  }

  /* Check that the new column is not specified as PRIMARY KEY or UNIQUE.
`,
  },
  {
    // What is text by its quotes is given others before.
    name: "alter-meaning-of-renamed",
    before: `  bQuote = sqlite3Isquote(pNew->z[0]);
  sqlite3NestedParse(pParse,
`,
    after: `  bQuote = sqlite3Isquote(pNew->z[0]);
  if( dustIsMoreThanColumn(zNew) && dustChangesMeaning(pParse, pTab, zNew) ) goto exit_rename_column;
  sqlite3NestedParse(pParse,
`,
  },
  {
    // Any other name is missed by whatever has it.
    name: "alter-meaning-of-dropped",
    before: `  /* Do not allow the number of columns to go to zero */
`,
    after:
      `  if( dustIsMoreThanColumn(zCol) && dustChangesMeaning(pParse, pTab, zCol) ) goto exit_drop_column;

  /* Do not allow the number of columns to go to zero */
`,
  },
  {
    // Rows from before the column was added had the default as an integer of 64 bits, which an index made of them kept. A
    // change of the row made it the nearest number with a point.
    name: "real-default",
    before: `                         pCol->affinity, &pValue);
    if( pValue ){
      sqlite3VdbeAppendP4(v, pValue, P4_MEM);
`,
    after: `                         pCol->affinity, &pValue);
    if( pValue ){
      if( pCol->affinity==SQLITE_AFF_REAL && (pValue->flags & MEM_Int) ) sqlite3VdbeMemRealify(pValue);
      sqlite3VdbeAppendP4(v, pValue, P4_MEM);
`,
  },
];
