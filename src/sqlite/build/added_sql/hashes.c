/*
** md5() (RFC 1321), sha1() and sha256() (FIPS 180-4) of a blob, or of any other value as text.
** sha1() returns hexadecimal text, as in SQLite's shell. The others return blobs, as in sqlean.
*/

#define DUST_ROTATE32(x,n) ((u32)(x)<<(n) | (u32)(x)>>(32-(n)))

static void dustMd5Block(u32 *aState, const u8 *aBlock){
  static const u32 aSine[64] = {
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391,
  };
  static const u8 aShift[4][4] = { {7,12,17,22}, {5,9,14,20}, {4,11,16,23}, {6,10,15,21} };
  u32 w[16], a = aState[0], b = aState[1], c = aState[2], d = aState[3];
  int i;
  memcpy(w, aBlock, 64);
  for(i=0; i<64; i++){
    u32 f = a + aSine[i];
    switch( i/16 ){
      case 0:  f += ((b&c) | (~b&d)) + w[i]; break;
      case 1:  f += ((d&b) | (~d&c)) + w[(5*i+1)%16]; break;
      case 2:  f += (b^c^d) + w[(3*i+5)%16]; break;
      default: f += (c ^ (b|~d)) + w[7*i%16];
    }
    a = d;  d = c;  c = b;
    b += DUST_ROTATE32(f, aShift[i/16][i%4]);
  }
  aState[0] += a;  aState[1] += b;  aState[2] += c;  aState[3] += d;
}

static void dustSha1Block(u32 *aState, const u8 *aBlock){
  u32 w[80], a = aState[0], b = aState[1], c = aState[2], d = aState[3], e = aState[4];
  int i;
  for(i=0; i<80; i++){
    u32 f;
    w[i] = i<16 ? sqlite3Get4byte(aBlock+4*i) : DUST_ROTATE32(w[i-3]^w[i-8]^w[i-14]^w[i-16], 1);
    switch( i/20 ){
      case 0:  f = ((b&c) | (~b&d)) + 0x5a827999; break;
      case 1:  f = (b^c^d) + 0x6ed9eba1; break;
      case 2:  f = ((b&c) | (b&d) | (c&d)) + 0x8f1bbcdc; break;
      default: f = (b^c^d) + 0xca62c1d6;
    }
    f += DUST_ROTATE32(a, 5) + e + w[i];
    e = d;  d = c;  c = DUST_ROTATE32(b, 30);  b = a;  a = f;
  }
  aState[0] += a;  aState[1] += b;  aState[2] += c;  aState[3] += d;  aState[4] += e;
}

static void dustSha256Block(u32 *aState, const u8 *aBlock){
  static const u32 aRoot[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
  };
  u32 w[64], a = aState[0], b = aState[1], c = aState[2], d = aState[3];
  u32 e = aState[4], f = aState[5], g = aState[6], h = aState[7];
  int i;
  for(i=0; i<16; i++) w[i] = sqlite3Get4byte(aBlock+4*i);
  for(; i<64; i++){
    u32 x = w[i-15], y = w[i-2];
    w[i] = w[i-16] + w[i-7] + (DUST_ROTATE32(x, 25) ^ DUST_ROTATE32(x, 14) ^ x>>3)
         + (DUST_ROTATE32(y, 15) ^ DUST_ROTATE32(y, 13) ^ y>>10);
  }
  for(i=0; i<64; i++){
    u32 t1 = h + (DUST_ROTATE32(e, 26) ^ DUST_ROTATE32(e, 21) ^ DUST_ROTATE32(e, 7))
           + ((e&f) ^ (~e&g)) + aRoot[i] + w[i];
    u32 t2 = (DUST_ROTATE32(a, 30) ^ DUST_ROTATE32(a, 19) ^ DUST_ROTATE32(a, 10))
           + ((a&b) ^ (a&c) ^ (b&c));
    h = g;  g = f;  f = e;  e = d + t1;  d = c;  c = b;  b = a;  a = t1 + t2;
  }
  aState[0] += a;  aState[1] += b;  aState[2] += c;  aState[3] += d;
  aState[4] += e;  aState[5] += f;  aState[6] += g;  aState[7] += h;
}

enum { DUST_MD5, DUST_SHA1, DUST_SHA256 };

static const struct DustHash {
  void (*xBlock)(u32*, const u8*);
  int nByte;
  u32 aInitial[8];
} dustHashes[] = {
  { dustMd5Block, 16, { 0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476 } },
  { dustSha1Block, 20, { 0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0 } },
  { dustSha256Block, 32, { 0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a,
                           0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19 } },
};

static void dustWriteHex(char *z, const u8 *a, int n){
  int i;
  for(i=0; i<2*n; i++) z[i] = "0123456789abcdef"[i%2 ? a[i/2]&15 : a[i/2]>>4];
}

static void dustHashFunc(sqlite3_context *pCtx, int argc, sqlite3_value **argv){
  int kind = SQLITE_PTR_TO_INT(sqlite3_user_data(pCtx));
  const struct DustHash *pHash = &dustHashes[kind];
  const u8 *a = sqlite3_value_blob(argv[0]);
  int i, n = sqlite3_value_bytes(argv[0]), nRest = n%64, nLast = nRest<56 ? 64 : 128;
  u8 aLast[128] = {0}, aDigest[32];
  u32 aState[8];
  char zHex[40];
  if( sqlite3_value_type(argv[0])==SQLITE_NULL ) return;
  if( a==0 && n>0 ){
    sqlite3_result_error_nomem(pCtx);
    return;
  }
  memcpy(aState, pHash->aInitial, sizeof(aState));
  for(i=0; i<n-nRest; i+=64) pHash->xBlock(aState, a+i);
  /* The last bytes, a set bit, zeros, and the length in bits. Only MD5 is little-endian. */
  if( nRest ) memcpy(aLast, a+i, nRest);
  aLast[nRest] = 0x80;
  for(i=0; i<8; i++) aLast[kind==DUST_MD5 ? nLast-8+i : nLast-1-i] = (u8)(8*(u64)n>>(8*i));
  for(i=0; i<nLast; i+=64) pHash->xBlock(aState, aLast+i);
  for(i=0; i<pHash->nByte; i++) aDigest[i] = (u8)(aState[i/4]>>(8*(kind==DUST_MD5 ? i%4 : 3-i%4)));
  if( kind==DUST_SHA1 ){
    dustWriteHex(zHex, aDigest, pHash->nByte);
    sqlite3_result_text(pCtx, zHex, sizeof(zHex), SQLITE_TRANSIENT);
  }else{
    sqlite3_result_blob(pCtx, aDigest, pHash->nByte, SQLITE_TRANSIENT);
  }
}
