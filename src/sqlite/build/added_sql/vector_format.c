/*
** Reads libSQL's vectors: text such as '[1, 2.5]', and blobs of six types. Numbers are
** little-endian. A blob of even length is float32; any other ends with its type.
**
**   1  float32    4 bytes each
**   2  float64    8 bytes each, type
**   3  1 bit      a bit each (set for 1, clear for -1), padding to an odd length, the number of
**                 bits between the last element and the type, type
**   4  8 bits     a byte q each, padding to a multiple of 4, float32 scale and shift for
**                 scale*q + shift, 0, the length of the padding, type
**   5  float16    2 bytes each, type
**   6  bfloat16   2 bytes each, type
**
** The error messages, and the order in which they are found, are libSQL's.
*/

enum { DUST_F32 = 1, DUST_F64, DUST_BIT, DUST_F8, DUST_F16, DUST_BF16 };
#define DUST_DIMENSIONS_MAX 65536
#define DUST_NUMBER_CHARS_MAX 1024

typedef struct DustVector {
  int type;
  int nDim;
  int nByte;      /* Of the elements, including an 8-bit vector's scale and shift */
  const u8 *a;    /* The elements, not aligned; null for text that is not parsed yet */
  u8 *pParsed;    /* Owns the elements of parsed text */
} DustVector;

static int dustVectorBytes(int type, int nDim){
  switch( type ){
    case DUST_F32: return 4*nDim;
    case DUST_F64: return 8*nDim;
    case DUST_BIT: return (nDim+7)/8;
    case DUST_F8:  return (nDim+3)/4*4 + 8;
    default:       return 2*nDim;
  }
}

static int dustDescribeBlob(const u8 *a, int n, DustVector *p, char **pzErr){
  p->a = n ? a : (const u8*)"";
  p->type = n%2==0 ? DUST_F32 : a[--n];
  p->nByte = n;
  switch( p->type ){
    case DUST_F32:
    case DUST_F64: {
      int nEach = dustVectorBytes(p->type, 1);
      p->nDim = n/nEach;
      break;
    }
    case DUST_BIT:
      if( n==0 ){
        return dustFail(pzErr, "vector: float1bit vector blob length must be divisible by 2 and "
            "not be empty (excluding 'type'-byte): length=%d", n);
      }
      p->nDim = (int)MIN(8*(i64)n - a[n-1], 0x7ffffff0);
      p->nByte = dustVectorBytes(DUST_BIT, p->nDim);
      break;
    case DUST_F8:
      if( n==0 ){
        return dustFail(pzErr, "vector: float8 vector blob length must be divisible by 2 and has "
            "at least 2 bytes (excluding 'type'-byte): length=%d", n);
      }
      p->nByte = n - 2;
      p->nDim = p->nByte - 8 - a[n-1];
      break;
    case DUST_F16:
    case DUST_BF16:
      p->nDim = n/2;
      break;
    default:
      return dustFail(pzErr, "vector: unexpected binary type: %d", p->type);
  }
  return SQLITE_OK;
}

static int dustCheckBlob(sqlite3_value *pValue, const DustVector *p, char **pzErr){
  int hasTypeByte = sqlite3_value_bytes(pValue)%2;
  if( hasTypeByte && p->type==DUST_F32 && p->nByte%4 ){
    return dustFail(pzErr, "vector: float32 vector blob length must be divisible by 4 "
        "(excluding optional 'type'-byte): length=%d", p->nByte);
  }
  if( p->type==DUST_F64 && p->nByte%8 ){
    return dustFail(pzErr, "vector: float64 vector blob length must be divisible by 8 "
        "(excluding 'type'-byte): length=%d", p->nByte);
  }
  if( p->nDim<0 ) return dustFail(pzErr, "vector: blob is too short for type %d", p->type);
  if( p->nDim>DUST_DIMENSIONS_MAX ){
    return dustFail(pzErr, "vector: max size exceeded: %d > %d", p->nDim, DUST_DIMENSIONS_MAX);
  }
  return SQLITE_OK;
}

/* Finds a value's type and dimensions without reading its elements. Text gets textType. */
static int dustDescribeVector(sqlite3_value *pValue, int textType, DustVector *p, char **pzErr){
  static const char *const azType[] = { 0, "INTEGER", "FLOAT", 0, 0, "NULL" };
  int valueType = sqlite3_value_type(pValue);
  const u8 *z;
  int i, n, rc, hasDigit = 0;
  memset(p, 0, sizeof(*p));
  if( azType[valueType] ){
    return dustFail(pzErr, "vector: unexpected value type: got %s, expected TEXT or BLOB",
        azType[valueType]);
  }
  z = valueType==SQLITE_BLOB ? sqlite3_value_blob(pValue) : sqlite3_value_text(pValue);
  n = sqlite3_value_bytes(pValue);
  if( z==0 && (n>0 || valueType==SQLITE_TEXT) ) return SQLITE_NOMEM;
  if( valueType==SQLITE_BLOB ){
    rc = dustDescribeBlob(z, n, p, pzErr);
    return rc ? rc : dustCheckBlob(pValue, p, pzErr);
  }
  for(i=0; i<n; i++){
    p->nDim += z[i]==',';
    hasDigit |= z[i]>='0' && z[i]<='9';
  }
  p->nDim += hasDigit;
  p->type = textType;
  return SQLITE_OK;
}

/* Copies the next element of the text, without its spaces, and moves *pz to its end. */
static int dustNextNumber(const u8 **pz, char *zNumber, char **pzErr){
  const u8 *z;
  int n = 0;
  for(z=*pz; *z && *z!=',' && *z!=']'; z++){
    if( sqlite3Isspace(*z) ) continue;
    if( n==DUST_NUMBER_CHARS_MAX ){
      return dustFail(pzErr, "vector: float string length exceeded %d characters: '%.*s'",
          n, n, zNumber);
    }
    zNumber[n++] = *z;
  }
  zNumber[n] = 0;
  *pz = z;
  return *z ? SQLITE_OK : dustFail(pzErr, "vector: must end with ']'");
}

static int dustParseVector(const u8 *z, DustVector *p, char **pzErr){
  char zNumber[DUST_NUMBER_CHARS_MAX+1];
  int rc, n = 0;
  while( sqlite3Isspace(*z) ) z++;
  if( *z!='[' ) return dustFail(pzErr, "vector: must start with '['");
  p->a = p->pParsed = sqlite3_malloc(1+dustVectorBytes(p->type, MIN(p->nDim, DUST_DIMENSIONS_MAX)));
  if( p->a==0 ) return SQLITE_NOMEM;
  while( *z++!=']' ){
    double r;
    if( (rc = dustNextNumber(&z, zNumber, pzErr)) ) return rc;
    if( n==0 && *z==']' && zNumber[0]==0 ) continue;
    if( sqlite3AtoF(zNumber, &r)<=0 ){
      return dustFail(pzErr, "vector: invalid float at position %d: '%s'", n, zNumber);
    }
    if( n==DUST_DIMENSIONS_MAX ) return dustFail(pzErr, "vector: max size exceeded %d", n);
    if( p->type==DUST_F64 ){
      ((double*)p->pParsed)[n++] = r;
    }else{
      ((float*)p->pParsed)[n++] = (float)r;
    }
  }
  while( sqlite3Isspace(*z) ) z++;
  if( *z || n!=p->nDim ){
    return dustFail(pzErr, "vector: non-space symbols after closing ']' are forbidden");
  }
  p->nByte = dustVectorBytes(p->type, n);
  return SQLITE_OK;
}

/* Makes the elements of a described value readable. Free pParsed, even after an error. */
static int dustLoadVector(sqlite3_value *pValue, DustVector *p, char **pzErr){
  int nExpected;
  if( p->a==0 ) return dustParseVector(sqlite3_value_text(pValue), p, pzErr);
  nExpected = dustVectorBytes(p->type, p->nDim);
  if( p->nByte==nExpected ) return SQLITE_OK;
  return dustFail(pzErr, "vector: unexpected data part size: type=%d, dims=%d, %d != %d",
      p->type, p->nDim, p->nByte, nExpected);
}

static int dustReadVector(sqlite3_value *pValue, int textType, DustVector *p, char **pzErr){
  int rc = dustDescribeVector(pValue, textType, p, pzErr);
  return rc ? rc : dustLoadVector(pValue, p, pzErr);
}

static float dustFloatOfBits(u32 bits){
  float f;
  memcpy(&f, &bits, 4);
  return f;
}

static float dustFloatAt(const u8 *a){
  float f;
  memcpy(&f, a, 4);
  return f;
}

/* Processors differ in the bits of a NaN that arithmetic produces. */
static float dustPortableNan(float f){
  return f==f ? f : dustFloatOfBits(0xffc00000);
}

static float dustFloatOfHalf(u32 half){
  u32 sign = (half & 0x8000)<<16, exponent = (half>>10) & 31, mantissa = half & 0x3ff;
  if( exponent==0 ) return (sign ? -0x1p-24f : 0x1p-24f) * (float)mantissa;
  if( exponent==31 ) return dustFloatOfBits(sign | (mantissa ? 0x7fc00000 : 0x7f800000));
  return dustFloatOfBits(sign | (exponent+112)<<23 | mantissa<<13);
}

static inline double dustElement(const DustVector *p, int i){
  const u8 *a = p->a;
  switch( p->type ){
    case DUST_F32:  return dustFloatAt(a+4*i);
    case DUST_BIT:  return (a[i/8]>>(i%8)) & 1 ? 1 : -1;
    case DUST_F16:  return dustFloatOfHalf(a[2*i] | a[2*i+1]<<8);
    case DUST_BF16: return dustFloatOfBits((u32)(a[2*i] | a[2*i+1]<<8)<<16);
    case DUST_F8:
      return dustPortableNan(dustFloatAt(a+p->nByte-8)*a[i] + dustFloatAt(a+p->nByte-4));
    default: {
      double r;
      memcpy(&r, a+8*i, 8);
      return r;
    }
  }
}
