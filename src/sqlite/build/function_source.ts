/**
 * Patches of SQLite about which function a name stands for: in a client's SQL, always the one that any replica would call
 * (rules Q2 to Q4), and none that SQLite has for itself.
 *
 * Not here: what functions count as steps (function_step_source.ts), those that replace SQLite's (state_machine/).
 */
import type { Patch } from "./patch.ts";

/** See the file's header. */
export const FUNCTION_PATCHES: readonly Patch[] = [
  {
    // SQL of SQLite's own takes its own functions first. ALTER TABLE ADD CHECK has the client's condition in such SQL: with
    // random() in it, each replica decided for itself whether the table has that CHECK.
    name: "replaced-functions",
    before: `  if( !createFlag && (pBest==0 || (db->mDbFlags & DBFLAG_PreferBuiltin)!=0) ){
`,
    after: `  if( !createFlag && pBest==0 ){
`,
  },
  {
    // What ALTER TABLE is made of was looked for in queries alone. As a column's DEFAULT, or one that is computed, it ended
    // each node, again at every start: sqlite_fail() gives any error that is asked for.
    name: "internal-functions",
    before: `  pNew->x.pList = pList;
  ExprSetProperty(pNew, EP_HasFunc);
`,
    after: `  if( pParse->nested==0 ){
    const char *zDust = pNew->u.zToken;
    u8 cDust = sqlite3UpperToLower[(u8)zDust[0]];
    FuncDef *pDust = sqlite3FunctionSearch(SQLITE_FUNC_HASH(cDust, sqlite3Strlen30(zDust)), zDust);
    if( pDust && (pDust->funcFlags & SQLITE_FUNC_INTERNAL) ){
      sqlite3ErrorMsg(pParse, "no such function: %s", zDust);
    }
  }
  pNew->x.pList = pList;
  ExprSetProperty(pNew, EP_HasFunc);
`,
  },
];
