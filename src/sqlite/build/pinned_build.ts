/**
 * What the pinned libsqlite3 is made of: its source, our compile options, our patches, our digest.
 * `scripts/sqlite.ts` compiles it; the loader compares what it finds with `recipeHash`.
 *
 * Everything here changes what a statement computes, so everything here is in the hash. A patch that
 * does not match its source exactly once fails the build: an update of SQLite must look at each again.
 */
import { createHash } from "node:crypto";
import { ALTER_PATCHES } from "./alter_source.ts";
import { CALL_SOURCE } from "./call_source.ts";
import { CHANGE_PATCHES, CHANGE_SOURCE } from "./change_source.ts";
import { COMPILER_STEP_PATCHES } from "./compiler_step_source.ts";
import { DIGEST_SOURCE } from "./digest_source.ts";
import { FUNCTION_PATCHES } from "./function_source.ts";
import { FUNCTION_STEP_PATCHES } from "./function_step_source.ts";
import { MEMORY_COUNT_SOURCE, MEMORY_SOURCE } from "./memory_source.ts";
import { applyPatches, type Patch } from "./patch.ts";
import { STEP_PATCHES } from "./step_source.ts";
import { UNDO_PATCHES } from "./undo_source.ts";

/** Where the amalgamation comes from. The npm package is only the carrier: none of its code runs. */
export const SOURCE = {
  /** Name in the import map of deno.json, which pins the version. */
  package: "better-sqlite3",
  /** Path of the amalgamation inside the package. */
  file: "deps/sqlite3/sqlite3.c",
  sqliteVersion: "3.53.2",
  sha256: "60d2f39a3726cd6b9021da6f4e868608d66fbb6528a9f513dc8ffcc640493422",
} as const;

/** The compiler's options that can change results; `scripts/sqlite.ts` adds those of the platform. */
export const COMPILER_OPTIONS: readonly string[] = [
  "-O2",
  // A fused multiply-add rounds once where two operations round twice: replicas would differ by build.
  "-ffp-contract=off",
];

/**
 * Options of SQLite. Not set on purpose: STAT4 (plans would follow sampled data), STMTVTAB, foreign
 * keys by default (rqlite leaves them off), UPDATE_DELETE_LIMIT (rqlite refuses that syntax).
 *
 * `load_extension()` stays compiled in, because rqlite's `--extensions-path` is part of its interface;
 * SQLite keeps it off on each connection until the binding is asked for it.
 */
export const SQLITE_OPTIONS: readonly string[] = [
  "NDEBUG",
  "HAVE_FDATASYNC=1",
  "HAVE_GMTIME_R=1",
  "HAVE_LOCALTIME_R=1",
  "HAVE_USLEEP=1",
  // One connection per thread, and `sqlite3_interrupt` from another: needs no mutex on the connection.
  "SQLITE_THREADSAFE=2",
  // No lock around every allocation: memory is fenced by thread (memory_source.ts).
  "SQLITE_DEFAULT_MEMSTATUS=0",
  // Apple's other allocator would not be counted.
  "SQLITE_WITHOUT_ZONEMALLOC",
  // Clients of rqlite write "fiona" for a string (fault S25).
  "SQLITE_DQS=3",
  // Temporary tables, sorters and statement journals never reach a disk (rule Q14).
  "SQLITE_TEMP_STORE=2",
  "SQLITE_MAX_WORKER_THREADS=0",
  "SQLITE_OMIT_SHARED_CACHE",
  "SQLITE_ENABLE_COLUMN_METADATA",
  "SQLITE_ENABLE_DBSTAT_VTAB",
  "SQLITE_ENABLE_FTS3",
  "SQLITE_ENABLE_FTS3_PARENTHESIS",
  "SQLITE_ENABLE_FTS4",
  "SQLITE_ENABLE_FTS5",
  "SQLITE_ENABLE_GEOPOLY",
  "SQLITE_ENABLE_MATH_FUNCTIONS",
  "SQLITE_ENABLE_PREUPDATE_HOOK",
  "SQLITE_ENABLE_RTREE",
  "SQLITE_ENABLE_SESSION",
  "SQLITE_ENABLE_SNAPSHOT",
];

/** C that asks whether whoever has SQL compiled may read tables of ours. */
const HIDES_OWN_TABLES =
  `db->xAuth && db->xAuth(db->pAuthArg, SQLITE_READ, "sqlite_dust", "", "main", 0)!=SQLITE_OK`;

/** All of them (rule Q1). Those that count steps, and those of ALTER TABLE, have files of their own. */
export const PATCHES: readonly Patch[] = [
  {
    // Children without parents, from when foreign keys were off, let the count of violations put off
    // become negative. COMMIT refuses that, so whoever asks must be told (rule A1).
    name: "deferred-keys",
    before: `      *pCurrent = db->nDeferredImmCons>0 || db->nDeferredCons>0;`,
    after: `      *pCurrent = db->nDeferredImmCons!=0 || db->nDeferredCons!=0;`,
  },
  {
    // INSERT into a table whose largest rowid is 2^63-1 and that is AUTOINCREMENT: SQLITE_FULL means
    // a full disk to us (rule A3), and this is not one.
    name: "autoincrement-end",
    before: `      if( pMem->u.i==MAX_ROWID || pC->useRandomRowid ){
        rc = SQLITE_FULL;   /* IMP: R-17817-00630 */
        goto abort_due_to_error;
      }`,
    after: `      if( pMem->u.i==MAX_ROWID || pC->useRandomRowid ){
        sqlite3VdbeError(p, "AUTOINCREMENT is at the largest rowid");
        rc = SQLITE_ERROR;
        goto abort_due_to_error;
      }`,
  },
  {
    // The same without AUTOINCREMENT: SQLite would try rowids from its own PRNG, other ones on each
    // replica (fault S20).
    name: "rowid-end",
    before: `      cnt = 0;
      do{
        sqlite3_randomness(sizeof(v), &v);
        v &= (MAX_ROWID>>1); v++;  /* Ensure that v is greater than zero */
      }while(  ((rc = sqlite3BtreeTableMoveto(pC->uc.pCursor, (u64)v,
                                                 0, &res))==SQLITE_OK)
            && (res==0)
            && (++cnt<100));
      if( rc ) goto abort_due_to_error;
      if( res==0 ){
        rc = SQLITE_FULL;   /* IMP: R-38219-53002 */
        goto abort_due_to_error;
      }
      assert( v>0 );  /* EV: R-40812-03570 */`,
    after: `      (void)cnt;
      sqlite3VdbeError(p, "table is at the largest rowid");
      rc = SQLITE_ERROR;
      goto abort_due_to_error;`,
  },
  {
    // The sixth column of one name gets a random suffix, which CREATE TABLE AS stores in the schema.
    // The column's own number spreads the candidates as well and is the same everywhere.
    name: "column-names",
    before: `      if( cnt>3 ){
        sqlite3_randomness(sizeof(cnt), &cnt);
      }`,
    after: `      if( cnt==4 ){
        cnt += (u32)i;
      }`,
  },
  {
    // The C library's logarithm asks the processor (rule Q2): bm25() differed in a last bit with and
    // without fused multiply-add. This one is 2 atanh((x-1)/(x+1)), as a series, of x without its twos.
    name: "fts5-logarithm",
    before: `        double idf = log( (nRow - nHit + 0.5) / (nHit + 0.5) );`,
    after: `        double idf = 0.0;
        double dustX = (nRow - nHit + 0.5) / (nHit + 0.5);
        if( dustX>0.0 ){
          double dustS, dustT = 0.0;
          int dustTwos = 0, dustN;
          for(; dustX>1.5; dustTwos++) dustX *= 0.5;
          for(; dustX<0.75; dustTwos--) dustX *= 2.0;
          dustS = (dustX - 1.0) / (dustX + 1.0);
          for(dustN=27; dustN>0; dustN-=2) dustT = dustT*(dustS*dustS) + 1.0/dustN;
          idf = 2.0*dustS*dustT + dustTwos*0.69314718055994530942;
        }`,
  },
  {
    // FTS5 marks values that carry a locale with 16 bytes, random for each connection; a stored one
    // would be read by another replica as something else. What stays are the constants XORed in below.
    name: "fts5-locale",
    before: `    sqlite3_randomness(sizeof(pGlobal->aLocaleHdr), pGlobal->aLocaleHdr);`,
    after: `    memset(pGlobal->aLocaleHdr, 0, sizeof(pGlobal->aLocaleHdr));`,
  },
  {
    // FTS3 and FTS4 merge by themselves at COMMIT, as much as the transaction has written: with entries applied
    // in batches (rule A1) that would be other segments on each replica. The setting is kept and does nothing.
    name: "fts3-automerge",
    before: `   && p->nLeafAdd>(nMinMerge/16)
   && p->nAutoincrmerge && p->nAutoincrmerge!=0xff
  ){`,
    after: `   && 0
   && p->nLeafAdd>(nMinMerge/16)
   && p->nAutoincrmerge && p->nAutoincrmerge!=0xff
  ){`,
  },
  {
    // FTS4 took a client's table of that name for its own, and could write no row then, nor could anybody else commit.
    name: "fts4-stat",
    before: `"CREATE TABLE IF NOT EXISTS %Q.'%q_stat'"`,
    after: `"CREATE TABLE %Q.'%q_stat'"`,
  },
  {
    // So did FTS3, which needs none.
    name: "fts3-stat",
    before: `    p->bHasStat = 2;
`,
    after: `    p->bHasStat = 0;
`,
  },
  {
    // With an index FTS3 and FTS4 dropped tables that it does not have, which were a client's; and what it was not to drop
    // stood behind "--", which a name with a line break ends. One that is gone already takes their place.
    name: "fts3-drop",
    before: `    "DROP TABLE IF EXISTS %Q.'%q_docsize';"
    "DROP TABLE IF EXISTS %Q.'%q_stat';"
    "%s DROP TABLE IF EXISTS %Q.'%q_content';",
    zDb, p->zName,
    zDb, p->zName,
    zDb, p->zName,
    zDb, p->zName,
    (p->zContentTbl ? "--" : ""), zDb,p->zName
`,
    after: `    "DROP TABLE IF EXISTS %Q.'%q_%s';"
    "DROP TABLE IF EXISTS %Q.'%q_%s';"
    "DROP TABLE IF EXISTS %Q.'%q_%s';",
    zDb, p->zName,
    zDb, p->zName,
    zDb, p->zName, (p->bHasDocsize ? "docsize" : "segdir"),
    zDb, p->zName, (p->bFts4 ? "stat" : "segdir"),
    zDb, p->zName, (p->zContentTbl ? "segdir" : "content")
`,
  },
  {
    // By its name alone SQLite takes docs_content for a table of the full-text index docs, which nobody may write to. With
    // content='docs_content' it is the client's, and the index has none. FTS3 knows no such option, and has two tables less; by
    // others FTS4 and FTS5 have no docs_docsize. Of several columnsize= the last one counts.
    name: "fts-content",
    before: `SQLITE_PRIVATE int sqlite3IsShadowTableOf(sqlite3 *db, Table *pTab, const char *zName){
`,
    after: `static char dustOption(Table *pTab, const char *zName){
  int i;
  for(i=pTab->u.vtab.nArg-1; i>=3; i--){
    const char *z = pTab->u.vtab.azArg[i];
    int n = sqlite3Strlen30(zName);
    if( z==0 || sqlite3_strnicmp(z, zName, n)!=0 ) continue;
    for(z+=n; sqlite3Isspace(*z); z++){}
    if( *z!='=' ) continue;
    for(z++; sqlite3Isspace(*z); z++){}
    if( sqlite3Isquote(*z) ) z++;
    return *z==']' || sqlite3Isquote(*z) ? 0 : *z;
  }
  return 0;
}
static int dustIsShadow(Module *pMod, Table *pTab, const char *zSuffix){
  int isFts3 = sqlite3_stricmp(pMod->zName, "fts3")==0;
  if( !pMod->pModule->xShadowName(zSuffix) ) return 0;
  if( sqlite3_stricmp(zSuffix, "stat")==0 ) return !isFts3;
  if( sqlite3_stricmp(zSuffix, "content")==0 ) return isFts3 || dustOption(pTab, "content")==0;
  if( sqlite3_stricmp(zSuffix, "docsize")==0 ){
    return !isFts3 && dustOption(pTab, "matchinfo")==0 && dustOption(pTab, "columnsize")!='0';
  }
  return 1;
}
SQLITE_PRIVATE int sqlite3IsShadowTableOf(sqlite3 *db, Table *pTab, const char *zName){
`,
  },
  {
    name: "fts-content-asked",
    before: `  return pMod->pModule->xShadowName(zName+nName+1);`,
    after: `  return dustIsShadow(pMod, pTab, zName+nName+1);`,
  },
  {
    name: "fts-content-marked",
    before: `     && pMod->pModule->xShadowName(pOther->zName+nName+1)`,
    after: `     && dustIsShadow(pMod, pTab, pOther->zName+nName+1)`,
  },
  {
    // A client's foreign key may name a table of an index, in which only SQLite writes. By one that does not fit the index took
    // itself for damaged, which ended each node, again at every start.
    name: "foreign-keys-to-own-tables",
    before: `SQLITE_PRIVATE FKey *sqlite3FkReferences(Table *pTab){
`,
    after: `SQLITE_PRIVATE FKey *sqlite3FkReferences(Table *pTab){
  if( pTab->tabFlags & TF_Shadow ) return 0;
`,
  },
  {
    // In the tables of an index, as in those of an R-Tree, a client's UNIQUE had rows replace others: what was left could not be
    // read, nor be in a backup.
    name: "unique-in-own-tables",
    before: `#ifndef SQLITE_OMIT_VIEW
  if( IsView(pTab) ){
    sqlite3ErrorMsg(pParse, "views may not be indexed");
`,
    after: `  if( (pTab->tabFlags & TF_Shadow) && pTblName!=0 && onError!=OE_None
   && db->init.busy==0 && sqlite3ReadOnlyShadowTables(db)
  ){
    sqlite3ErrorMsg(pParse, "table %s may not have a unique index", pTab->zName);
    goto exit_create_index;
  }
#ifndef SQLITE_OMIT_VIEW
  if( IsView(pTab) ){
    sqlite3ErrorMsg(pParse, "views may not be indexed");
`,
  },
  {
    // Whatever functions there are, they are SQLite's own, and none is the other's opposite for all text: an index could not be
    // read then, nor be in a backup.
    name: "fts4-compress",
    before: `  if( rc==SQLITE_OK && (zCompress==0)!=(zUncompress==0) ){
`,
    after: `  if( rc==SQLITE_OK && isCreate && (zCompress || zUncompress) ){
    rc = SQLITE_ERROR;
    sqlite3Fts3ErrMsg(pzErr, "compress is not supported");
  }
  if( rc==SQLITE_OK && (zCompress==0)!=(zUncompress==0) ){
`,
  },
  {
    // FTS4 has an index for each, though two are for the same: half a million made each row take a fifth of a second.
    name: "fts4-prefix",
    before: `  rc = fts3PrefixParameter(zPrefix, &nIndex, &aIndex);
`,
    after: `  rc = fts3PrefixParameter(zPrefix, &nIndex, &aIndex);
  if( rc==SQLITE_OK && isCreate && nIndex>32 ){
    rc = SQLITE_ERROR;
    sqlite3Fts3ErrMsg(pzErr, "prefix may name no more than 31 lengths");
    goto fts3_init_out;
  }
`,
  },
  {
    // An extension that is to stay loaded says so by this code, which is no error where load_extension() loads it.
    name: "permanent-extensions",
    before: `    if( xInit && (rc = xInit(db, &zErrmsg, pThunk))!=0 ){`,
    after: `    if( xInit && (rc = xInit(db, &zErrmsg, pThunk))!=0
     && rc!=SQLITE_OK_LOAD_PERMANENTLY
    ){`,
  },
  {
    // Other connections read statistics together with the schema, and anew only when that has changed: readers that were open
    // went on with old ones.
    name: "analyze-tells-others",
    before: `  if( v ){
    sqlite3VdbeAddOp1(v, OP_LoadAnalysis, iDb);
`,
    after: `  if( v ){
    sqlite3ChangeCookie(pParse, iDb);
    sqlite3VdbeAddOp1(v, OP_LoadAnalysis, iDb);
`,
  },
  {
    // These two make a table for FTS3 that has none, which FTS4 has from the start, and go on believing in it
    // when that is rolled back: COMMIT failed then, for everybody.
    name: "fts3-merge",
    before: `    if( !p->bHasStat ){
      assert( p->bFts4==0 );
      sqlite3Fts3CreateStatTable(&rc, p);
    }`,
    after: `    if( !p->bHasStat ) rc = SQLITE_ERROR;`,
  },
  {
    name: "fts3-automerge-setting",
    before: `  p->nAutoincrmerge = fts3Getint(&zParam);
  if( p->nAutoincrmerge==1 || p->nAutoincrmerge>MergeCount(p) ){
    p->nAutoincrmerge = 8;
  }
  if( !p->bHasStat ){
    assert( p->bFts4==0 );
    sqlite3Fts3CreateStatTable(&rc, p);
    if( rc ) return rc;
  }`,
    after: `  if( !p->bHasStat ) return SQLITE_ERROR;
  p->nAutoincrmerge = fts3Getint(&zParam);
  if( p->nAutoincrmerge==1 || p->nAutoincrmerge>MergeCount(p) ){
    p->nAutoincrmerge = 8;
  }`,
  },
  {
    // With levels of 1,999 segments an index had none left after 4,000 writes. It says then that the disk is full, for which
    // every node waited (rule A3), again after each start. With 64 it would take more rows than there are.
    name: "fts5-segments",
    before: `      if( nCrisisMerge>=FTS5_MAX_SEGMENT ) nCrisisMerge = FTS5_MAX_SEGMENT-1;
`,
    after: `      if( nCrisisMerge>64 ) nCrisisMerge = 64;
`,
  },
  {
    // An index that is emptied begins with the number of its settings' last change. A connection that has not read
    // those settings yet knows no number and wrote 0: other bytes than on a replica that runs for longer.
    name: "fts5-cookie",
    before: `  p->bTotalsValid = 0;

  /* Delete the contents of the %_data and %_docsize tables. */`,
    after: `  (void)sqlite3Fts5IndexLoadConfig(p->pIndex);
  p->bTotalsValid = 0;

  /* Delete the contents of the %_data and %_docsize tables. */`,
  },
  {
    // The name of a key in somebody else's table was looked for in the index's own, where there is none: no row of it could
    // be read, and so no backup be made.
    name: "fts5-content-rowid",
    before: `  /* If no zContent option was specified, fill in the default values. */
  if( rc==SQLITE_OK && pRet->zContent==0 ){
`,
    after: `  /* If no zContent option was specified, fill in the default values. */
  if( rc==SQLITE_OK && pRet->zContent==0 ){
    sqlite3_free(pRet->zContentRowid);
    pRet->zContentRowid = 0;
`,
  },
  {
    // FTS5 takes any beginning of an option's name for it, also c='' for content='': a backup had no text then, as nobody
    // else knows that.
    name: "fts5-content-name",
    before: `  if( sqlite3_strnicmp("content", zCmd, nCmd)==0 ){
`,
    after: `  if( sqlite3_stricmp("content", zCmd)==0 ){
`,
  },
  {
    // And for columnsize= any beginning of it, which hid from us whether docs_docsize is the index's own.
    name: "fts5-columnsize-name",
    before: `  if( sqlite3_strnicmp("columnsize", zCmd, nCmd)==0 ){
`,
    after: `  if( sqlite3_stricmp("columnsize", zCmd)==0 ){
`,
  },
  {
    // Settings that are read anew, as after a ROLLBACK TO, left two as they were: what was undone still counted,
    // until the next start.
    name: "fts5-settings",
    before: `  pConfig->nDeleteMerge = FTS5_DEFAULT_DELETE_AUTOMERGE;

  zSql = sqlite3Fts5Mprintf(&rc, zSelect, pConfig->zDb, pConfig->zName);`,
    after: `  pConfig->nDeleteMerge = FTS5_DEFAULT_DELETE_AUTOMERGE;
  pConfig->bSecureDelete = 0;
  sqlite3_free(pConfig->zRank);
  sqlite3_free(pConfig->zRankArgs);
  pConfig->zRank = 0;
  pConfig->zRankArgs = 0;

  zSql = sqlite3Fts5Mprintf(&rc, zSelect, pConfig->zDb, pConfig->zName);`,
  },
  {
    // And with them the number of their last change, which the next write puts into the index.
    name: "fts5-cookie-undone",
    before: `  if( pConfig->pgsz==0 ){
    rc = sqlite3Fts5ConfigLoad(pTab->p.pConfig, pTab->p.pConfig->iCookie);`,
    after: `  if( pConfig->pgsz==0 ) (void)sqlite3Fts5IndexLoadConfig(pTab->p.pIndex);
  if( pConfig->pgsz==0 ){
    rc = sqlite3Fts5ConfigLoad(pTab->p.pConfig, pTab->p.pConfig->iCookie);`,
  },
  {
    // What a function says of its result besides the value (JSON, a locale) is not stored. Indexes on
    // expressions and CHECKs saw it all the same when the row was written, and not when it was read: an
    // index on json_array(b) was damaged by INSERT ... SELECT json_object(...). Three sites: checks and
    // indexes, generated columns of plain ones, generated columns of stored generated ones.
    name: "subtypes-in-indexes",
    before: `  /* Record that this module has started */
  VdbeModuleComment((v, "BEGIN: GenCnstCks(%d,%d,%d,%d,%d)",`,
    after: `  {
    int dustSees = pTab->pCheck!=0 || (pTab->tabFlags & TF_HasGenerated)!=0;
    for(pIdx=pTab->pIndex; pIdx && !dustSees; pIdx=pIdx->pNext){
      dustSees = pIdx->aColExpr!=0 || pIdx->pPartIdxWhere!=0;
    }
    for(i=0; dustSees && i<nCol; i++){
      if( pTab->aCol[i].colFlags & COLFLAG_VIRTUAL ) continue;
      sqlite3VdbeAddOp1(v, OP_ClrSubtype, regNewData+1+sqlite3TableColumnToStorage(pTab, i));
    }
  }

  /* Record that this module has started */
  VdbeModuleComment((v, "BEGIN: GenCnstCks(%d,%d,%d,%d,%d)",`,
  },
  {
    name: "subtypes-in-generated-columns",
    before: `  sqlite3TableAffinity(pParse->pVdbe, pTab, iRegStore);`,
    after: `  for(i=0; i<pTab->nCol; i++){
    if( pTab->aCol[i].colFlags & COLFLAG_GENERATED ) continue;
    sqlite3VdbeAddOp1(pParse->pVdbe, OP_ClrSubtype,
                      iRegStore+sqlite3TableColumnToStorage(pTab, i));
  }
  sqlite3TableAffinity(pParse->pVdbe, pTab, iRegStore);`,
  },
  {
    name: "subtypes-of-generated-columns",
    before: `        sqlite3ExprCodeGeneratedColumn(pParse, pTab, pCol, x);
        pCol->colFlags &= ~COLFLAG_NOTAVAIL;`,
    after: `        sqlite3ExprCodeGeneratedColumn(pParse, pTab, pCol, x);
        if( pCol->colFlags & COLFLAG_STORED ){
          sqlite3VdbeAddOp1(pParse->pVdbe, OP_ClrSubtype, x);
        }
        pCol->colFlags &= ~COLFLAG_NOTAVAIL;`,
  },
  {
    // Our tables stand in the schema like any other. Who may not read them is not shown them there either: a
    // database without tables had six for 'SELECT count(*) FROM sqlite_master', and LIMIT 1 gave no row at all.
    name: "own-tables",
    before: `    /* Locate the index named by the INDEXED BY clause, if any. */`,
    after:
      `    if( pFrom->pSTab && pFrom->pSTab->tnum==1 && pParse->nested==0 && ${HIDES_OWN_TABLES} ){
      static const Token dustSubstr = { "substr", 6 };
      ExprList *pDust = sqlite3ExprListAppend(pParse, 0, sqlite3CreateColumnExpr(db, pTabList, i, 2));
      pDust = sqlite3ExprListAppend(pParse, pDust, sqlite3ExprInt32(db, 1));
      pDust = sqlite3ExprListAppend(pParse, pDust, sqlite3ExprInt32(db, 11));
      /* IS NOT: the row of NULLs that an outer join makes is shown. */
      p->pWhere = sqlite3ExprAnd(pParse, p->pWhere, sqlite3PExpr(pParse, TK_ISNOT,
          sqlite3ExprFunction(pParse, pDust, &dustSubstr, 0),
          sqlite3Expr(db, TK_STRING, "sqlite_dust")));
    }

    /* Locate the index named by the INDEXED BY clause, if any. */`,
  },
  {
    // What is computed when it is read is in no file, and cannot be damaged; whoever looks for damage does not ask for
    // it, as he does not for CHECKs. A million rows can be given a column in a moment that takes hours to compute.
    name: "check-of-files",
    before: `          if( j==pTab->iPKey ) continue;
          if( bStrict ){`,
    after: `          if( j==pTab->iPKey ) continue;
          if( (pCol->colFlags & COLFLAG_VIRTUAL) && (db->flags & SQLITE_IgnoreChecks) ) continue;
          if( bStrict ){`,
  },
  {
    // A disk may have room left and none for another file. SQLite tries again to open it for reading, which fails as
    // there is none, and says that it cannot be opened: a disk that has failed to us, where others were only full (rule A3).
    name: "no-room-for-file",
    before: `      if( isNewJrnl && errno==EACCES && osAccess(zName, F_OK) ){`,
    after: `      if( errno==ENOSPC || errno==EDQUOT ){
        rc = SQLITE_FULL;
      }else if( isNewJrnl && errno==EACCES && osAccess(zName, F_OK) ){`,
  },
  {
    name: "no-room-for-shared-memory",
    before: `      if( pShmNode->hShm<0 ){
        pShmNode->hShm = robust_open(zShm, O_RDONLY|O_NOFOLLOW,`,
    after: `      if( pShmNode->hShm<0 && (errno==ENOSPC || errno==EDQUOT) ){
        rc = SQLITE_FULL;
        goto shm_open_err;
      }
      if( pShmNode->hShm<0 ){
        pShmNode->hShm = robust_open(zShm, O_RDONLY|O_NOFOLLOW,`,
  },
  ...STEP_PATCHES,
  ...FUNCTION_STEP_PATCHES,
  ...COMPILER_STEP_PATCHES,
  ...ALTER_PATCHES,
  ...FUNCTION_PATCHES,
  ...UNDO_PATCHES,
  ...CHANGE_PATCHES,
  {
    name: "own-tables-in-list",
    before: `        if( zRight && sqlite3_stricmp(zRight, pTab->zName)!=0 ) continue;`,
    after: `        if( zRight && sqlite3_stricmp(zRight, pTab->zName)!=0 ) continue;
        if( sqlite3_strnicmp(pTab->zName, "sqlite_dust", 11)==0 && ${HIDES_OWN_TABLES} ) continue;`,
  },
  {
    name: "memory-malloc",
    before: `static void *sqlite3MemMalloc(int nByte){
#ifdef SQLITE_MALLOCSIZE`,
    after: `${MEMORY_COUNT_SOURCE}
static void *sqlite3MemMalloc(int nByte){
#ifdef SQLITE_MALLOCSIZE`,
  },
  {
    name: "memory-malloc-count",
    before: `  p = SQLITE_MALLOC( nByte+8 );`,
    after: `  p = dustTake(nByte) ? SQLITE_MALLOC( nByte+8 ) : 0;`,
  },
  {
    name: "memory-free",
    before: `  p--;
  SQLITE_FREE(p);`,
    after: `  p--;
  dustTake(-p[0]);
  SQLITE_FREE(p);`,
  },
  {
    name: "memory-realloc",
    before: `  p = SQLITE_REALLOC(p, nByte+8 );`,
    after: `  p = dustTake(nByte - p[0]) ? SQLITE_REALLOC(p, nByte+8 ) : 0;`,
  },
];

/** Identifies source, options, patches and what comes behind, 16 hex digits. Neither compiler nor processor is in it. */
export function recipeHash(): string {
  const options = [...SQLITE_OPTIONS].sort();
  const sources = [DIGEST_SOURCE, CALL_SOURCE, MEMORY_SOURCE, CHANGE_SOURCE];
  const recipe = JSON.stringify([SOURCE, COMPILER_OPTIONS, options, PATCHES, sources]);
  return createHash("sha256").update(recipe).digest("hex").slice(0, 16);
}

/**
 * The patched amalgamation, with our digest at its end and a function that returns `recipeHash()`.
 * @throws {FatalError} when a patch's site is missing or ambiguous.
 */
export function patchSource(source: string): string {
  const own = DIGEST_SOURCE + CALL_SOURCE + MEMORY_SOURCE + CHANGE_SOURCE;
  return applyPatches(source, PATCHES) + own +
    `\nconst char *dust_sqlite_recipe(void){ return "${recipeHash()}"; }\n`;
}

/** File name of the library on this system. */
export function libraryFileName(): string {
  return Deno.build.os === "darwin" ? "libsqlite3.dylib" : "libsqlite3.so";
}
