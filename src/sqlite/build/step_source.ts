/**
 * Patches of SQLite that have long work count as steps, or bound it (rules A4, A4b). SQLite counts each instruction of
 * its machine as one, and looks only where a program jumps back whether it shall go on; but one function call, one sort
 * or one copy of a value of 100 MB takes a million times as long as adding two numbers.
 *
 * Not here: the compiler's steps (compiler_step_source.ts), what a count means (state_machine/runaway/step_budget.ts), all other
 * patches (pinned_build.ts).
 */
import type { Patch } from "./patch.ts";

/**
 * What long values cost, which most patches below add to. A function takes 30 to 300 ns for 32 bytes, and a copy or a
 * comparison about as much for 128; short ones are within the step that they are part of.
 */
const VALUE_STEPS =
  `  u64 nDustStep;                /* Steps that the running opcode is worth besides its own */
#define DUST_WORK(p,shift) \\
  if( (p)->n>=1024 && ((p)->flags & (MEM_Str|MEM_Blob)) && (p)->db ) (p)->db->nDustStep += (p)->n>>shift
#define DUST_WORKED(p) DUST_WORK(p,5)
#define DUST_MOVED(p) DUST_WORK(p,7)`;

/** See the file's header. */
export const STEP_PATCHES: readonly Patch[] = [
  {
    name: "value-steps",
    before: `  unsigned nProgressOps;        /* Number of opcodes for progress callback */`,
    after: `  unsigned nProgressOps;        /* Number of opcodes for progress callback */
${VALUE_STEPS}`,
  },
  {
    // Looked at before each opcode, not in loops alone: one row can have a million of them.
    name: "value-steps-count",
    before: `    assert( pOp>=aOp && pOp<&aOp[p->nOp]);
    nVmStep++;
`,
    after: `    assert( pOp>=aOp && pOp<&aOp[p->nOp]);
    nVmStep++;
    if( db->nDustStep ){
      nVmStep += db->nDustStep;
      db->nDustStep = 0;
      while( nVmStep>=nProgressLimit && db->xProgress!=0 ){
        nProgressLimit += db->nProgressOps;
        if( db->xProgress(db->pProgressArg) ){
          nProgressLimit = LARGEST_UINT64;
          rc = SQLITE_INTERRUPT;
          goto abort_due_to_error;
        }
      }
      if( AtomicLoad(&db->u1.isInterrupted) ) goto abort_due_to_interrupt;
    }
`,
  },
  {
    name: "value-steps-of-functions",
    before: `  (*pCtx->pFunc->xSFunc)(pCtx, pCtx->argc, pCtx->argv);/* IMP: R-24505-23230 */
`,
    after: `  (*pCtx->pFunc->xSFunc)(pCtx, pCtx->argc, pCtx->argv);/* IMP: R-24505-23230 */
  for(i=0; i<pCtx->argc; i++) DUST_WORKED(pCtx->argv[i]);
  DUST_WORKED(pOut);
`,
  },
  {
    // printf() makes most of a text that is too long before it says so.
    name: "value-steps-of-printing",
    before: `      p->nAlloc = (int)szNew;
`,
    after: `      p->nAlloc = (int)szNew;
      if( p->db && N>=1024 ) p->db->nDustStep += N>>5;
`,
  },
  {
    name: "value-steps-of-printed-numbers",
    before: `  z = sqlite3_malloc(n);
`,
    after: `  z = sqlite3_malloc(n);
  if( pAccum->db && n>=1024 ) pAccum->db->nDustStep += n>>5;
`,
  },
  {
    name: "value-steps-of-aggregates",
    before: `  pMem->n++;
  assert( pCtx->pOut->flags==MEM_Null );
`,
    after: `  pMem->n++;
  for(i=0; i<pCtx->argc; i++) DUST_WORKED(pCtx->argv[i]);
  assert( pCtx->pOut->flags==MEM_Null );
`,
  },
  {
    name: "value-steps-of-aggregated",
    before: `  sqlite3VdbeChangeEncoding(pMem, encoding);
`,
    after: `  sqlite3VdbeChangeEncoding(pMem, encoding);
  DUST_WORKED(pMem);
`,
  },
  {
    name: "value-steps-of-virtual-filters",
    before: `    apArg[i] = &pArgc[i+1];
`,
    after: `    apArg[i] = &pArgc[i+1];
    DUST_WORKED(apArg[i]);
`,
  },
  {
    name: "value-steps-of-virtual-columns",
    before: `  sqlite3VdbeChangeEncoding(pDest, encoding);
`,
    after: `  sqlite3VdbeChangeEncoding(pDest, encoding);
  DUST_WORKED(pDest);
`,
  },
  {
    name: "value-steps-of-virtual-rows",
    before: `      apArg[i] = pX;
`,
    after: `      apArg[i] = pX;
      DUST_WORKED(pX);
`,
  },
  {
    // Text as a number, for arithmetic, conditions and casts.
    name: "value-steps-of-integers",
    before: `  i64 value = 0;
  sqlite3Atoi64(pMem->z, &value, pMem->n, pMem->enc);
`,
    after: `  i64 value = 0;
  DUST_WORKED(pMem);
  sqlite3Atoi64(pMem->z, &value, pMem->n, pMem->enc);
`,
  },
  {
    name: "value-steps-of-numbers",
    before: `  testcase( pMem->db==0 );
  assert( pMem->flags & (MEM_Str|MEM_Blob) );
  if( pMem->z==0 ){
`,
    after: `  testcase( pMem->db==0 );
  assert( pMem->flags & (MEM_Str|MEM_Blob) );
  DUST_WORKED(pMem);
  if( pMem->z==0 ){
`,
  },
  {
    name: "value-steps-of-comparisons",
    before: `  /* If one value is a string and the other is a blob, the string is less.
  ** If both are strings, compare using the collating functions.
  */
`,
    after: `  DUST_MOVED(pMem1->n<pMem2->n ? pMem1 : pMem2);
  /* If one value is a string and the other is a blob, the string is less.
  ** If both are strings, compare using the collating functions.
  */
`,
  },
  {
    name: "value-steps-of-concatenations",
    before: `  pOut->n = (int)nByte;
  pOut->enc = encoding;
`,
    after: `  pOut->n = (int)nByte;
  DUST_MOVED(pOut);
  pOut->enc = encoding;
`,
  },
  {
    name: "value-steps-of-copies",
    before: `  if( (pMem->flags & (MEM_Str|MEM_Blob))!=0 ){
    if( ExpandBlob(pMem) ) return SQLITE_NOMEM;
    if( pMem->szMalloc==0 || pMem->z!=pMem->zMalloc ){
`,
    after: `  if( (pMem->flags & (MEM_Str|MEM_Blob))!=0 ){
    if( ExpandBlob(pMem) ) return SQLITE_NOMEM;
    if( pMem->szMalloc==0 || pMem->z!=pMem->zMalloc ){
      DUST_MOVED(pMem);
`,
  },
  {
    name: "value-steps-of-records",
    before: `  pOut->n = (int)nByte;
  pOut->flags = MEM_Blob;
`,
    after: `  pOut->n = (int)nByte;
  pOut->flags = MEM_Blob;
  DUST_MOVED(pOut);
`,
  },
  {
    name: "value-steps-of-zeros",
    before: `  pMem->n += pMem->u.nZero;
  pMem->flags &= ~(MEM_Zero|MEM_Term);
`,
    after: `  pMem->n += pMem->u.nZero;
  DUST_MOVED(pMem);
  pMem->flags &= ~(MEM_Zero|MEM_Term);
`,
  },
  {
    name: "value-steps-of-compared-zeros",
    before: `  if( (pB1->flags|pB2->flags) & MEM_Zero ){
`,
    after: `  if( (pB1->flags|pB2->flags) & MEM_Zero ){
    DUST_WORKED(pB1);
    DUST_WORKED(pB2);
`,
  },
  {
    // Long values are in pages of their own, 4 KB each. They are read for a column, for one behind it, and for each look at
    // an index that has them: a million looks took hours.
    name: "page-steps-of-reads",
    before: `      if( nextPage > pBt->nPage ) return SQLITE_CORRUPT_BKPT;
`,
    after: `      if( nextPage > pBt->nPage ) return SQLITE_CORRUPT_BKPT;
      pBt->db->nDustStep += 32;
`,
  },
  {
    // Rows are copied from table to table in a few steps each, and can be deleted again.
    name: "page-steps-of-writes",
    before: `  n = get4byte(&pPage1->aData[36]);
  testcase( n==mxPage-1 );
`,
    after: `  pBt->db->nDustStep += 32;
  n = get4byte(&pPage1->aData[36]);
  testcase( n==mxPage-1 );
`,
  },
  {
    // The last of 2,000 columns is found behind all others, in each row anew.
    name: "steps-of-columns",
    before: `      }while( (u32)i<=p2 && zHdr<zEndHdr );
`,
    after: `      }while( (u32)i<=p2 && zHdr<zEndHdr );
      nVmStep += i>>5;
`,
  },
  {
    // A table is emptied or dropped in one step, whatever its size, and with a ROLLBACK TO as often as one likes.
    name: "page-steps-of-deletes",
    before: `  /* Increment the free page count on pPage1 */
`,
    after: `  pBt->db->nDustStep += 32;

  /* Increment the free page count on pPage1 */
`,
  },
  {
    // A check looks at each page that is free, a thousand at a time: where many are, a request full of checks held up all
    // writes for hours.
    name: "page-steps-of-checks",
    before: `    if( checkRef(pCheck, iPage) ) break;
    N--;
`,
    after: `    if( checkRef(pCheck, iPage) ) break;
    pCheck->db->nDustStep += isFreeList ? 1000 : 32;
    checkProgress(pCheck);
    N--;
`,
  },
  {
    // It looks at every page of the table.
    name: "steps-of-count",
    before: `    rc = sqlite3BtreeCount(db, pCrsr, &nEntry);
`,
    after: `    rc = sqlite3BtreeCount(db, pCrsr, &nEntry);
    nVmStep += nEntry>>2;
`,
  },
  {
    // Each index and R-Tree that was written to is told of savepoints: with a thousand of them, a request full of ROLLBACK TO
    // held up all writes for an hour.
    name: "savepoint-steps",
    before: `        if( xMethod && pVTab->iSavepoint>iSavepoint ){
`,
    after: `        if( xMethod && pVTab->iSavepoint>iSavepoint ){
          db->nDustStep += op==SAVEPOINT_ROLLBACK ? 100 : 4;
`,
  },
  {
    // For what works on within one step: sorts here, functions and full-text search in function_step_source.ts. They say
    // what they have done, and learn whether to end. What they leave half done then is never used: SQLite sees the
    // interrupt before the next step.
    name: "steps-within",
    before: `static u16 SQLITE_NOINLINE computeNumericType(Mem *pMem){
`,
    after: `static __thread sqlite3 *dustDb = 0;
static SQLITE_NOINLINE int dustIsEnded(u32 nStep){
  sqlite3 *db = dustDb;
  if( db==0 ) return 0;
  db->nDustStep += nStep;
  if( AtomicLoad(&db->u1.isInterrupted) ){
    /* A function that does not end at once may ask a million times more. */
    if( db->nDustStep==0 ) db->nDustStep = 1;
    return 1;
  }
  while( db->xProgress && db->nDustStep>db->nProgressOps ){
    db->nDustStep -= db->nProgressOps;
    if( db->xProgress(db->pProgressArg) ){
      AtomicStore(&db->u1.isInterrupted, 1);
      break;
    }
  }
  return AtomicLoad(&db->u1.isInterrupted);
}
static __thread u32 dustPlaces = 0;
#define DUST_IS_ENDED ((++dustPlaces & 1023)==0 && dustIsEnded(1024))
static u16 SQLITE_NOINLINE computeNumericType(Mem *pMem){
`,
  },
  {
    name: "steps-within-begin",
    before: `  int iCompare = 0;          /* Result of last comparison */
  u64 nVmStep = 0;           /* Number of virtual machine steps */
`,
    after: `  int iCompare = 0;          /* Result of last comparison */
  sqlite3 *dustOuter = dustDb;
  u64 nVmStep = 0;           /* Number of virtual machine steps */
`,
  },
  {
    name: "steps-within-database",
    before: `  p->iCurrentTime = 0;
  assert( p->explain==0 );
`,
    after: `  p->iCurrentTime = 0;
  /* A short request has room for a million statements. Those of an index are kept. */
  if( dustOuter==0 && p->pc==0 ) db->nDustStep += p->nDustRest;
  dustDb = db;
  assert( p->explain==0 );
`,
  },
  {
    name: "steps-within-end",
    before: `  p->aCounter[SQLITE_STMTSTATUS_VM_STEP] += (int)nVmStep;
`,
    after: `  if( dustOuter==0 ){
    /* What failed has left some. */
    p->aCounter[SQLITE_STMTSTATUS_VM_STEP] += (int)(nVmStep + db->nDustStep);
    db->nDustStep = 0;
  }else if( db->nProgressOps ){
    /* xProgress knows of the others. */
    db->nDustStep += nVmStep % db->nProgressOps;
  }
  dustDb = dustOuter;
`,
  },
  {
    // The records of a sort that ends early stay in one list, in any order: by that they are freed.
    name: "sort-steps",
    before: `  assert( p1!=0 && p2!=0 );
  for(;;){
    int res;
`,
    after: `  u32 nDust = 0;
  for(;;){
    int res;
    if( (nDust++ & 0xfff)==0 && dustIsEnded(nDust==1 ? 1 : 512) ){
      pTask->pUnpacked->errCode = SQLITE_INTERRUPT;
      *pp = p1;
      while( p1->u.pNext ) p1 = p1->u.pNext;
      p1->u.pNext = p2;
      break;
    }
`,
  },
  {
    name: "sort-steps-of-records",
    before: `  while( p ){
    SorterRecord *pNext;
    if( pList->aMemory ){
`,
    after: `  while( p && pTask->pUnpacked->errCode!=SQLITE_INTERRUPT ){
    SorterRecord *pNext;
    if( pList->aMemory ){
`,
  },
  {
    name: "sort-steps-left",
    before: `  p = 0;
  for(i=0; i<ArraySize(aSlot); i++){
    if( aSlot[i]==0 ) continue;
`,
    after: `  if( p && pList->aMemory==0 ) aSlot[ArraySize(aSlot)-1] = p;
  p = 0;
  for(i=0; i<ArraySize(aSlot); i++){
    if( aSlot[i]==0 ) continue;
`,
  },
];
