/*
** vector32() and its siblings, which convert a vector to a blob of their type, and
** vector_extract(), which converts it to text. They round as libSQL does, so that the bytes are equal.
*/

static u32 dustBitsOfFloat(float f){
  u32 bits;
  memcpy(&bits, &f, 4);
  return bits;
}

static u16 dustHalfOfFloat(float f){
  u32 bits = dustBitsOfFloat(f), sign = (bits>>16) & 0x8000, mantissa = bits & 0x7fffff;
  int exponent = (int)((bits>>23) & 0xff) - 112;
  if( f!=f ) return sign | 0x7e00;
  if( exponent>30 ) return sign | 0x7c00;
  if( exponent<-10 ) return sign;
  if( exponent<1 ){
    mantissa = (mantissa | 0x800000)>>(1-exponent);
    exponent = 0;
  }
  /* Ties go to the even value. A carry continues into the exponent. */
  mantissa += 0xfff + ((mantissa>>13) & 1);
  return sign | ((exponent<<10) + (mantissa>>13));
}

/* Spreads 256 levels evenly from the smallest element to the largest. */
static void dustQuantize(const DustVector *p, u8 *aOut, int nOut){
  float low = 0, high = 0, aRange[2];
  int i;
  for(i=0; i<p->nDim; i++){
    double r = dustElement(p, i);
    if( i==0 || !(low<r) ) low = (float)r;
    if( i==0 || !(high>r) ) high = (float)r;
  }
  aRange[0] = dustPortableNan((high-low)/255);
  aRange[1] = low;
  for(i=0; i<p->nDim; i++){
    double r = dustElement(p, i);
    float level = p->type==DUST_F64 ? (float)((r-low)/aRange[0]) : ((float)r-low)/aRange[0];
    aOut[i] = level>255 ? 255 : level>0 ? (u8)(level+0.5) : 0;
  }
  memcpy(aOut+nOut-8, aRange, 8);
}

/* aOut is aligned and filled with zeros. */
static void dustConvertElements(const DustVector *p, int type, u8 *aOut){
  int i;
  for(i=0; i<p->nDim; i++){
    double r = dustElement(p, i);
    switch( type ){
      case DUST_F32:  ((float*)aOut)[i] = (float)r; break;
      case DUST_F64:  ((double*)aOut)[i] = r; break;
      case DUST_BIT:  aOut[i/8] |= (r>0)<<(i%8); break;
      case DUST_F16:  ((u16*)aOut)[i] = dustHalfOfFloat((float)r); break;
      case DUST_BF16: ((u16*)aOut)[i] = dustBitsOfFloat((float)r)>>16; break;
    }
  }
}

static int dustResultVector(sqlite3_context *pCtx, const DustVector *p, int type){
  int n = dustVectorBytes(type, p->nDim);
  u8 *a = sqlite3MallocZero(n+3);
  if( a==0 ) return SQLITE_NOMEM;
  if( type==p->type ){
    memcpy(a, p->a, n);
  }else if( type==DUST_F8 ){
    dustQuantize(p, a, n);
  }else{
    dustConvertElements(p, type, a);
  }
  if( type==DUST_BIT || type==DUST_F8 ){
    n = (n|1) + 1;
    a[n-1] = type==DUST_BIT ? 8*n - p->nDim : -p->nDim & 3;
  }
  if( type!=DUST_F32 ) a[n++] = type;
  sqlite3_result_blob(pCtx, a, n, sqlite3_free);
  return SQLITE_OK;
}

static void dustVectorFunc(sqlite3_context *pCtx, int argc, sqlite3_value **argv){
  int type = SQLITE_PTR_TO_INT(sqlite3_user_data(pCtx));
  DustVector v;
  char *zErr = 0;
  int rc = dustReadVector(argv[0], type==DUST_F64 ? DUST_F64 : DUST_F32, &v, &zErr);
  if( rc==SQLITE_OK ) rc = dustResultVector(pCtx, &v, type);
  sqlite3_free(v.pParsed);
  dustReport(pCtx, rc, zErr);
}

static void dustVectorExtractFunc(sqlite3_context *pCtx, int argc, sqlite3_value **argv){
  DustVector v;
  char *zErr = 0;
  int i, rc = dustReadVector(argv[0], DUST_F32, &v, &zErr);
  if( rc==SQLITE_OK ){
    StrAccum text;
    sqlite3StrAccumInit(&text, 0, 0, 0, SQLITE_MAX_LENGTH);
    sqlite3_str_appendall(&text, "[");
    for(i=0; i<v.nDim; i++) sqlite3_str_appendf(&text, i ? ",%g" : "%g", dustElement(&v, i));
    sqlite3_str_appendall(&text, "]");
    sqlite3_result_str(pCtx, &text, SQLITE_XFER);
  }
  sqlite3_free(v.pParsed);
  dustReport(pCtx, rc, zErr);
}
