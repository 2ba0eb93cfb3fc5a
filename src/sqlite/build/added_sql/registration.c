/*
** Gives every connection the SQL of this folder, and hides it from entries that were written before
** it existed (apply versions, F3). An extension's function or module of the same name wins.
*/

#define DUST_VARIANCE(zName, kind) WAGGREGATE(zName, 1, kind, 0, \
  dustVarianceStep, dustVarianceValue, dustVarianceValue, dustVarianceInverse, DUST_FUNC_LATER)

/* Runs once per process (SQLITE_EXTRA_INIT_MUTEXED). */
int dustAddFunctions(const char *zUnused){
  static FuncDef aFunction[] = {
    FUNCTION(vector,              1, DUST_F32,            0, dustVectorFunc),
    FUNCTION(vector32,            1, DUST_F32,            0, dustVectorFunc),
    FUNCTION(vector64,            1, DUST_F64,            0, dustVectorFunc),
    FUNCTION(vector1bit,          1, DUST_BIT,            0, dustVectorFunc),
    FUNCTION(vector8,             1, DUST_F8,             0, dustVectorFunc),
    FUNCTION(vector16,            1, DUST_F16,            0, dustVectorFunc),
    FUNCTION(vectorb16,           1, DUST_BF16,           0, dustVectorFunc),
    FUNCTION(vector_extract,      1, 0,                   0, dustVectorExtractFunc),
    FUNCTION(vector_distance_cos, 2, DUST_COSINE,         0, dustDistanceFunc),
    FUNCTION(vector_distance_l2,  2, DUST_L2,             0, dustDistanceFunc),
    FUNCTION(libsql_vector_idx,  -3, 0,                   0, dustVectorIndexFunc),
    FUNCTION(regexp,              2, DUST_REGEXP,         0, dustRegexpFunc),
    FUNCTION(regexp_like,         2, DUST_REGEXP_LIKE,    0, dustRegexpFunc),
    FUNCTION(regexp_substr,       2, DUST_REGEXP_SUBSTR,  0, dustRegexpFunc),
    FUNCTION(regexp_replace,      3, DUST_REGEXP_REPLACE, 0, dustRegexpFunc),
    FUNCTION(md5,                 1, DUST_MD5,            0, dustHashFunc),
    FUNCTION(sha1,                1, DUST_SHA1,           0, dustHashFunc),
    FUNCTION(sha256,              1, DUST_SHA256,         0, dustHashFunc),
    VFUNCTION(uuid4,              0, 4,                   0, dustUuidFunc),
    VFUNCTION(uuid7,              0, 7,                   0, dustUuidFunc),
    FUNCTION2(reverse,            1, 0,                   0, dustReverseFunc, DUST_FUNC_LATER),
    DUST_VARIANCE(var_pop,     0),
    DUST_VARIANCE(var_samp,    DUST_OF_SAMPLE),
    DUST_VARIANCE(stddev_pop,  DUST_ROOT),
    DUST_VARIANCE(stddev_samp, DUST_ROOT|DUST_OF_SAMPLE),
  };
  /* SQLite's own, from compile options that the earlier builds lacked. */
  static const char *const azEnabled[] = {
    "median", "percentile", "percentile_cont", "percentile_disc", "soundex",
  };
  int i;
  for(i=0; i<ArraySize(aFunction); i++) aFunction[i].funcFlags |= DUST_FUNC_ADDED;
  sqlite3InsertBuiltinFuncs(aFunction, ArraySize(aFunction));
  for(i=0; i<ArraySize(azEnabled); i++){
    const char *z = azEnabled[i];
    sqlite3FunctionSearch(SQLITE_FUNC_HASH(z[0], sqlite3Strlen30(z)), z)->funcFlags |= DUST_FUNC_ADDED;
  }
  dustAddLikeWithCase();
  dust_choose_vector_code(0);
  return SQLITE_OK;
}

/* Call it before dust_show_added_sql(), which drops what was compiled under the other setting. */
void dust_show_later_functions(sqlite3 *db, int isShown){
  db->mDbFlags = isShown ? db->mDbFlags & ~DUST_HIDES_LATER : db->mDbFlags | DUST_HIDES_LATER;
}

int dust_show_added_sql(sqlite3 *db, int isShown){
  static const DustTableFunction *const apFunction[] = { &dustSeries, &dustTopK };
  int i, rc = SQLITE_OK;
  db->mDbFlags = isShown ? db->mDbFlags & ~DUST_HIDES_ADDED : db->mDbFlags | DUST_HIDES_ADDED;
  sqlite3ExpirePreparedStatements(db, 1);
  /* SQLite remembers the columns of a view that it has compiled, and may then skip its query. */
  for(i=0; i<db->nDb; i++) sqliteViewResetAll(db, i);
  for(i=0; i<ArraySize(apFunction) && rc==SQLITE_OK; i++){
    const DustTableFunction *p = apFunction[i];
    const Module *pCurrent = sqlite3HashFind(&db->aModule, p->zName);
    if( isShown ? pCurrent==0 : pCurrent && pCurrent->pModule==&p->module ){
      rc = sqlite3_create_module(db, p->zName, isShown ? &p->module : 0, (void*)p);
    }
  }
  return rc;
}

/* Runs for each new connection, before its extensions (SQLITE_EXTRA_AUTOEXT). */
int dustAddModules(sqlite3 *db){
  return dust_show_added_sql(db, 1);
}
