/*
** vector_distance_cos() and vector_distance_l2().
**
** Writes can store a distance, so it must have the same bits on every processor. The order of the
** additions is therefore fixed: element i goes to partial sum i%16, the partial sums are added in
** order, and the elements after the last full group follow one by one. The AVX2 code and the
** portable code both do exactly that, and the build forbids fused multiply-add.
*/

enum { DUST_COSINE, DUST_L2 };
#define DUST_LANES 16
#define DUST_BLOCK 256

/* For the cosine, the sums of x*y, x*x and y*y. For L2, only the first: that of (x-y)*(x-y). */
typedef float DustLanes[3][DUST_LANES];

static void dustSumPortable(int metric, const u8 *aX, const u8 *aY, int n, DustLanes aSum){
  float x[DUST_LANES], y[DUST_LANES];
  DustLanes sum = {{0}};
  int i, j;
  for(i=0; i<n; i+=DUST_LANES){
    memcpy(x, aX+4*i, sizeof(x));
    memcpy(y, aY+4*i, sizeof(y));
    if( metric==DUST_L2 ){
      for(j=0; j<DUST_LANES; j++) sum[0][j] += (x[j]-y[j])*(x[j]-y[j]);
      continue;
    }
    for(j=0; j<DUST_LANES; j++){
      sum[0][j] += x[j]*y[j];
      sum[1][j] += x[j]*x[j];
      sum[2][j] += y[j]*y[j];
    }
  }
  memcpy(aSum, sum, sizeof(sum));
}

static void (*dustSum)(int, const u8*, const u8*, int, DustLanes) = dustSumPortable;

#ifdef __x86_64__
#include <cpuid.h>

typedef float DustEight __attribute__((vector_size(32), aligned(1), may_alias));

__attribute__((target("avx2")))
static void dustSumAvx2(int metric, const u8 *aX, const u8 *aY, int n, DustLanes aSum){
  const DustEight *x = (const DustEight*)aX, *y = (const DustEight*)aY, *pEnd = x + n/8;
  DustEight *aOut = (DustEight*)aSum;
  DustEight xy0 = {0}, xy1 = {0}, xx0 = {0}, xx1 = {0}, yy0 = {0}, yy1 = {0};
  for(; x<pEnd; x+=2, y+=2){
    if( metric==DUST_L2 ){
      xy0 += (x[0]-y[0])*(x[0]-y[0]);
      xy1 += (x[1]-y[1])*(x[1]-y[1]);
    }else{
      xy0 += x[0]*y[0];  xy1 += x[1]*y[1];
      xx0 += x[0]*x[0];  xx1 += x[1]*x[1];
      yy0 += y[0]*y[0];  yy1 += y[1]*y[1];
    }
  }
  aOut[0] = xy0;  aOut[1] = xy1;
  aOut[2] = xx0;  aOut[3] = xx1;
  aOut[4] = yy0;  aOut[5] = yy1;
}

/* With Zig, __builtin_cpu_supports() would link a runtime that replaces memcpy() and the math functions. */
static int dustHasAvx2(void){
  unsigned a, b, c, d;
  if( !__get_cpuid(1, &a, &b, &c, &d) || !(c & bit_OSXSAVE) || !(c & bit_AVX) ) return 0;
  /* The operating system must save the SSE and AVX registers. */
  __asm__ volatile("xgetbv" : "=a"(a), "=d"(d) : "c"(0));
  return (a & 6)==6 && __get_cpuid_count(7, 0, &a, &b, &c, &d) && (b & bit_AVX2);
}
#endif

/* Chooses the code for the whole process. Returns whether it uses AVX2. Tests compare both. */
int dust_choose_vector_code(int isPortable){
  dustSum = dustSumPortable;
#ifdef __x86_64__
  if( !isPortable && dustHasAvx2() ) dustSum = dustSumAvx2;
#endif
  return dustSum!=dustSumPortable;
}

/* Adds the sums over n float32 elements to aTotal. */
static void dustAddSums(int metric, const u8 *aX, const u8 *aY, int n, float aTotal[3]){
  DustLanes aSum;
  float xy = aTotal[0], xx = aTotal[1], yy = aTotal[2];
  int i, nGrouped = n - n%DUST_LANES;
  dustSum(metric, aX, aY, nGrouped, aSum);
  for(i=0; i<DUST_LANES; i++){
    xy += aSum[0][i];
    xx += aSum[1][i];
    yy += aSum[2][i];
  }
  for(i=nGrouped; i<n; i++){
    float x = dustFloatAt(aX+4*i), y = dustFloatAt(aY+4*i);
    xy += metric==DUST_L2 ? (x-y)*(x-y) : x*y;
    xx += x*x;
    yy += y*y;
  }
  aTotal[0] = xy;
  aTotal[1] = xx;
  aTotal[2] = yy;
}

static float dustDistanceOfDoubles(int metric, const DustVector *pX, const DustVector *pY){
  double xy = 0, xx = 0, yy = 0;
  int i;
  for(i=0; i<pX->nDim; i++){
    double x = dustElement(pX, i), y = dustElement(pY, i);
    xy += metric==DUST_L2 ? (x-y)*(x-y) : x*y;
    xx += x*x;
    yy += y*y;
  }
  return (float)(metric==DUST_L2 ? sqrt(xy) : 1 - xy/sqrt(xx*yy));
}

static float dustDifferingBits(const DustVector *pX, const DustVector *pY){
  int i, n = 0;
  for(i=0; i<pX->nByte; i++) n += __builtin_popcount(pX->a[i] ^ pY->a[i]);
  return (float)n;
}

/* The vectors have the same type and dimensions. The cosine with a zero vector is NaN. */
static float dustDistance(int metric, const DustVector *pX, const DustVector *pY){
  float aTotal[3] = {0}, x[DUST_BLOCK], y[DUST_BLOCK];
  int i, j;
  if( pX->type==DUST_F64 ) return dustDistanceOfDoubles(metric, pX, pY);
  if( pX->type==DUST_BIT ) return dustDifferingBits(pX, pY);
  if( pX->type==DUST_F32 ){
    dustAddSums(metric, pX->a, pY->a, pX->nDim, aTotal);
  }else{
    for(i=0; i<pX->nDim; i+=j){
      for(j=0; j<DUST_BLOCK && i+j<pX->nDim; j++){
        x[j] = (float)dustElement(pX, i+j);
        y[j] = (float)dustElement(pY, i+j);
      }
      dustAddSums(metric, (u8*)x, (u8*)y, j, aTotal);
    }
  }
  return (float)(metric==DUST_L2 ? sqrt(aTotal[0]) : 1 - aTotal[0]/sqrt(aTotal[1]*aTotal[2]));
}

static int dustCheckComparable(int metric, const DustVector aV[2], char **pzErr){
  if( aV[0].type!=aV[1].type ){
    return dustFail(pzErr, "vector_distance: vectors must have the same type: %d != %d",
        aV[0].type, aV[1].type);
  }
  if( aV[0].nDim!=aV[1].nDim ){
    return dustFail(pzErr, "vector_distance: vectors must have the same length: %d != %d",
        aV[0].nDim, aV[1].nDim);
  }
  if( metric==DUST_L2 && aV[0].type==DUST_BIT ){
    return dustFail(pzErr, "vector_distance: l2 distance is not supported for float1bit vectors");
  }
  return SQLITE_OK;
}

/* Lets SQLite keep a parsed argument while it is constant: parsing takes far longer than a distance. */
static void dustKeepParsed(sqlite3_context *pCtx, int iArgument, const DustVector *p){
  DustVector *pKept = sqlite3_malloc(sizeof(*p) + p->nByte);
  if( pKept==0 ) return;
  *pKept = *p;
  pKept->a = memcpy(pKept+1, p->a, p->nByte);
  pKept->pParsed = 0;
  sqlite3_set_auxdata(pCtx, iArgument, pKept, sqlite3_free);
}

static void dustDistanceFunc(sqlite3_context *pCtx, int argc, sqlite3_value **argv){
  int metric = SQLITE_PTR_TO_INT(sqlite3_user_data(pCtx));
  DustVector aV[2] = {{0}};
  char *zErr = 0;
  int i, rc = SQLITE_OK;
  for(i=0; i<2 && rc==SQLITE_OK; i++){
    const DustVector *pKept = sqlite3_get_auxdata(pCtx, i);
    if( pKept ){
      aV[i] = *pKept;
    }else{
      rc = dustDescribeVector(argv[i], DUST_F32, &aV[i], &zErr);
    }
  }
  if( rc==SQLITE_OK ) rc = dustCheckComparable(metric, aV, &zErr);
  for(i=0; i<2 && rc==SQLITE_OK; i++) rc = dustLoadVector(argv[i], &aV[i], &zErr);
  if( rc==SQLITE_OK ) sqlite3_result_double(pCtx, dustDistance(metric, &aV[0], &aV[1]));
  for(i=0; i<2; i++){
    if( rc==SQLITE_OK && aV[i].pParsed ) dustKeepParsed(pCtx, i, &aV[i]);
    sqlite3_free(aV[i].pParsed);
  }
  dustReport(pCtx, rc, zErr);
}
