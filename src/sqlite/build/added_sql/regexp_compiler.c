/*
** Compiles a regular expression to a program for regexp_matcher.c. docs/sql.md lists the syntax.
** Jumps are relative, so that a piece of the program can be moved and repeated.
*/

#define DUST_INSTRUCTIONS_MAX 20000
#define DUST_REPEAT_MAX 1000
#define DUST_NESTING_MAX 100

/* Modes. In the last, \d, \s, \w and \b cover Unicode, and $ also matches before a final newline. */
enum { DUST_IGNORE_CASE = 1, DUST_DOT_ALL = 2, DUST_MULTILINE = 4, DUST_PERL = 8 };

enum {
  DUST_OP_CHAR,       /* The character x; after case folding if y is set */
  DUST_OP_ANY,        /* Any character but x */
  DUST_OP_SET,        /* A character in the x items that follow, or with isNegated in none */
  DUST_OP_RANGE,      /* Item: the characters x to y */
  DUST_OP_CLASS,      /* Item: \d, \s or \w, by the letter x */
  DUST_OP_CATEGORY,   /* Item: the Unicode categories in the mask x */
  DUST_OP_ASSERT,     /* ^, $, \A, \z, \b or \B, by the character x */
  DUST_OP_SAVE,       /* Notes the position as boundary x of the groups */
  DUST_OP_JUMP,       /* Continues x further on */
  DUST_OP_SPLIT,      /* Tries x further on, and then y */
  DUST_OP_MATCH
};

typedef struct DustInstruction {
  u8 op, isNegated, modes;
  int x, y;
  int iSplit;   /* Numbers the splits of the finished program */
} DustInstruction;

typedef struct DustRegexp {
  DustInstruction *a;
  int n, nAlloc;
  int nSplit;
  int nGroup;             /* Including group 0, the whole match */
  /* Used while compiling. */
  const u8 *z, *zEnd;
  const char *zProblem;
  int isOutOfMemory;
  int modes, nNested;
} DustRegexp;

static void dustReject(DustRegexp *p, const char *zProblem){
  if( p->zProblem==0 ) p->zProblem = zProblem;
}

/* Makes room for n more instructions. Returns false after any problem. */
static int dustReserve(DustRegexp *p, int n){
  if( p->n+n>DUST_INSTRUCTIONS_MAX ) dustReject(p, "pattern is too large");
  if( p->zProblem==0 && p->n+n>p->nAlloc ){
    DustInstruction *a = sqlite3_realloc64(p->a, 2*(p->n+n+8)*sizeof(*a));
    if( a ){
      p->a = a;
      p->nAlloc = 2*(p->n+n+8);
    }else{
      p->isOutOfMemory = 1;
      dustReject(p, "out of memory");
    }
  }
  return p->zProblem==0;
}

static void dustInsert(DustRegexp *p, int i, int op, int x, int y, int isNegated){
  DustInstruction instruction = { op, isNegated, p->modes, x, y, 0 };
  if( !dustReserve(p, 1) ) return;
  memmove(p->a+i+1, p->a+i, (p->n++ - i)*sizeof(*p->a));
  p->a[i] = instruction;
}

static void dustEmit(DustRegexp *p, int op, int x, int y){
  dustInsert(p, p->n, op, x, y, 0);
}

/* Consumes zText if the rest of the pattern begins with it. */
static int dustAccept(DustRegexp *p, const char *zText){
  int n = sqlite3Strlen30(zText);
  if( p->zEnd-p->z<n || memcmp(p->z, zText, n) ) return 0;
  p->z += n;
  return 1;
}

static int dustTakeChar(DustRegexp *p, const char *zProblemAtEnd){
  u32 c = 0;
  if( p->z==p->zEnd ){
    dustReject(p, zProblemAtEnd);
  }else{
    p->z += sqlite3Utf8ReadLimited(p->z, (int)(p->zEnd-p->z), &c);
  }
  return (int)c;
}

static int dustTakeHex(DustRegexp *p, int nMin, int nMax){
  int n, c = 0;
  for(n=0; n<nMax && p->z<p->zEnd && sqlite3Isxdigit(*p->z); n++) c = 16*c + sqlite3HexToInt(*p->z++);
  if( n<nMin ) dustReject(p, "invalid hexadecimal escape");
  return c;
}

/* Consumes what follows a backslash, where that stands for one character. */
static int dustTakeEscaped(DustRegexp *p){
  static const char zLetters[] = "aefnrtv", zMeanings[] = "\a\033\f\n\r\t\v";
  int c;
  if( dustAccept(p, "x{") ){
    c = dustTakeHex(p, 1, 6);
    if( !dustAccept(p, "}") ) dustReject(p, "invalid hexadecimal escape");
    return c;
  }
  c = dustTakeChar(p, "\\ at the end");
  if( c=='x' ) return dustTakeHex(p, 2, 2);
  if( c=='u' ) return dustTakeHex(p, 4, 4);
  if( c>127 || !sqlite3Isalnum(c) ) return c;
  if( strchr(zLetters, c) ) return zMeanings[strchr(zLetters, c)-zLetters];
  dustReject(p, sqlite3Isdigit(c) ? "backreferences are not supported" : "unknown \\ escape");
  return c;
}

/* The mask of a Unicode category such as "Lu", or of all that begin with a letter. 0 if unknown. */
static int dustCategoryMask(int first, int second){
  char zName[3] = { first, second ? second : '*', 0 };
  u8 aIsIn[32] = {0};
  u32 i, mask = 0;
  if( first==0 || !strchr("CLMNPSZ", first) ) return 0;
  if( sqlite3Fts5UnicodeCatParse(zName, aIsIn) ) return 0;
  for(i=1; i<32; i++) mask |= (u32)aIsIn[i]<<i;
  return (int)mask;
}

/* Emits the item of a set for \d, \p{L} and the like, if one comes next. */
static int dustAcceptClass(DustRegexp *p){
  int letter, mask;
  if( p->zEnd-p->z<2 || p->z[0]!='\\' || p->z[1]==0 || !strchr("dDsSwWpP", p->z[1]) ) return 0;
  letter = p->z[1];
  p->z += 2;
  if( sqlite3Tolower(letter)!='p' ){
    dustInsert(p, p->n, DUST_OP_CLASS, sqlite3Tolower(letter), 0, letter<'a');
    return 1;
  }
  if( dustAccept(p, "{") ){
    int first = (u8)dustTakeChar(p, "missing }"), second = 0, isClosed = dustAccept(p, "}");
    if( !isClosed ){
      second = (u8)dustTakeChar(p, "missing }");
      isClosed = dustAccept(p, "}");
    }
    mask = isClosed ? dustCategoryMask(first, second) : 0;
  }else{
    mask = dustCategoryMask((u8)dustTakeChar(p, "unknown Unicode category"), 0);
  }
  if( mask==0 ) dustReject(p, "unknown Unicode category");
  dustInsert(p, p->n, DUST_OP_CATEGORY, mask, 0, letter=='P');
  return 1;
}

/* When case is ignored, the matcher also looks for the folded character, so those are added. */
static void dustEmitRange(DustRegexp *p, int low, int high){
  int c;
  if( low>high ) dustReject(p, "range is out of order");
  dustEmit(p, DUST_OP_RANGE, low, high);
  if( (p->modes & DUST_IGNORE_CASE)==0 ) return;
  for(c=low; c<=high && c<0x20000 && p->zProblem==0; c++){
    int folded = sqlite3Fts5UnicodeFold(c, 0);
    if( folded>=low && folded<=high ) continue;
    if( p->a[p->n-1].y==folded-1 ){
      p->a[p->n-1].y++;
    }else{
      dustEmit(p, DUST_OP_RANGE, folded, folded);
    }
  }
}

static int dustAcceptPosixClass(DustRegexp *p){
  static const char *const azClass[][2] = {
    {"[:alnum:]", "09AZaz"}, {"[:alpha:]", "AZaz"}, {"[:blank:]", "\t\t  "},
    {"[:cntrl:]", "\1\37\177\177"}, {"[:digit:]", "09"}, {"[:graph:]", "!~"}, {"[:lower:]", "az"},
    {"[:print:]", " ~"}, {"[:punct:]", "!/:@[`{~"}, {"[:space:]", "\t\r  "}, {"[:upper:]", "AZ"},
    {"[:word:]", "09AZ__az"}, {"[:xdigit:]", "09AFaf"},
  };
  const char *z;
  int i;
  for(i=0; i<ArraySize(azClass); i++){
    if( !dustAccept(p, azClass[i][0]) ) continue;
    for(z=azClass[i][1]; *z; z+=2) dustEmitRange(p, z[0], z[1]);
    return 1;
  }
  return 0;
}

static int dustTakeSetChar(DustRegexp *p){
  return dustAccept(p, "\\") ? dustTakeEscaped(p) : dustTakeChar(p, "missing ]");
}

static void dustCompileSet(DustRegexp *p){
  int iFirst = p->n, isNegated = dustAccept(p, "^");
  do{
    int low, isRange;
    if( dustAcceptClass(p) || dustAcceptPosixClass(p) ) continue;
    low = dustTakeSetChar(p);
    isRange = p->zEnd-p->z>1 && p->z[1]!=']' && dustAccept(p, "-");
    dustEmitRange(p, low, isRange ? dustTakeSetChar(p) : low);
  }while( p->zProblem==0 && !dustAccept(p, "]") );
  dustInsert(p, iFirst, DUST_OP_SET, p->n-iFirst, 0, isNegated);
}

/* Consumes the letters of (?i-s) or (?i-s:...). */
static void dustTakeModes(DustRegexp *p){
  static const char zLetters[] = "ism";
  int isOff = 0;
  for(; p->z<p->zEnd && *p->z!=':' && *p->z!=')'; p->z++){
    const char *zLetter = memchr(zLetters, *p->z, 3);
    if( zLetter ){
      int mode = 1<<(zLetter-zLetters);
      p->modes = isOff ? p->modes & ~mode : p->modes | mode;
    }else if( *p->z=='-' && !isOff ){
      isOff = 1;
    }else{
      dustReject(p, "unknown mode after (?");
      return;
    }
  }
}

static void dustCompileAlternatives(DustRegexp *p);

static void dustCompileGroup(DustRegexp *p){
  int modesOutside = p->modes, iGroup = 0;
  if( dustAccept(p, "?=") || dustAccept(p, "?!") || dustAccept(p, "?<=") || dustAccept(p, "?<!") ){
    dustReject(p, "lookahead and lookbehind are not supported");
  }else if( dustAccept(p, "?<") || dustAccept(p, "?P<") ){
    while( p->z<p->zEnd && sqlite3IsIdChar(*p->z) ) p->z++;
    if( !dustAccept(p, ">") ) dustReject(p, "missing > after the name of a group");
    iGroup = p->nGroup++;
  }else if( dustAccept(p, "?") ){
    dustTakeModes(p);
    /* These modes last until the end of the enclosing group. */
    if( dustAccept(p, ")") ) return;
    dustAccept(p, ":");
  }else{
    iGroup = p->nGroup++;
  }
  if( ++p->nNested>DUST_NESTING_MAX ) dustReject(p, "groups are nested too deeply");
  if( iGroup ) dustEmit(p, DUST_OP_SAVE, 2*iGroup, 0);
  dustCompileAlternatives(p);
  if( iGroup ) dustEmit(p, DUST_OP_SAVE, 2*iGroup+1, 0);
  if( !dustAccept(p, ")") ) dustReject(p, "missing )");
  p->nNested--;
  p->modes = modesOutside;
}

static void dustCompileAtom(DustRegexp *p){
  int c, iFirst = p->n;
  if( dustAcceptClass(p) ){
    dustInsert(p, iFirst, DUST_OP_SET, 1, 0, 0);
    return;
  }
  switch( c = dustTakeChar(p, 0) ){
    case '(': dustCompileGroup(p); return;
    case '[': dustCompileSet(p); return;
    case '.': dustEmit(p, DUST_OP_ANY, p->modes & DUST_DOT_ALL ? -1 : '\n', 0); return;
    case '^': case '$': dustEmit(p, DUST_OP_ASSERT, c, 0); return;
    case '*': case '+': case '?': dustReject(p, "nothing to repeat"); return;
    case '\\':
      if( p->z<p->zEnd && memchr("AzbB", *p->z, 4) ){
        dustEmit(p, DUST_OP_ASSERT, *p->z++, 0);
        return;
      }
      c = dustTakeEscaped(p);
  }
  if( p->modes & DUST_IGNORE_CASE ){
    dustEmit(p, DUST_OP_CHAR, sqlite3Fts5UnicodeFold(c, 0), 1);
  }else{
    dustEmit(p, DUST_OP_CHAR, c, 0);
  }
}

/* Returns -1 if no digit comes next. */
static int dustTakeCount(DustRegexp *p){
  int n = -1;
  for(; p->z<p->zEnd && sqlite3Isdigit(*p->z); p->z++){
    n = MIN(10*MAX(n, 0) + *p->z-'0', DUST_REPEAT_MAX+1);
  }
  return n;
}

/* Consumes a quantifier, if one comes next. *pMax is -1 for no limit. */
static int dustAcceptQuantifier(DustRegexp *p, int *pMin, int *pMax){
  const u8 *zStart = p->z;
  if( p->z<p->zEnd && memchr("*+?", *p->z, 3) ){
    *pMin = *p->z=='+';
    *pMax = *p->z++=='?' ? 1 : -1;
    return 1;
  }
  if( !dustAccept(p, "{") ) return 0;
  *pMax = *pMin = dustTakeCount(p);
  if( dustAccept(p, ",") ) *pMax = dustTakeCount(p);
  if( (*pMin<0 && *pMax<0) || !dustAccept(p, "}") ){
    /* An ordinary brace. */
    p->z = zStart;
    return 0;
  }
  *pMin = MAX(*pMin, 0);
  if( MAX(*pMin, *pMax)>DUST_REPEAT_MAX ) dustReject(p, "repeat count is over 1000");
  if( *pMax>=0 && *pMax<*pMin ) dustReject(p, "repeat counts are out of order");
  return 1;
}

static void dustInsertChoice(DustRegexp *p, int i, int toRepeat, int toLeave, int isLazy){
  dustInsert(p, i, DUST_OP_SPLIT, isLazy ? toLeave : toRepeat, isLazy ? toRepeat : toLeave, 0);
}

/* Repeats the instructions from iFirst to the end. */
static void dustRepeat(DustRegexp *p, int iFirst, int min, int max, int isLazy){
  int i, n = p->n-iFirst, nCopy = max<0 ? MAX(min, 1) : max, iSource = iFirst;
  if( nCopy==0 ) p->n = iFirst;
  for(i=0; i<nCopy; i++){
    int iCopy = i==0 ? iFirst : p->n;
    if( i>0 && n>0 ){
      if( !dustReserve(p, n) ) return;
      memcpy(p->a+p->n, p->a+iSource, n*sizeof(*p->a));
      p->n += n;
    }
    if( i<min ) continue;
    dustInsertChoice(p, iCopy, 1, (nCopy-i)*(n+1) + (max<0), isLazy);
    iSource += i==0;
  }
  if( max<0 ) dustInsertChoice(p, p->n, -n, 1, isLazy);
}

static void dustCompileSequence(DustRegexp *p){
  while( p->zProblem==0 && p->z<p->zEnd && *p->z!='|' && *p->z!=')' ){
    int min, max, iFirst = p->n;
    dustCompileAtom(p);
    if( dustAcceptQuantifier(p, &min, &max) ) dustRepeat(p, iFirst, min, max, dustAccept(p, "?"));
  }
}

static void dustCompileAlternatives(DustRegexp *p){
  int iFirst = p->n, iLastJump = -1;
  dustCompileSequence(p);
  while( p->zProblem==0 && dustAccept(p, "|") ){
    dustInsert(p, iFirst, DUST_OP_SPLIT, 1, p->n-iFirst+2, 0);
    /* Until the end is known, each jump holds the place of the previous one. */
    dustEmit(p, DUST_OP_JUMP, iLastJump, 0);
    iLastJump = p->n-1;
    iFirst = p->n;
    dustCompileSequence(p);
  }
  while( p->zProblem==0 && iLastJump>=0 ){
    int i = iLastJump;
    iLastJump = p->a[i].x;
    p->a[i].x = p->n-i;
  }
}

static void dustFreeRegexp(void *p){
  if( p ) sqlite3_free(((DustRegexp*)p)->a);
  sqlite3_free(p);
}

/* Free *pp with dustFreeRegexp(), even after an error. */
static int dustCompileRegexp(const u8 *z, int n, int modes, DustRegexp **pp, char **pzErr){
  DustRegexp *p = *pp = sqlite3MallocZero(sizeof(*p));
  int i;
  if( p==0 ) return SQLITE_NOMEM;
  p->z = z;
  p->zEnd = z+n;
  p->modes = modes;
  p->nGroup = 1;
  dustCompileAlternatives(p);
  if( p->z<p->zEnd ) dustReject(p, "unmatched )");
  dustEmit(p, DUST_OP_MATCH, 0, 0);
  if( p->isOutOfMemory ) return SQLITE_NOMEM;
  if( p->zProblem ){
    return dustFail(pzErr, "invalid regular expression: %s (offset %d)", p->zProblem, (int)(p->z-z));
  }
  for(i=0; i<p->n; i++){
    if( p->a[i].op==DUST_OP_SPLIT ) p->a[i].iSplit = p->nSplit++;
  }
  return SQLITE_OK;
}
