/*
** Runs a compiled regular expression by backtracking, so it prefers the same match as Perl does.
** It notes each pair of a split and a position that it has tried, and never tries one again, because
** it would fail again. The time is therefore linear in the text for every pattern. The notes are kept
** from one match to the next, so that also holds for finding all matches.
*/

/* For the notes, and again for the stack. Past it a call fails, the same way on every replica. */
#define DUST_MATCH_BYTES_MAX (128<<20)
#define DUST_STEPS_PER_CHECK 4096

/* A way to continue at an earlier split; or with pc<0, the earlier value of a group's boundary. */
typedef struct DustChoice { int pc, at; } DustChoice;

typedef struct DustMatcher {
  sqlite3 *db;
  const DustRegexp *pRegexp;
  const u8 *z;
  int n;
  u8 *aTried;
  DustChoice *aChoice;
  int nChoice, nChoiceAlloc;
  int *aBoundary;   /* Start and end of each group, -1 if it has not matched */
  int needsGroups;  /* If not, only the boundaries of the whole match are set */
  int noEndAt;      /* The end of the previous match if that was empty, else -1 */
  u32 nStep;
  int rc;           /* SQLITE_TOOBIG, SQLITE_NOMEM or SQLITE_INTERRUPT ends the search */
} DustMatcher;

static int dustIsInCategories(int c, int mask){
  return ((u32)mask>>sqlite3Fts5UnicodeCategory(c)) & 1;
}

static int dustIsInClass(int c, int letter, int modes){
  if( c<128 ){
    if( letter=='s' ) return c==' ' || (c>='\t' && c<='\r');
    return letter=='d' ? sqlite3Isdigit(c)!=0 : sqlite3Isalnum(c) || c=='_';
  }
  if( (modes & DUST_PERL)==0 ) return 0;
  if( letter=='s' ) return c==0x85 || dustIsInCategories(c, dustCategoryMask('Z', 0));
  if( letter=='d' ) return dustIsInCategories(c, dustCategoryMask('N', 'd'));
  return dustIsInCategories(c, dustCategoryMask('L', 0) | dustCategoryMask('N', 0));
}

static int dustIsInSet(const DustInstruction *pSet, int c){
  int folded = pSet->modes & DUST_IGNORE_CASE ? sqlite3Fts5UnicodeFold(c, 0) : c;
  const DustInstruction *p;
  for(p=pSet+1; p<=pSet+pSet->x; p++){
    int isIn = p->op==DUST_OP_RANGE ? (c>=p->x && c<=p->y) || (folded>=p->x && folded<=p->y)
             : p->op==DUST_OP_CLASS ? dustIsInClass(c, p->x, p->modes)
             : dustIsInCategories(c, p->x);
    if( isIn!=p->isNegated ) return !pSet->isNegated;
  }
  return pSet->isNegated;
}

/* Reads the character at a position before the end, and returns the position after it. */
static int dustCharAt(const DustMatcher *p, int at, int *pChar){
  u32 c = p->z[at];
  at += c<128 ? 1 : sqlite3Utf8ReadLimited(p->z+at, p->n-at, &c);
  *pChar = (int)c;
  return at;
}

static int dustIsWordAt(const DustMatcher *p, int at, int modes){
  int c;
  if( at<0 || at==p->n ) return 0;
  dustCharAt(p, at, &c);
  return dustIsInClass(c, 'w', modes);
}

static int dustHolds(const DustMatcher *p, const DustInstruction *pAssert, int at){
  int modes = pAssert->modes, before = at-1;
  switch( pAssert->x ){
    case 'A': return at==0;
    case 'z': return at==p->n;
    case '^': return at==0 || ((modes & DUST_MULTILINE) && p->z[before]=='\n' && at<p->n);
    case '$':
      if( at==p->n ) return 1;
      return p->z[at]=='\n' && ((modes & DUST_MULTILINE) || ((modes & DUST_PERL) && at==p->n-1));
  }
  while( before>0 && before>at-4 && (p->z[before] & 0xc0)==0x80 ) before--;
  return (dustIsWordAt(p, before, modes)!=dustIsWordAt(p, at, modes)) == (pAssert->x=='b');
}

static int dustPushChoice(DustMatcher *p, int pc, int at){
  if( p->nChoice==p->nChoiceAlloc ){
    int nAlloc = p->nChoice ? 2*p->nChoice : 64;
    int isTooBig = nAlloc*sizeof(DustChoice)>DUST_MATCH_BYTES_MAX;
    DustChoice *a = isTooBig ? 0 : sqlite3_realloc64(p->aChoice, nAlloc*sizeof(*a));
    if( a==0 ){
      p->rc = isTooBig ? SQLITE_TOOBIG : SQLITE_NOMEM;
      return 0;
    }
    p->aChoice = a;
    p->nChoiceAlloc = nAlloc;
  }
  p->aChoice[p->nChoice].pc = pc;
  p->aChoice[p->nChoice++].at = at;
  return 1;
}

/* Runs the program until it fails. Returns the end of the match, or -1. */
static int dustFollow(DustMatcher *p, int pc, int at){
  for(;;){
    const DustInstruction *pOp = &p->pRegexp->a[pc++];
    int c = 0;
    if( ++p->nStep%DUST_STEPS_PER_CHECK==0 && dustIsInterrupted(p->db, DUST_STEPS_PER_CHECK/4) ){
      p->rc = SQLITE_INTERRUPT;
      return -1;
    }
    if( pOp->op<=DUST_OP_SET ){
      if( at==p->n ) return -1;
      at = dustCharAt(p, at, &c);
    }
    switch( pOp->op ){
      case DUST_OP_CHAR:
        if( (pOp->y ? sqlite3Fts5UnicodeFold(c, 0) : c)!=pOp->x ) return -1;
        break;
      case DUST_OP_ANY:
        if( c==pOp->x ) return -1;
        break;
      case DUST_OP_SET:
        if( !dustIsInSet(pOp, c) ) return -1;
        pc += pOp->x;
        break;
      case DUST_OP_ASSERT:
        if( !dustHolds(p, pOp, at) ) return -1;
        break;
      case DUST_OP_SAVE:
        if( !p->needsGroups ) break;
        if( !dustPushChoice(p, -pOp->x, p->aBoundary[pOp->x]) ) return -1;
        p->aBoundary[pOp->x] = at;
        break;
      case DUST_OP_JUMP:
        pc += pOp->x-1;
        break;
      case DUST_OP_SPLIT: {
        i64 iBit = (i64)at*p->pRegexp->nSplit + pOp->iSplit;
        if( p->aTried[iBit/8] & (1<<iBit%8) ) return -1;
        p->aTried[iBit/8] |= 1<<iBit%8;
        if( !dustPushChoice(p, pc+pOp->y-1, at) ) return -1;
        pc += pOp->x-1;
        break;
      }
      default:
        return at==p->noEndAt ? -1 : at;
    }
  }
}

/* Returns the end of the preferred match that begins at a position, or -1. */
static int dustMatchAt(DustMatcher *p, int at){
  int end = dustFollow(p, 0, at);
  while( end<0 && p->nChoice>0 && p->rc==SQLITE_OK ){
    DustChoice choice = p->aChoice[--p->nChoice];
    if( choice.pc<0 ){
      p->aBoundary[-choice.pc] = choice.at;
    }else{
      end = dustFollow(p, choice.pc, choice.at);
    }
  }
  p->nChoice = 0;
  return end;
}

/* Finds the next match, after the previous one. Returns false if there is none, or rc is set. */
static int dustFindNext(DustMatcher *p){
  int nSplit = p->pRegexp->nSplit, at, end, c;
  i64 iBit;
  if( p->rc ) return 0;
  at = p->aBoundary[1];
  memset(p->aBoundary, -1, 2*p->pRegexp->nGroup*sizeof(int));
  while( (end = dustMatchAt(p, at))<0 ){
    if( at==p->n || p->rc ) return 0;
    at = dustCharAt(p, at, &c);
  }
  /* The notes at the end of the match include splits that have succeeded. */
  for(iBit=(i64)end*nSplit; iBit<(end+(i64)1)*nSplit; iBit++) p->aTried[iBit/8] &= ~(1<<iBit%8);
  p->aBoundary[0] = at;
  p->aBoundary[1] = end;
  p->noEndAt = at==end ? end : -1;
  return 1;
}

static void dustBeginMatching(DustMatcher *p, const DustRegexp *pRegexp, sqlite3_value *pText){
  i64 nTried, nBoundary = 2*pRegexp->nGroup*sizeof(int);
  memset(p, 0, sizeof(*p));
  p->pRegexp = pRegexp;
  p->z = sqlite3_value_text(pText);
  p->n = sqlite3_value_bytes(pText);
  p->noEndAt = -1;
  nTried = (p->n+(i64)1)*pRegexp->nSplit/8 + 1;
  if( nTried>DUST_MATCH_BYTES_MAX ){
    p->rc = SQLITE_TOOBIG;
  }else if( p->z==0 || (p->aBoundary = sqlite3MallocZero(nBoundary+nTried))==0 ){
    p->rc = SQLITE_NOMEM;
  }else{
    p->aTried = (u8*)p->aBoundary + nBoundary;
  }
}

static void dustEndMatching(DustMatcher *p){
  sqlite3_free(p->aBoundary);
  sqlite3_free(p->aChoice);
}
