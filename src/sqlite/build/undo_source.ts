/**
 * Patches of SQLite that have a statement which fails change nothing, and no more than it undone (rules A1, A4c). SQLite
 * rolls back the whole transaction where it has no other way; an entry's is that of a batch of them.
 */
import type { Patch } from "./patch.ts";

/** See the file's header. */
export const UNDO_PATCHES: readonly Patch[] = [
  {
    // A statement that fails in its second row takes back the first, if SQLite has seen when compiling that it may fail. It
    // did not see that JSON may be malformed, or a sum or a row too large, nor what an index had in memory of a row that it
    // refused. Outside of a transaction SQLite rolls that back, but entries always are in one (rule A1). So whatever inserts
    // rows, fires triggers or writes to a virtual table has a journal; what that runs itself is taken back with it.
    name: "undone-known",
    before: `  bft usesStmtJournal:1;  /* True if uses a statement journal */
`,
    after: `  bft usesStmtJournal:1;  /* True if uses a statement journal */
  bft bDustJournal:1;     /* True if uses one unless it is within another statement */
`,
  },
  {
    name: "undone-begun",
    before: `  pToplevel->isMultiWrite |= setStatement;
`,
    after: `  if( setStatement ) pToplevel->isMultiWrite |= 3;
`,
  },
  {
    name: "undone-several",
    before: `  pToplevel->isMultiWrite = 1;
`,
    after: `  pToplevel->isMultiWrite |= 1;
`,
  },
  {
    name: "undone-compiled",
    before: `  p->usesStmtJournal = (u8)(pParse->isMultiWrite && pParse->mayAbort);
`,
    after: `  p->usesStmtJournal = (u8)(pParse->isMultiWrite && pParse->mayAbort);
  if( pParse->isMultiWrite & 2 ) p->bDustJournal = 1;
`,
  },
  {
    name: "undone-virtual",
    before: `    pParse->nVtabLock = 0;
`,
    after: `    v->bDustJournal = pParse->nVtabLock>0;
    pParse->nVtabLock = 0;
`,
  },
  {
    name: "undone",
    before: `    if( p->usesStmtJournal
     && pOp->p2
`,
    after: `    if( (p->usesStmtJournal || (p->bDustJournal && dustOuter==0))
     && pOp->p2
`,
  },
  {
    // Journals are in memory, with each page that was there before. So a plain UPDATE or DELETE, which may be of a whole
    // table, has one only if it can fail: by a query for each row, by || that gives too much, or by text in a STRICT table.
    name: "undone-updates",
    before: `        sqlite3MultiWrite(pParse);
        if( eOnePass==ONEPASS_MULTI ){
`,
    after: `        sqlite3MultiWrite(pParse);
        if( sNC.ncFlags & NC_Subquery ) sqlite3MayAbort(pParse);
        if( eOnePass==ONEPASS_MULTI ){
`,
  },
  {
    name: "undone-concatenations",
    before: `      testcase( op==TK_CONCAT );
`,
    after: `      if( op==TK_CONCAT ) sqlite3MayAbort(pParse);
`,
  },
  {
    name: "undone-strict",
    before: `  if( pTab->tabFlags & TF_Strict ){
    if( iReg==0 ){
`,
    after: `  if( pTab->tabFlags & TF_Strict ){
    sqlite3MayAbort(sqlite3VdbeParser(v));
    if( iReg==0 ){
`,
  },
  {
    // OR ROLLBACK took the whole batch with it, which then began anew without the statement, once for each: 1,600 in one
    // request held up all others for half a minute, twice as many for four times as long. Only the statement is undone here;
    // by the code we know that a client's transaction is over as well (rule A4c).
    name: "or-rollback",
    before: `      }else if( p->errorAction==OE_Abort ){
        eStatementOp = SAVEPOINT_ROLLBACK;
`,
    after: `      }else if( p->errorAction==OE_Abort || p->errorAction==OE_Rollback ){
        eStatementOp = SAVEPOINT_ROLLBACK;
        if( p->errorAction==OE_Rollback ) p->rc = SQLITE_CONSTRAINT | (100<<8);
`,
  },
  {
    name: "or-rollback-journal",
    before: `  if( onError==OE_Abort ){
    sqlite3MayAbort(pParse);
`,
    after: `  if( onError==OE_Abort || onError==OE_Rollback ){
    sqlite3MayAbort(pParse);
`,
  },
  {
    name: "or-rollback-journal-null",
    before: `          case OE_Rollback:
          case OE_Fail: {
            char *zMsg`,
    after: `          case OE_Rollback:
            sqlite3MayAbort(pParse);
          case OE_Fail: {
            char *zMsg`,
  },
  {
    // CREATE VIEW IF NOT EXISTS IF is stored in words that SQLite cannot read back. It took that for a damaged file, in which
    // nothing more may be written, and every node ended. What has just been stored is no damage: the statement fails. The
    // file's own would have shown when the row was looked for.
    name: "unreadable-objects",
    before: `      if( rc==SQLITE_OK ) rc = initData.rc;
      if( rc==SQLITE_OK && initData.nInitRow==0 ){
`,
    after: `      if( rc==SQLITE_OK ) rc = initData.rc==SQLITE_CORRUPT ? SQLITE_ERROR : initData.rc;
      if( rc==SQLITE_OK && initData.nInitRow==0 ){
`,
  },
  {
    // A trigger would stay in the schema, and nothing could be compiled any more.
    name: "unreadable-objects-journal",
    before: `  for(j=0; j<p->db->nDb; j++) sqlite3VdbeUsesBtree(p, j);
`,
    after: `  for(j=0; j<p->db->nDb; j++) sqlite3VdbeUsesBtree(p, j);
  sqlite3MultiWrite(p->pParse);
`,
  },
];
