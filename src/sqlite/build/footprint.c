/*
** Records which keys of which b-trees statements read and write (patches/12-footprint.patch). It may
** record too much, but never too little. It allocates nothing and changes no result.
**
** sqlite/hooks/footprint.ts reads it as doubles:
**
**   the number of trees | for each a DustTree | for each key, twice its hash, plus 1 if it was written
**
** A key is a rowid, or the first fields of an index. All virtual tables together count as one tree,
** because they keep data in memory.
*/
#define DUST_TREES_MAX 96
#define DUST_KEYS_MAX 1024
#define DUST_KEY_FIELDS_MAX 4
#define DUST_VIRTUAL_ROOT 0
#define DUST_ROWID_END 1e19

#define DUST_READS 1
#define DUST_READS_ALL 3
#define DUST_WRITES 4
#define DUST_WRITES_ALL 12

typedef struct { double root, use, newMin, writtenMax, deletedMax; } DustTree;

struct DustFootprint {
  int nTree, nKey, isUnknown;
  DustTree aTree[DUST_TREES_MAX];
  double aKey[DUST_KEYS_MAX];
};
static __thread struct DustFootprint dustFootprintSpace;

void dust_footprint_begin(void){
  dustFootprint = &dustFootprintSpace;
  dustFootprint->nTree = dustFootprint->nKey = dustFootprint->isUnknown = 0;
}

/* Returns the number of doubles, or 0 if the statements may have used anything. */
int dust_footprint_end(double *aOut, int nOut){
  struct DustFootprint *f = &dustFootprintSpace;
  int iKeys = 1 + f->nTree*(int)(sizeof(DustTree)/sizeof(double));
  dustFootprint = 0;
  if( f->isUnknown || iKeys+f->nKey>nOut ) return 0;
  aOut[0] = f->nTree;
  memcpy(aOut+1, f->aTree, f->nTree*sizeof(DustTree));
  memcpy(aOut+iKeys, f->aKey, f->nKey*sizeof(double));
  return iKeys + f->nKey;
}

static Table *dustTableOfRoot(sqlite3 *db, Pgno root){
  HashElem *pElem;
  for(pElem=sqliteHashFirst(&db->aDb[0].pSchema->tblHash); pElem; pElem=sqliteHashNext(pElem)){
    Table *pTab = sqliteHashData(pElem);
    if( pTab->tnum==root ) return pTab;
  }
  return 0;
}

/* Whether a shadow table has the rowids of its virtual table. */
static int dustHasVirtualRowids(const char *zName){
  const char *zTail = strrchr(zName, '_');
  return zTail && !(strcmp(zTail, "_content") && strcmp(zTail, "_docsize") && strcmp(zTail, "_rowid"));
}

/* Returns 0 for the bookkeeping that all inserts into a table share. */
static DustTree *dustTreeAt(Vdbe *p, const Op *pOp, Pgno root){
  struct DustFootprint *f = dustFootprint;
  Table *pTab = p->db->aDb[0].pSchema->pSeqTab;
  int i;
  for(i=0; i<f->nTree; i++){
    if( f->aTree[i].root==root ) return &f->aTree[i];
  }
  if( pTab && pTab->tnum==root ){
    /* These are the opcodes of AUTOINCREMENT. Any other comes from SQL on sqlite_sequence. */
    int isLookup = pOp->opcode==OP_Rewind && pOp+5<p->aOp+p->nOp && pOp[5].opcode==OP_AddImm;
    int isUpdate = pOp->opcode==OP_Insert && pOp->p4type!=P4_TABLE;
    if( !isLookup && !isUpdate && pOp->opcode!=OP_NewRowid ) f->isUnknown = 1;
    return 0;
  }
  /* A virtual table uses nested statements, and blob handles, which have no SQL. */
  pTab = p->db->nVdbeExec>1 || p->zSql==0 ? dustTableOfRoot(p->db, root) : 0;
  if( pTab && (pTab->tabFlags & TF_Shadow) && !dustHasVirtualRowids(pTab->zName) ) return 0;
  if( f->nTree==DUST_TREES_MAX ){
    f->isUnknown = 1;
    return 0;
  }
  f->aTree[f->nTree] = (DustTree){ root, 0, 2*DUST_ROWID_END, -DUST_ROWID_END, -DUST_ROWID_END };
  return &f->aTree[f->nTree++];
}

static DustTree *dustTreeOfCursor(Vdbe *p, const Op *pOp){
  VdbeCursor *pC = p->apCsr[pOp->p1];
  if( pC==0 || pC->eCurType!=CURTYPE_BTREE || pC->isEphemeral || pC->iDb!=0 ) return 0;
  return dustTreeAt(p, pOp, pC->pgnoRoot);
}

static void dustUse(DustTree *t, int use){
  if( t ) t->use = (int)t->use | use;
}

static void dustUseAllRows(DustTree *t){
  dustUse(t, DUST_READS_ALL|DUST_WRITES_ALL);
  if( t ) t->writtenMax = t->deletedMax = DUST_ROWID_END;
}

static u64 dustKeyMix(u64 hash, u64 value){
  hash = (hash ^ value) * 0x9e3779b97f4a7c15ULL;
  return hash ^ (hash>>32);
}

static void dustUseKey(DustTree *t, int use, u64 hash){
  struct DustFootprint *f = dustFootprint;
  int useAll = use==DUST_READS ? DUST_READS_ALL : DUST_WRITES_ALL;
  double key = (double)((dustKeyMix(hash, (u64)t->root)>>13)*2 + (use==DUST_WRITES));
  if( ((int)t->use & useAll)==useAll || (f->nKey>0 && f->aKey[f->nKey-1]==key) ) return;
  dustUse(t, f->nKey<DUST_KEYS_MAX ? use : useAll);
  if( f->nKey<DUST_KEYS_MAX ) f->aKey[f->nKey++] = key;
}

static void dustUseRow(DustTree *t, int use, i64 rowid){
  dustUseKey(t, use, dustKeyMix(1, (u64)rowid));
  if( use==DUST_WRITES ) t->writtenMax = MAX(t->writtenMax, (double)rowid);
}

/* Values that compare equal get the same hash. */
static u64 dustHashField(u64 hash, const Mem *pMem, const CollSeq *pColl){
  int i, n;
  if( pMem->flags & MEM_Null ) return dustKeyMix(hash, 1);
  if( pMem->flags & (MEM_Int|MEM_IntReal|MEM_Real) ){
    double r = (pMem->flags & (MEM_Int|MEM_IntReal)) ? (double)pMem->u.i : pMem->u.r;
    u64 bits = 0;
    if( r!=0.0 ) memcpy(&bits, &r, 8);
    return dustKeyMix(dustKeyMix(hash, bits>>32), bits);
  }
  if( !sqlite3IsBinary(pColl) && pColl->xCmp!=nocaseCollatingFunc ) return hash;
  for(n=pMem->n; n>0 && pMem->z[n-1]==0; n--){}
  for(i=0; i<n; i++) hash = dustKeyMix(hash, sqlite3UpperToLower[(u8)pMem->z[i]]);
  return dustKeyMix(hash, 2);
}

/* A write has every prefix of its key, so that it meets a search for any of them. A delete from a
** unique index names only the key columns, so no prefix is longer. */
static void dustUseFields(DustTree *t, int use, const KeyInfo *pInfo, const Mem *aField, int nField){
  u64 hash = 1;
  int i;
  if( nField>0 ) nField = MIN(MIN(nField, pInfo->nKeyField), DUST_KEY_FIELDS_MAX);
  if( nField<=0 ) dustUse(t, use==DUST_READS ? DUST_READS_ALL : DUST_WRITES_ALL);
  for(i=0; i<nField; i++){
    hash = dustHashField(hash, &aField[i], pInfo->aColl[i]);
    if( use==DUST_WRITES || i==nField-1 ) dustUseKey(t, use, hash);
  }
}

/* The bytes may be only the start of the record. */
static void dustWriteRecord(DustTree *t, const KeyInfo *pInfo, const u8 *a, u32 n){
  Mem aField[DUST_KEY_FIELDS_MAX];
  int nField = MIN(pInfo->nKeyField, DUST_KEY_FIELDS_MAX);
  int i = 0;
  u32 nHeader = 0, type;
  u32 iType = n>0 ? getVarint32(a, nHeader) : 0;
  u64 iValue = nHeader;
  for(; i<nField && iType<nHeader && nHeader<=n; i++){
    iType += getVarint32(a+iType, type);
    if( iValue+sqlite3VdbeSerialTypeLen(type)>n ) break;
    sqlite3VdbeSerialGet(a+iValue, type, &aField[i]);
    iValue += sqlite3VdbeSerialTypeLen(type);
  }
  dustUseFields(t, DUST_WRITES, pInfo, aField, i==nField ? nField : 0);
}

/* Whether the loop that begins with this seek ends at the first entry with another key. */
static int dustSeeksOneKey(const Op *pOp){
  int end = pOp->opcode==OP_SeekGE ? OP_IdxGT : OP_IdxLT;
  return pOp[1].opcode==end && pOp[1].p1==pOp->p1 && pOp[1].p3==pOp->p3 && pOp[1].p4.i==pOp->p4.i;
}

static void dustTraceDelete(DustTree *t, const Op *pOp, VdbeCursor *pC){
  BtCursor *pCur = pC->uc.pCursor;
  if( pOp->p2 & OPFLAG_ISNOOP ) return;
  if( !sqlite3BtreeCursorIsValidNN(pCur) ){
    dustUseAllRows(t);
  }else if( pC->isTable ){
    i64 rowid = sqlite3BtreeIntegerKey(pCur);
    dustUseRow(t, DUST_READS, rowid);
    dustUseRow(t, DUST_WRITES, rowid);
    t->deletedMax = MAX(t->deletedMax, (double)rowid);
  }else{
    u32 n = sqlite3BtreePayloadSize(pCur);
    const u8 *a = sqlite3BtreePayloadFetch(pCur, &n);
    dustWriteRecord(t, pC->pKeyInfo, a, n);
  }
}

static void dustTraceCursor(Vdbe *p, const Op *pOp){
  DustTree *t = dustTreeOfCursor(p, pOp);
  VdbeCursor *pC = p->apCsr[pOp->p1];
  Mem *aMem = p->aMem;
  int i;
  if( t==0 ) return;
  switch( pOp->opcode ){
    case OP_Column: case OP_FinishSeek:
      dustUseRow(t, DUST_READS, pC->movetoTarget);
      break;
    case OP_SeekRowid: case OP_NotExists: {
      Mem key = aMem[pOp->p3];
      if( (key.flags & (MEM_Str|MEM_Int|MEM_IntReal|MEM_Real))==MEM_Str ) applyNumericAffinity(&key, 1);
      if( key.flags & (MEM_Int|MEM_IntReal|MEM_Real) ) dustUseRow(t, DUST_READS, sqlite3VdbeIntValue(&key));
      break;
    }
    case OP_SeekGE: case OP_SeekLE:
      dustUseFields(t, DUST_READS, pC->pKeyInfo, &aMem[pOp->p3], dustSeeksOneKey(pOp) ? pOp->p4.i : 0);
      break;
    case OP_NoConflict:
      for(i=0; i<pOp->p4.i; i++){
        if( aMem[pOp->p3+i].flags & MEM_Null ) return;
      }
      deliberate_fall_through
    case OP_Found: case OP_NotFound: case OP_IfNoHope:
      dustUseFields(t, DUST_READS, pC->pKeyInfo, &aMem[pOp->p3], pOp->p4.i);
      break;
    case OP_Insert:
      if( pOp->p5 & OPFLAG_ISNOOP ) break;
      if( pOp->p5 & OPFLAG_ISUPDATE ) dustUseRow(t, DUST_READS, aMem[pOp->p3].u.i);
      dustUseRow(t, DUST_WRITES, aMem[pOp->p3].u.i);
      break;
    case OP_IdxInsert:
      i = (aMem[pOp->p2].flags & MEM_Blob) && !(pOp->p5 & OPFLAG_PREFORMAT) ? aMem[pOp->p2].n : 0;
      dustWriteRecord(t, pC->pKeyInfo, (const u8*)aMem[pOp->p2].z, (u32)i);
      break;
    case OP_IdxDelete:
      dustUseFields(t, DUST_WRITES, pC->pKeyInfo, &aMem[pOp->p2], pOp->p5);
      break;
    case OP_Delete:
      dustTraceDelete(t, pOp, pC);
      break;
    default:
      dustUse(t, DUST_READS_ALL);
  }
}

/* Called before each opcode. Next and Prev stay within what positioning the cursor has recorded. */
static SQLITE_NOINLINE void dustTraceOp(Vdbe *p, const Op *pOp){
  switch( pOp->opcode ){
    case OP_Column: case OP_FinishSeek:
      if( p->apCsr[pOp->p1] && p->apCsr[pOp->p1]->deferredMoveto ) dustTraceCursor(p, pOp);
      break;
    case OP_SeekRowid: case OP_NotExists: case OP_SeekGE: case OP_SeekLE:
    case OP_NoConflict: case OP_Found: case OP_NotFound: case OP_IfNoHope:
    case OP_Insert: case OP_IdxInsert: case OP_IdxDelete: case OP_Delete:
    case OP_SeekGT: case OP_SeekLT: case OP_SeekScan: case OP_SeekEnd:
    case OP_Rewind: case OP_Last: case OP_Count: case OP_IfEmpty: case OP_IfSizeBetween:
      dustTraceCursor(p, pOp);
      break;
    case OP_Clear:
      if( pOp->p2==0 ) dustUseAllRows(dustTreeAt(p, pOp, (Pgno)pOp->p1));
      break;
    case OP_VFilter:
      dustUse(dustTreeAt(p, pOp, DUST_VIRTUAL_ROOT), DUST_READS_ALL);
      break;
    case OP_VUpdate:
      dustUse(dustTreeAt(p, pOp, DUST_VIRTUAL_ROOT), DUST_WRITES);
      break;
  }
}
