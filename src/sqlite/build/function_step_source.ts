/**
 * Patches of SQLite that have its functions and full-text search count what they do as steps, and look whether they shall
 * go on (rules A4, A4b): a call is one step otherwise, however long it takes.
 */
import type { Patch } from "./patch.ts";

/** See the file's header. `dustIsEnded` is in step_source.ts. */
export const FUNCTION_STEP_PATCHES: readonly Patch[] = [
  {
    name: "search-steps-of-fts3",
    before: `  int iVal;
  *pp += fts3GetVarint32(*pp, &iVal);
  *piPos += (iVal-2);
`,
    after: `  int iVal;
  if( DUST_IS_ENDED ){
    *pp = (char*)"\\0";
    return;
  }
  *pp += fts3GetVarint32(*pp, &iVal);
  *piPos += (iVal-2);
`,
  },
  {
    // Rows that one word has and another has not, as in "a NOT b", and boxes that are elsewhere: all of them can be between
    // two rows of an answer.
    name: "search-steps-of-rows",
    before: `  int bUseFrom = bFrom;
`,
    after: `  int bUseFrom = bFrom;
  if( DUST_IS_ENDED && p->rc==SQLITE_OK ) p->rc = SQLITE_INTERRUPT;
`,
  },
  {
    name: "search-steps-of-boxes",
    before: `      sqlite3_rtree_dbl rScore = (sqlite3_rtree_dbl)-1;
`,
    after: `      sqlite3_rtree_dbl rScore = (sqlite3_rtree_dbl)-1;
      if( DUST_IS_ENDED ) return SQLITE_INTERRUPT;
`,
  },
  {
    // Each word with that beginning, before there is a first row; and each that is merged, or shown by fts4aux.
    name: "search-steps-of-words",
    before: `  }while( rc==SQLITE_OK );

  return rc;
}


SQLITE_PRIVATE void sqlite3Fts3SegReaderFinish(
`,
    after: `  }while( rc==SQLITE_OK );

  if( rc==SQLITE_ROW && dustIsEnded(16 + pCsr->nDoclist/16) ) rc = SQLITE_INTERRUPT;
  return rc;
}


SQLITE_PRIVATE void sqlite3Fts3SegReaderFinish(
`,
  },
  {
    name: "search-steps-of-fts3-rows",
    before: `  if( *pRc==SQLITE_OK && pExpr->bEof==0 ){
    int bDescDoclist = pCsr->bDesc;         /* Used by DOCID_CMP() macro */
`,
    after: `  if( DUST_IS_ENDED && *pRc==SQLITE_OK ) *pRc = SQLITE_INTERRUPT;
  if( *pRc==SQLITE_OK && pExpr->bEof==0 ){
    int bDescDoclist = pCsr->bDesc;         /* Used by DOCID_CMP() macro */
`,
  },
  {
    // Rows that have all words of a phrase, though not beside each other.
    name: "search-steps-of-fts3-phrases",
    before: `    while( bEof==0 ){
      int bMaxSet = 0;
`,
    after: `    while( bEof==0 ){
      int bMaxSet = 0;
      if( dustIsEnded(16) ) return SQLITE_INTERRUPT;
`,
  },
  {
    name: "search-steps-of-fts3-words-in-phrases",
    before: `          rc = incrPhraseTokenNext(pTab, p, i, &a[i], &bEof);
          if( DOCID_CMP(a[i].iDocid, iMax)>0 ){
`,
    after: `          (void)DUST_IS_ENDED;
          rc = incrPhraseTokenNext(pTab, p, i, &a[i], &bEof);
          if( DOCID_CMP(a[i].iDocid, iMax)>0 ){
`,
  },
  {
    // The same of FTS5, where no index of its own has these beginnings.
    name: "search-steps-of-fts5-beginnings",
    before: `    p1->xSetOutputs(p1, pSeg);
    if( p->rc ) break;

    if( bNewTerm ){
`,
    after: `    p1->xSetOutputs(p1, pSeg);
    if( dustIsEnded(4) && p->rc==SQLITE_OK ) p->rc = SQLITE_INTERRUPT;
    if( p->rc ) break;

    if( bNewTerm ){
`,
  },
  {
    // Each word of a query copies the list of those before it: with 60,000 that took 40 seconds, with more a node did not
    // come back from it.
    name: "search-steps-of-fts5-queries",
    before: `        if( pRight->eType==eType ) nChild += pRight->nChild-1;
      }
`,
    after: `        if( pRight->eType==eType ) nChild += pRight->nChild-1;
        if( dustIsEnded(nChild>>2) ) pParse->rc = SQLITE_INTERRUPT;
      }
`,
  },
  {
    // A column that a query names is looked for among all, in FTS4 also before each word that names none.
    name: "search-steps-of-fts5-columns",
    before: `  char *z;                        /* Dequoted copy of token p */

`,
    after: `  char *z;                        /* Dequoted copy of token p */

  if( dustIsEnded(1 + pParse->pConfig->nCol/16) ) pParse->rc = SQLITE_INTERRUPT;
`,
  },
  {
    name: "search-steps-of-fts3-columns",
    before: `    int nStr = (int)strlen(zStr);
    if( nInput>nStr && zInput[nStr]==':'
`,
    after: `    int nStr = (int)strlen(zStr);
    if( ((ii & 15)==0 || nStr>=512) && dustIsEnded(1 + nStr/512) ) return SQLITE_INTERRUPT;
    if( nInput>nStr && zInput[nStr]==':'
`,
  },
  {
    // All rows that have the word are looked at for one of these.
    name: "search-steps-of-fts5vocab",
    before: `        pPos = pCsr->pIter->pData;
        nPos = pCsr->pIter->nData;

        switch( pTab->eType ){
`,
    after: `        pPos = pCsr->pIter->pData;
        nPos = pCsr->pIter->nData;
        if( dustIsEnded(1 + nPos/16) ) return SQLITE_INTERRUPT;

        switch( pTab->eType ){
`,
  },
  {
    // Each word that is put into an index. "rebuild" has all that there are put in again.
    name: "index-steps-of-fts5",
    before: `  assert( (iCol<0)==p->bDelete );

  /* Add the entry to the main terms index. */
`,
    after: `  assert( (iCol<0)==p->bDelete );
  if( DUST_IS_ENDED ) return SQLITE_INTERRUPT;

  /* Add the entry to the main terms index. */
`,
  },
  {
    name: "index-steps-of-fts3",
    before: `  int rc = SQLITE_OK;

  pList = (PendingList *)fts3HashFind(pHash, zToken, nToken);
`,
    after: `  int rc = SQLITE_OK;
  if( DUST_IS_ENDED ) return SQLITE_INTERRUPT;

  pList = (PendingList *)fts3HashFind(pHash, zToken, nToken);
`,
  },
  {
    // Letters that are to be parts of words, or between them, each had all of the others moved: 200,000 in a CREATE took half
    // a minute, and as long wherever the index was first used later.
    name: "letters-of-fts3",
    before: `static int unicodeAddExceptions(
`,
    after: `static int dustCompare(const void *pLeft, const void *pRight){
  int iLeft = *(const int*)pLeft, iRight = *(const int*)pRight;
  return iLeft<iRight ? -1 : iLeft>iRight;
}
static int unicodeAddExceptions(
`,
  },
  {
    name: "letters-of-fts3-added",
    before: `        int i, j;
        for(i=0; i<nNew && aNew[i]<(int)iCode; i++);
        for(j=nNew; j>i; j--) aNew[j] = aNew[j-1];
        aNew[i] = (int)iCode;
        nNew++;
      }
    }
`,
    after: `        aNew[nNew++] = (int)iCode;
      }
    }
    qsort(aNew, nNew, sizeof(int), dustCompare);
`,
  },
  {
    name: "letters-of-fts5-added",
    before: `            int i;
            for(i=0; i<nNew; i++){
              if( (u32)aNew[i]>iCode ) break;
            }
            memmove(&aNew[i+1], &aNew[i], (nNew-i)*sizeof(int));
            aNew[i] = iCode;
            nNew++;
          }
        }
      }
`,
    after: `            aNew[nNew++] = (int)iCode;
          }
        }
      }
      qsort(aNew, nNew, sizeof(int), dustCompare);
`,
  },
  {
    name: "search-steps-of-matchinfo",
    before: `      if( fts3LcsIteratorAdvance(pAdv) ) nLive--;
`,
    after: `      if( dustIsEnded((pInfo->nPhrase>>4)+1) ) break;
      if( fts3LcsIteratorAdvance(pAdv) ) nLive--;
`,
  },
  {
    // Once for each letter of what matchinfo() is asked for.
    name: "search-steps-of-hits",
    before: `    if( !c ) nEntry++;
  }

  *ppCollist = pEnd;
`,
    after: `    if( !c ) nEntry++;
  }
  if( pEnd - *ppCollist>=64 ) (void)dustIsEnded((u32)((pEnd - *ppCollist)>>6));

  *ppCollist = pEnd;
`,
  },
  {
    name: "search-steps-of-fts5",
    before: `  assert( a!=0 || i==0 );
  if( i>=n ){
`,
    after: `  assert( a!=0 || i==0 );
  if( i>=n || DUST_IS_ENDED ){
`,
  },
  {
    name: "search-steps-of-phrases",
    before: `        int *aInst;
        int iBest = -1;
`,
    after: `        int *aInst;
        int iBest = -1;
        if( nIter>64 && dustIsEnded(nIter>>4) ) break;
`,
  },
  {
    name: "search-steps-of-instances",
    before: `      *piPhrase = pCsr->aInst[iIdx*3];
`,
    after: `      if( DUST_IS_ENDED ) return SQLITE_INTERRUPT;
      *piPhrase = pCsr->aInst[iIdx*3];
`,
  },
  {
    // The text so far was copied for each piece.
    name: "highlight-size",
    before: `  char *zOut;                     /* Output value */
};
`,
    after: `  char *zOut;                     /* Output value */
  i64 nDustOut;                   /* Bytes in zOut, and room for them */
  i64 nDustAlloc;
};
`,
  },
  {
    name: "highlight-append",
    before: `    p->zOut = sqlite3_mprintf("%z%.*s", p->zOut, n, z);
    if( p->zOut==0 ) *pRc = SQLITE_NOMEM;
`,
    after: `    const char *zEnd = memchr(z, 0, n);
    if( zEnd ) n = (int)(zEnd - z);
    if( p->nDustOut+n>=p->nDustAlloc ){
      i64 nAlloc = 2*(p->nDustOut+n)+64;
      char *zNew = sqlite3_realloc64(p->zOut, nAlloc);
      if( zNew==0 ){
        *pRc = SQLITE_NOMEM;
        return;
      }
      p->zOut = zNew;
      p->nDustAlloc = nAlloc;
    }
    memcpy(&p->zOut[p->nDustOut], z, n);
    p->nDustOut += n;
    p->zOut[p->nDustOut] = 0;
`,
  },
  {
    // Long parts of texts that are compared at each place, and long lists of letters.
    name: "instr-steps",
    before: `       && (zHaystack[0]!=firstChar || memcmp(zHaystack, zNeedle, nNeedle)!=0)
`,
    after: `       && (zHaystack[0]!=firstChar || (nNeedle>=128 && dustIsEnded(nNeedle>>7))
           || memcmp(zHaystack, zNeedle, nNeedle)!=0)
`,
  },
  {
    name: "replace-steps",
    before: `    if( zStr[i]!=zPattern[0] || memcmp(&zStr[i], zPattern, nPattern) ){
`,
    after: `    if( zStr[i]!=zPattern[0] || (nPattern>=128 && dustIsEnded(nPattern>>7))
     || memcmp(&zStr[i], zPattern, nPattern)
    ){
`,
  },
  {
    name: "trim-steps-left",
    before: `        if( i>=nChar ) break;
        zIn += len;
`,
    after: `        if( i>=nChar || (i>=32 && dustIsEnded(i>>3)) ) break;
        zIn += len;
`,
  },
  {
    name: "trim-steps-right",
    before: `        if( i>=nChar ) break;
        nIn -= len;
`,
    after: `        if( i>=nChar || (i>=32 && dustIsEnded(i>>3)) ) break;
        nIn -= len;
`,
  },
  {
    // Each path goes through the whole document, in the worst case.
    name: "json-steps-of-extract",
    before: `    /* With a single PATH argument */
    const char *zPath = (const char*)sqlite3_value_text(argv[i]);
    int nPath;
    u32 j;
`,
    after: `    const char *zPath = (const char*)sqlite3_value_text(argv[i]);
    int nPath;
    u32 j;
    if( dustIsEnded((p->nBlob>>4)+1) ) goto json_extract_error;
`,
  },
  {
    name: "json-steps-of-remove",
    before: `    if( zPath==0 ){
      goto json_remove_done;
    }
`,
    after: `    if( zPath==0 || dustIsEnded((p->nBlob>>4)+1) ){
      goto json_remove_done;
    }
`,
  },
  {
    name: "json-steps-of-set",
    before: `    if( zPath[0]!='$' ) goto jsonInsertIntoBlob_patherror;
`,
    after: `    if( dustIsEnded((p->nBlob>>4)+1) ){
      jsonParseFree(p);
      return;
    }
    if( zPath[0]!='$' ) goto jsonInsertIntoBlob_patherror;
`,
  },
  {
    // All sides of a polygon that are above each other, at each of its corners.
    name: "geopoly-steps",
    before: `        double y = pSeg->C*rX + pSeg->B;
`,
    after: `        double y = pSeg->C*rX + pSeg->B;
        if( DUST_IS_ENDED ) goto geopolyOverlapDone;
`,
  },
  {
    name: "geopoly-steps-of-removals",
    before: `          if( pSeg->pNext==pThisEvent->pSeg ){
`,
    after: `          if( DUST_IS_ENDED ) goto geopolyOverlapDone;
          if( pSeg->pNext==pThisEvent->pSeg ){
`,
  },
  {
    // No interrupt is looked at within a function (rule A4b): a LIKE with a pattern of 10 KB took minutes for a text that
    // nearly fits everywhere, a json_patch() of 100,000 keys an hour. These count what they do, look now and then whether they
    // shall go on, and fail past a bound. SQLite compares patterns for itself, too; that is never refused.
    name: "pattern-steps",
    before: `static int patternCompare(
`,
    after: `static __thread i64 dustSteps = LARGEST_INT64; /* Until the next look */
static __thread i64 dustStepsLeft;             /* Until the bound, when it was last looked */
static __thread int dustStepsEnded;            /* 1: past the bound, -1: interrupted */
#define DUST_STEPS_MAX (1<<28)
#define DUST_STEPS_LOOK (1<<14)
static void dustStepsBegin(void){
  dustSteps = DUST_STEPS_LOOK;
  dustStepsLeft = DUST_STEPS_MAX;
  dustStepsEnded = 0;
}
static SQLITE_NOINLINE int dustStepsLook(void){
  i64 n = DUST_STEPS_LOOK - dustSteps;
  if( dustStepsEnded ) return 1;
  dustStepsLeft -= n;
  if( dustIsEnded((u32)(n>>4)) ) dustStepsEnded = -1;
  else if( dustStepsLeft<0 ) dustStepsEnded = 1;
  dustSteps = dustStepsEnded ? -1 : DUST_STEPS_LOOK;
  return dustStepsEnded!=0;
}
static int dustStepsEnd(void){
  (void)dustStepsLook();
  dustSteps = LARGEST_INT64;
  return dustStepsEnded;
}
/* A part of a pattern does not fit here; it is tried at the next place, unless that was done too often. */
#define DUST_NOMATCH \\
  ((dustSteps -= zPattern-zDust)<0 && dustStepsLook() ? SQLITE_NOWILDCARDMATCH : SQLITE_NOMATCH)
static int patternCompare(
`,
  },
  {
    name: "pattern-steps-start",
    before: `  const u8 *zEscaped = 0;          /* One past the last escaped input char */
`,
    after: `  const u8 *zEscaped = 0;          /* One past the last escaped input char */
  const u8 *zDust = zPattern;
`,
  },
  {
    name: "pattern-steps-of-letters",
    before: `    if( c==matchOne && zPattern!=zEscaped && c2!=0 ) continue;
    return SQLITE_NOMATCH;
  }
  return *zString==0 ? SQLITE_MATCH : SQLITE_NOMATCH;`,
    after: `    if( c==matchOne && zPattern!=zEscaped && c2!=0 ) continue;
    return DUST_NOMATCH;
  }
  return *zString==0 ? SQLITE_MATCH : DUST_NOMATCH;`,
  },
  {
    name: "pattern-steps-of-escapes",
    before: `        c = sqlite3Utf8Read(&zPattern);
        if( c==0 ) return SQLITE_NOMATCH;
        zEscaped = zPattern;`,
    after: `        c = sqlite3Utf8Read(&zPattern);
        if( c==0 ) return DUST_NOMATCH;
        zEscaped = zPattern;`,
  },
  {
    name: "pattern-steps-of-sets",
    before: `        if( c2==0 || (seen ^ invert)==0 ){
          return SQLITE_NOMATCH;`,
    after: `        if( c2==0 || (seen ^ invert)==0 ){
          return DUST_NOMATCH;`,
  },
  {
    name: "pattern-steps-bound",
    before: `    sqlite3_result_int(context,
                      patternCompare(zB, zA, pInfo, escape)==SQLITE_MATCH);`,
    after: `    dustStepsBegin();
    sqlite3_result_int(context,
                      patternCompare(zB, zA, pInfo, escape)==SQLITE_MATCH);
    if( dustStepsEnd()>0 ){
      sqlite3_result_error(context, "LIKE or GLOB pattern too complex", -1);
    }`,
  },
  {
    // As window functions they take the first part of a long text away, and move all that is left, for each row that
    // leaves the window: with 100,000 rows in a group that took minutes.
    name: "group-concat-steps",
    before: `    pGCC->nAccum -= 1;
`,
    after: `    pGCC->nAccum -= 1;
    sqlite3_context_db_handle(context)->nDustStep += (pGCC->str.nChar>>7) + (pGCC->nAccum>>5);
`,
  },
  {
    name: "json-group-steps",
    before: `  if( NEVER(!pStr) ) return;
  z = pStr->zBuf;
`,
    after: `  if( NEVER(!pStr) ) return;
  z = pStr->zBuf;
  sqlite3_context_db_handle(ctx)->nDustStep += pStr->nUsed>>7;
`,
  },
  {
    // What shows a pragma as a table compiles it for each row of the table before, with all columns of a third.
    name: "pragma-steps",
    before: `  return pragmaVtabNext(pVtabCursor);
`,
    after: `  pTab->db->nDustStep += ((Vdbe*)pCsr->pPragma)->nOp;
  return pragmaVtabNext(pVtabCursor);
`,
  },
  {
    name: "unhex-bound",
    before: `  if( !zHex || !zPass ) return;
`,
    after: `  if( !zHex || !zPass ) return;
  if( (i64)nHex*nPass>(1<<30) ){
    sqlite3_result_error(pCtx, "unhex: arguments are too long", -1);
    return;
  }
`,
  },
  {
    // Each letter that is no digit is looked for among all that may be left out.
    name: "unhex-steps",
    before: `        if( !strContainsChar(zPass, nPass, ch) ) goto unhex_null;
`,
    after: `        if( nPass>=32 && dustIsEnded(nPass>>3) ) goto unhex_null;
        if( !strContainsChar(zPass, nPass, ch) ) goto unhex_null;
`,
  },
  {
    // Each key of the patch is looked for among all of the target's, and what is behind it moves.
    name: "json-patch-steps-count",
    before: `    while( iTCursor<iTEnd ){
`,
    after: `    dustSteps -= (pTarget->nBlob - iTEnd)>>8;
    while( iTCursor<iTEnd ){
      if( (dustSteps -= 4)<0 && dustStepsLook() ) return JSON_MERGE_TOODEEP;
`,
  },
  {
    name: "json-patch-steps-bound",
    before: `    rc = jsonMergePatch(pTarget, 0, pPatch, 0, 0);
`,
    after: `    dustStepsBegin();
    rc = jsonMergePatch(pTarget, 0, pPatch, 0, 0);
    int isDust = dustStepsEnd();
    if( isDust>0 ) sqlite3_result_error(ctx, "JSON patch too complex", -1);
    else if( isDust==0 )
`,
  },
];
