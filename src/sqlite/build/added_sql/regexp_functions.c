/*
** The REGEXP operator, with the results of SQLite's shell, and regexp_like(), regexp_substr() and
** regexp_replace(), with those of sqlean.
*/

enum { DUST_REGEXP, DUST_REGEXP_LIKE, DUST_REGEXP_SUBSTR, DUST_REGEXP_REPLACE };

/* Appends the group that z names as 1 or {1}. Returns the end of that name, or null. */
static const u8 *dustAppendGroup(StrAccum *pOut, const DustMatcher *p, const u8 *z){
  int iGroup = 0, hasBraces = *z=='{';
  const int *aBoundary;
  z += hasBraces;
  if( !sqlite3Isdigit(*z) ) return 0;
  for(; sqlite3Isdigit(*z); z++){
    if( (iGroup = 10*iGroup + *z-'0')>=p->pRegexp->nGroup ) return 0;
  }
  if( hasBraces && *z++!='}' ) return 0;
  aBoundary = p->aBoundary + 2*iGroup;
  if( aBoundary[1]>=0 ){
    sqlite3_str_append(pOut, (const char*)p->z+aBoundary[0], aBoundary[1]-aBoundary[0]);
  }
  return z;
}

static int dustAppendReplacement(StrAccum *pOut, const DustMatcher *p, const u8 *z, char **pzErr){
  while( *z ){
    int c = *z++;
    if( c=='$' && *z=='$' ){
      z++;
    }else if( c=='$' || (c=='\\' && sqlite3Isdigit(*z)) ){
      if( (z = dustAppendGroup(pOut, p, z)) ) continue;
      return dustFail(pzErr, "invalid replacement: $ must be followed by the number of a group, "
          "or by another $");
    }else if( c=='\\' ){
      c = *z=='n' ? '\n' : *z=='r' ? '\r' : *z=='t' ? '\t' : sqlite3Isalpha(*z) ? 0 : *z;
      if( c==0 ) return dustFail(pzErr, "invalid replacement: unknown \\ escape");
      z++;
    }
    sqlite3_str_appendchar(pOut, 1, c);
  }
  return SQLITE_OK;
}

static int dustReplaceAll(sqlite3_context *pCtx, DustMatcher *p, sqlite3_value **argv, char **pzErr){
  const u8 *zReplacement = sqlite3_value_text(argv[2]);
  StrAccum out;
  int rc = SQLITE_OK, nCopied = 0;
  p->needsGroups = 1;
  if( zReplacement==0 || !dustFindNext(p) ){
    sqlite3_result_value(pCtx, argv[0]);
    return SQLITE_OK;
  }
  sqlite3StrAccumInit(&out, 0, 0, 0, p->db->aLimit[SQLITE_LIMIT_LENGTH]);
  do{
    sqlite3_str_append(&out, (const char*)p->z+nCopied, p->aBoundary[0]-nCopied);
    nCopied = p->aBoundary[1];
    rc = dustAppendReplacement(&out, p, zReplacement, pzErr);
  }while( rc==SQLITE_OK && out.accError==0 && dustFindNext(p) );
  sqlite3_str_append(&out, (const char*)p->z+nCopied, p->n-nCopied);
  sqlite3_result_str(pCtx, &out, SQLITE_XFER);
  return rc;
}

static int dustRunRegexp(
  sqlite3_context *pCtx, int kind, const DustRegexp *pRegexp, sqlite3_value **argv, char **pzErr
){
  DustMatcher m;
  int rc = SQLITE_OK;
  dustBeginMatching(&m, pRegexp, argv[kind==DUST_REGEXP]);
  m.db = sqlite3_context_db_handle(pCtx);
  if( kind==DUST_REGEXP_REPLACE ){
    rc = dustReplaceAll(pCtx, &m, argv, pzErr);
  }else if( kind!=DUST_REGEXP_SUBSTR ){
    sqlite3_result_int(pCtx, dustFindNext(&m));
  }else if( dustFindNext(&m) ){
    sqlite3_result_text(pCtx, (const char*)m.z+m.aBoundary[0], m.aBoundary[1]-m.aBoundary[0],
        SQLITE_TRANSIENT);
  }
  dustEndMatching(&m);
  if( m.rc==SQLITE_TOOBIG ) return dustFail(pzErr, "text is too long for this regular expression");
  return rc ? rc : m.rc;
}

static void dustRegexpFunc(sqlite3_context *pCtx, int argc, sqlite3_value **argv){
  int kind = SQLITE_PTR_TO_INT(sqlite3_user_data(pCtx)), iPattern = kind!=DUST_REGEXP;
  DustRegexp *pKept = sqlite3_get_auxdata(pCtx, iPattern), *pNew = 0;
  char *zErr = 0;
  int rc = SQLITE_OK;
  if( sqlite3_value_type(argv[1-iPattern])==SQLITE_NULL ){
    if( kind==DUST_REGEXP_LIKE ) sqlite3_result_int(pCtx, 0);
    return;
  }
  if( sqlite3_value_type(argv[iPattern])==SQLITE_NULL ){
    if( kind!=DUST_REGEXP ) sqlite3_result_error(pCtx, "missing regexp pattern", -1);
    return;
  }
  if( pKept==0 ){
    const u8 *z = sqlite3_value_text(argv[iPattern]);
    int n = sqlite3_value_bytes(argv[iPattern]);
    int modes = kind==DUST_REGEXP ? DUST_DOT_ALL : DUST_PERL;
    rc = z ? dustCompileRegexp(z, n, modes, &pNew, &zErr) : SQLITE_NOMEM;
  }
  if( rc==SQLITE_OK ) rc = dustRunRegexp(pCtx, kind, pKept ? pKept : pNew, argv, &zErr);
  if( rc==SQLITE_OK && pNew ){
    sqlite3_set_auxdata(pCtx, iPattern, pNew, dustFreeRegexp);
  }else{
    dustFreeRegexp(pNew);
  }
  dustReport(pCtx, rc, zErr);
}
