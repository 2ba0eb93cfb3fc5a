/**
 * Patches of SQLite that have its compiler count what it does as steps, and look whether it shall go on (rules A4, A4b).
 * It did neither, or too seldom: a short statement can stand for a million expressions, and a long one has each
 * compared with each.
 */
import type { Patch } from "./patch.ts";

/** See the file's header. */
export const COMPILER_STEP_PATCHES: readonly Patch[] = [
  {
    // Views and common table expressions stand for each other: of 700 bytes it made 30,000 queries, for ten seconds.
    // Each query counts, and all of them for each that is merged into the one around it, as all are walked through then.
    name: "compiler-steps-count",
    before: `  u32 nProgressSteps;  /* xProgress steps taken during sqlite3_prepare() */
`,
    after: `  u32 nProgressSteps;  /* xProgress steps taken during sqlite3_prepare() */
  int nDustQueries;
  u32 nDustCoded;      /* Expressions that were made code of */
  u32 nDustProgress;   /* Calls of xProgress by them */
  u32 nDustPlans;      /* Ways to join tables that were compared */
  u32 nDustTaken;      /* Pieces of memory that were taken */
`,
  },
  {
    name: "compiler-steps",
    before: `SQLITE_PRIVATE void sqlite3ProgressCheck(Parse *p){
`,
    after: `static int dustCompiled(Parse *p, u32 nStep){
  sqlite3 *db = p->db;
  Parse *pTop = p->pToplevel;
  if( pTop ){
    /* Of a trigger: what compiling took is kept with the statement that fires it. */
    if( dustCompiled(pTop, nStep) && p->rc!=SQLITE_INTERRUPT ){
      p->nErr++;
      p->rc = SQLITE_INTERRUPT;
    }
    return p->rc==SQLITE_INTERRUPT;
  }
  nStep += p->nProgressSteps;
  sqlite3ProgressCheck(p);
  while( db->xProgress && nStep>=db->nProgressOps && p->rc!=SQLITE_INTERRUPT ){
    nStep -= db->nProgressOps;
    p->nProgressSteps = db->nProgressOps;
    sqlite3ProgressCheck(p);
  }
  p->nProgressSteps = nStep;
  return p->rc==SQLITE_INTERRUPT;
}
SQLITE_PRIVATE void dustTaken(Parse *p, u64 nByte){
  if( p->pToplevel ) p = p->pToplevel;
  if( nByte>=4096 ) dustCompiled(p, (u32)(nByte>>7));
  if( (++p->nDustTaken & 255)==0 && p->nDustTaken>1024 ) dustCompiled(p, 1024);
}
static __thread Parse *dustParse = 0;
/* Counts an expression that is looked at. Whether what is being compiled is to end. */
static int dustIsCompilerStopped(void){
  static __thread u32 n = 0;
  Parse *p = dustParse;
  if( p==0 ) return 0;
  if( (size_t)&p<dustMemory.stackEnd ){
    dustMemory.isRefused = 1;
    sqlite3OomFault(p->db);
    return 1;
  }
  if( (++n & 0xfff)==0 ) dustCompiled(p, 0x400);
  return p->rc==SQLITE_INTERRUPT;
}
SQLITE_PRIVATE void sqlite3ProgressCheck(Parse *p){
`,
  },
  {
    name: "compiler-steps-sum",
    before: `    }else if( (++p->nProgressSteps)>=db->nProgressOps ){
`,
    after: `    }else if( (++p->nProgressSteps)>=db->nProgressOps ){
      p->nDustProgress++;
`,
  },
  {
    // A statement that is kept, by us or by a full-text index, is run without being compiled again, but not on a replica
    // that was restarted. Both must count alike, or one waits for a verdict and the other does not (rule A4): hence what
    // compiling took counts for each run.
    name: "compiler-steps-kept",
    before: `  u32 expmask;            /* Binding to these vars invalidates VM */
`,
    after: `  u32 expmask;            /* Binding to these vars invalidates VM */
  u64 nDustCompiled;      /* Steps that compiling it took, where xProgress was told */
  u32 nDustRest;          /* What it took besides, as steps of a run */
  u8 bDustHasRun;
`,
  },
  {
    name: "compiler-steps-of-statement",
    before: `  if( p==0 ) return;
  p->prepFlags = prepFlags;
`,
    after: `  if( p==0 ) return;
  p->prepFlags = prepFlags;
  p->nDustCompiled = (u64)p->pParse->nDustProgress*p->db->nProgressOps;
  p->nDustRest += (p->pParse->nProgressSteps + p->nOp)>>2;
`,
  },
  {
    name: "compiler-steps-of-runs",
    before: `      p->pc = 0;
      p->eVdbeState = VDBE_RUN_STATE;
`,
    after: `      p->pc = 0;
      p->eVdbeState = VDBE_RUN_STATE;
      if( p->bDustHasRun ) db->nDustStep += p->nDustCompiled;
      p->bDustHasRun = 1;
`,
  },
  {
    // So it is with what FTS4 takes its columns from, which can be any view: only the first statement after a start
    // compiles it. It counts for that one, and as much for all that name the index later.
    name: "compiler-steps-of-columns",
    before: `    rc = sqlite3_prepare(db, zSql, -1, &pStmt, 0);
    if( rc!=SQLITE_OK ){
      sqlite3Fts3ErrMsg(pzErr, "%s", sqlite3_errmsg(db));
    }
`,
    after: `    rc = sqlite3_prepare(db, zSql, -1, &pStmt, 0);
    if( rc!=SQLITE_OK ){
      sqlite3Fts3ErrMsg(pzErr, "%s", sqlite3_errmsg(db));
    }else if( db->pParse && db->nProgressOps ){
      db->pParse->nDustProgress += (u32)(((Vdbe*)pStmt)->nDustCompiled/db->nProgressOps);
    }
`,
  },
  {
    name: "compiler-steps-of-connecting",
    before: `  VTable *pNext;            /* Next in linked list (see above) */
`,
    after: `  VTable *pNext;            /* Next in linked list (see above) */
  u32 nDustProgress;        /* Calls of xProgress while it was connected */
`,
  },
  {
    name: "compiler-steps-of-connected",
    before: `  if( sqlite3GetVTable(db, pTab) ){
    return SQLITE_OK;
  }

  /* Locate the required virtual table module */
`,
    after: `  VTable *pDust = sqlite3GetVTable(db, pTab);
  u32 nDust = pParse->nDustProgress;
  if( pDust ){
    if( pDust->nDustProgress ) dustCompiled(pParse, pDust->nDustProgress*db->nProgressOps);
    return SQLITE_OK;
  }

  /* Locate the required virtual table module */
`,
  },
  {
    name: "compiler-steps-connected",
    before: `    rc = vtabCallConstructor(db, pTab, pMod, pMod->pModule->xConnect, &zErr);
    if( rc!=SQLITE_OK ){
      sqlite3ErrorMsg(pParse, "%s", zErr);
      pParse->rc = rc;
    }
`,
    after: `    rc = vtabCallConstructor(db, pTab, pMod, pMod->pModule->xConnect, &zErr);
    if( rc!=SQLITE_OK ){
      sqlite3ErrorMsg(pParse, "%s", zErr);
      pParse->rc = rc;
    }else{
      sqlite3GetVTable(db, pTab)->nDustProgress = pParse->nDustProgress - nDust;
    }
`,
  },
  {
    name: "compiler-steps-of-queries",
    before: `  if( pWalker->eCode ){
    /* Renumber selId because it has been copied from a view */
`,
    after: `  pParse->nDustQueries++;
  if( dustCompiled(pParse, 1000) ) return WRC_Abort;
  if( pWalker->eCode ){
    /* Renumber selId because it has been copied from a view */
`,
  },
  {
    // Each column that * stands for is looked for among all: with 2,000 of them five milliseconds, and a request has room
    // for a million such queries.
    name: "compiler-steps-of-column-names",
    before: `        j = sqlite3ColumnIndex(pTab, zCol);
`,
    after: `        j = sqlite3ColumnIndex(pTab, zCol);
        if( pTab->nCol>=64 ) dustCompiled(pParse, pTab->nCol>>5);
`,
  },
  {
    name: "compiler-steps-of-joined-names",
    before: `        iRightCol = sqlite3ColumnIndex(pRightTab, zName);
`,
    after: `        iRightCol = sqlite3ColumnIndex(pRightTab, zName);
        dustCompiled(pParse, 16 + (pRightTab->nCol>>4));
        if( pParse->nErr ) return 1;
`,
  },
  {
    // What is too deep ended the process where SQLite went through it: COLLATE was the one that it did not count, and
    // USING went on behind the error.
    name: "compiler-depth-of-collations",
    before: `      pNew->flags |= EP_Collate|EP_Skip;
      pExpr = pNew;
`,
    after: `      pNew->flags |= EP_Collate|EP_Skip;
      if( pExpr ) pNew->nHeight = pExpr->nHeight + 1;
      (void)sqlite3ExprCheckHeight((Parse*)pParse, pNew->nHeight);
      pExpr = pNew;
`,
  },
  {
    // Who decides about the use of a name reads all of it: a table can be called anything, of megabytes, and be asked for a
    // column by two letters, as often as one likes.
    name: "compiler-steps-of-reads",
    before: `  rc = db->xAuth(db->pAuthArg, SQLITE_READ, zTab,zCol,zDb,pParse->zAuthContext);
`,
    after: `  size_t nDust = strlen(zTab) + strlen(zCol);
  if( nDust>=1024 ) dustCompiled(pParse, (u32)(nDust>>5));
  rc = db->xAuth(db->pAuthArg, SQLITE_READ, zTab,zCol,zDb,pParse->zAuthContext);
`,
  },
  {
    name: "compiler-steps-of-uses",
    before: `  rc = db->xAuth(db->pAuthArg,code,zArg1,zArg2,zArg3,pParse->zAuthContext);
`,
    after: `  size_t nDust = (zArg1 ? strlen(zArg1) : 0) + (zArg2 ? strlen(zArg2) : 0);
  if( nDust>=1024 ) dustCompiled(pParse, (u32)(nDust>>5));
  rc = db->xAuth(db->pAuthArg,code,zArg1,zArg2,zArg3,pParse->zAuthContext);
`,
  },
  {
    // Each is made code of, also where no row fires it.
    name: "compiler-steps-of-triggers",
    before: `  sSubParse.pToplevel = pTop;
`,
    after: `  sSubParse.pToplevel = pTop;
  dustCompiled(pTop, 100);
`,
  },
  {
    name: "compiler-steps-of-triggered",
    before: `    pParse->eOrconf = (orconf==OE_Default)?pStep->orconf:(u8)orconf;
`,
    after: `    dustCompiled(pParse, 40);
    pParse->eOrconf = (orconf==OE_Default)?pStep->orconf:(u8)orconf;
`,
  },
  {
    // They are in each answer.
    name: "compiler-steps-of-names-shown",
    before: `  assert( p->aColName!=0 );
`,
    after: `  if( zName ) p->nDustRest += (u32)(strlen(zName)>>3);
  assert( p->aColName!=0 );
`,
  },
  {
    // Ways to read a table, by each of its indexes.
    name: "compiler-steps-of-plans",
    before: `  pBuilder->iPlanLimit--;

  whereLoopAdjustCost(pWInfo->pLoops, pTemplate);
`,
    after: `  pBuilder->iPlanLimit--;
  dustCompiled(pWInfo->pParse, 8);

  whereLoopAdjustCost(pWInfo->pLoops, pTemplate);
`,
  },
  {
    name: "compiler-steps-of-joins",
    before: `        if( (pWLoop->prereq & ~pFrom->maskLoop)!=0 ) continue;
`,
    after: `        if( (++pParse->nDustPlans & 63)==0 ) dustCompiled(pParse, 128);
        if( (pWLoop->prereq & ~pFrom->maskLoop)!=0 ) continue;
`,
  },
  {
    name: "compiler-steps-of-merged-queries",
    before: `  /***** If we reach this point, flattening is permitted. *****/
`,
    after: `  if( dustCompiled(pParse, 15*pParse->nDustQueries) ) return 1;
  /***** If we reach this point, flattening is permitted. *****/
`,
  },
  {
    // Forty generated columns that each name the one before twice took twelve seconds, and all memory.
    name: "compiler-steps-of-generated-columns",
    before: `  int iAddr;
  Vdbe *v = pParse->pVdbe;
  int nErr = pParse->nErr;
`,
    after: `  int iAddr;
  Vdbe *v = pParse->pVdbe;
  int nErr = pParse->nErr;
  if( dustCompiled(pParse, 20) ) return;
`,
  },
  {
    // Common table expressions are looked for among all: a statement of a megabyte took minutes, and nothing ended it.
    name: "compiler-steps-of-table-expressions",
    before: `  if( zName && pWith ){
    int i;
`,
    after: `  if( zName && pWith ){
    int i;
    dustCompiled(pParse, pWith->nCte>>2);
`,
  },
  {
    name: "compiler-steps-of-table-expressions-named",
    before: `  for(p=pWith; p; p=p->pOuter){
    int i;
`,
    after: `  for(p=pWith; p; p=p->pOuter){
    int i;
    if( dustParse ) dustCompiled(dustParse, p->nCte>>2);
`,
  },
  {
    // The columns that a key names are looked for among those of each index of the parent, with each statement on the table.
    name: "compiler-steps-of-foreign-keys",
    before: `      /* pIdx is a UNIQUE index (or a PRIMARY KEY) and has the right number
`,
    after: `      dustCompiled(pParse, 1 + (nCol*nCol>>5));
      /* pIdx is a UNIQUE index (or a PRIMARY KEY) and has the right number
`,
  },
  {
    // A check of keys looks at each table, whether it has any or not.
    name: "compiler-steps-of-key-checks",
    before: `      if( pTab==0 || !IsOrdinaryTable(pTab) || pTab->u.tab.pFKey==0 ) continue;
`,
    after: `      dustCompiled(pParse, 4);
      if( pTab==0 || !IsOrdinaryTable(pTab) || pTab->u.tab.pFKey==0 ) continue;
`,
  },
  {
    // Whatever the compiler does takes memory: it copies a view, and each statement of a trigger, to make code of them.
    name: "compiler-steps-of-memory",
    before: `SQLITE_PRIVATE void *sqlite3DbMallocRawNN(sqlite3 *db, u64 n){
#ifndef SQLITE_OMIT_LOOKASIDE
  LookasideSlot *pBuf;
`,
    after: `SQLITE_PRIVATE void dustTaken(Parse*, u64);
SQLITE_PRIVATE void *sqlite3DbMallocRawNN(sqlite3 *db, u64 n){
#ifndef SQLITE_OMIT_LOOKASIDE
  LookasideSlot *pBuf;
  if( db->pParse ) dustTaken(db->pParse, n);
`,
  },
  {
    // It walks through expressions again and again, such as all CHECKs of a table for each UPDATE.
    name: "compiler-steps-of-expressions",
    before: `  while(1){
    rc = pWalker->xExprCallback(pWalker, pExpr);
`,
    after: `  while(1){
    if( dustIsCompilerStopped() ) return WRC_Abort;
    rc = pWalker->xExprCallback(pWalker, pExpr);
`,
  },
  {
    // What a query in FROM computes stands for its name in the one around it: twenty that each say a+a are a million then.
    // Few are free, or what fires triggers would count more for their text than for what they do.
    name: "compiler-steps-of-code",
    before: `expr_code_doover:
`,
    after:
      `  if( (++pParse->nDustCoded & 63)==0 && pParse->nDustCoded>1024 ) dustCompiled(pParse, 1024);
  if( pParse->rc==SQLITE_INTERRUPT ) return target;
expr_code_doover:
`,
  },
  {
    name: "compiler-steps-begin",
    before: `  pParentParse = db->pParse;
`,
    after: `  pParentParse = db->pParse;
  Parse *pDust = dustParse;
  dustParse = pParse;
`,
  },
  {
    name: "compiler-steps-end",
    before: `  db->pParse = pParentParse;
`,
    after: `  db->pParse = pParentParse;
  dustParse = pDust;
`,
  },
  {
    // A ROLLBACK TO behind a change of the schema has all of it read anew, for each table as long as for 200 steps: with
    // thousands of them, an entry of ROLLBACKs kept all others out for minutes.
    name: "compiler-steps-of-schema",
    before: `    /* Call the parser to process a CREATE TABLE, INDEX or VIEW.
`,
    after: `    db->nDustStep += 200 + strlen(argv[4]);
    /* Call the parser to process a CREATE TABLE, INDEX or VIEW.
`,
  },
  {
    name: "compiler-steps-of-names",
    before: `      x = (ynVar)sqlite3VListNameToNum(pParse->pVList, z, n);
`,
    after: `      x = (ynVar)sqlite3VListNameToNum(pParse->pVList, z, n);
      dustCompiled(pParse, pParse->nVar>>3);
`,
  },
  {
    name: "compiler-steps-of-comparisons",
    before: `  if( pA==0 || pB==0 ){
    return pB==pA ? 0 : 2;
  }
  if( pParse && pA->op==TK_VARIABLE ){
`,
    after: `  if( pA==0 || pB==0 ){
    return pB==pA ? 0 : 2;
  }
  if( dustIsCompilerStopped() ) return 2;
  if( pParse && pA->op==TK_VARIABLE ){
`,
  },
  {
    // Each constant is compared with all before it: even what is answered at once took minutes then.
    name: "compiler-steps-of-constants",
    before: `  if( regDest<0 && p ){
`,
    after: `  if( regDest<0 && p && pParse->nErr==0 ){
`,
  },
];
