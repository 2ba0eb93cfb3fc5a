/*
** Page checksums (S7). patches/13-page-checksums.patch calls this file.
**
**   header, bytes 88 to 91   a random salt, so that another file's page does not fit
**   header, bytes 96 to 99   "Dust"
**   last 4 bytes of a page   CRC-32C of the bytes before them, continued from page number XOR salt
**
** All are big-endian. Any other SQLite stores its version in bytes 96 to 99 whenever it writes page 1,
** and so turns off the checksums that it cannot maintain.
*/
#define DUST_SALT_AT 88
#define DUST_MARK_AT 96
#define DUST_MARK 0x44757374
#define DUST_CHECKSUM_BYTES 4

/* The processor works on three CRCs at once. Three lanes of this size nearly fill a page of 4 KiB. */
#define DUST_CRC_LANE 1360

static u32 dustCrcOfByte[256];
/* What DUST_CRC_LANE zeros make of each byte of a CRC. */
static u32 dustCrcAfterLane[4][256];

static u32 dustCrcPortable(u32 crc, const u8 *a, int n){
  while( n-- > 0 ) crc = dustCrcOfByte[(crc ^ *a++) & 0xff] ^ (crc>>8);
  return crc;
}

static u32 (*dustCrc)(u32, const u8*, int) = dustCrcPortable;

#if defined(__x86_64__)
#include <cpuid.h>
#define DUST_CRC_WORD(crc, word) __asm__("crc32q %1, %0" : "+r"(crc) : "r"(word))

static int dustHasCrc(void){
  unsigned int a, b, c, d;
  return __get_cpuid(1, &a, &b, &c, &d) && (c & bit_SSE4_2);
}
#elif defined(__aarch64__) && defined(__linux__) && defined(__AARCH64EL__)
#include <sys/auxv.h>
#define DUST_CRC_WORD(crc, word) \
  __asm__(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(crc) : "r"(word))

static int dustHasCrc(void){
  return (getauxval(AT_HWCAP) & HWCAP_CRC32)!=0;
}
#endif

#ifdef DUST_CRC_WORD
static u64 dustCrcWordAt(const u8 *a){
  u64 word;
  memcpy(&word, a, 8);
  return word;
}

static u32 dustCrcSkipLane(u32 crc){
  return dustCrcAfterLane[0][crc & 0xff] ^ dustCrcAfterLane[1][(crc>>8) & 0xff]
       ^ dustCrcAfterLane[2][(crc>>16) & 0xff] ^ dustCrcAfterLane[3][crc>>24];
}

static u32 dustCrcNative(u32 start, const u8 *a, int n){
  u64 crc = start;
  for(; n>=3*DUST_CRC_LANE; a+=3*DUST_CRC_LANE, n-=3*DUST_CRC_LANE){
    u64 second = 0, third = 0;
    int i;
    for(i=0; i<DUST_CRC_LANE; i+=8){
      DUST_CRC_WORD(crc, dustCrcWordAt(a+i));
      DUST_CRC_WORD(second, dustCrcWordAt(a+DUST_CRC_LANE+i));
      DUST_CRC_WORD(third, dustCrcWordAt(a+2*DUST_CRC_LANE+i));
    }
    crc = dustCrcSkipLane(dustCrcSkipLane((u32)crc) ^ (u32)second) ^ (u32)third;
  }
  for(; n>=8; a+=8, n-=8) DUST_CRC_WORD(crc, dustCrcWordAt(a));
  return dustCrcPortable((u32)crc, a, n);
}
#endif

/* Returns whether the processor's instructions are in use. Tests compare both ways. */
int dust_choose_crc_code(int isPortable){
  dustCrc = dustCrcPortable;
#ifdef DUST_CRC_WORD
  if( !isPortable && dustHasCrc() ) dustCrc = dustCrcNative;
#endif
  return dustCrc!=dustCrcPortable;
}

__attribute__((constructor)) static void dustMakeCrcTables(void){
  static const u8 aZero[DUST_CRC_LANE] = {0};
  int i, bit;
  for(i=0; i<256; i++){
    u32 crc = i;
    for(bit=0; bit<8; bit++) crc = (crc>>1) ^ (crc&1 ? 0x82f63b78 : 0);
    dustCrcOfByte[i] = crc;
  }
  for(bit=0; bit<32; bit++){
    u32 *aTable = dustCrcAfterLane[bit/8];
    u32 crc = dustCrcPortable(1u<<bit, aZero, DUST_CRC_LANE);
    for(i=0; i<256; i++) if( i & (1<<bit%8) ) aTable[i] ^= crc;
  }
  dust_choose_crc_code(0);
}

/* For the log, peer messages and files: crc32c() of base/checksums/crc32c.ts. */
u32 dust_crc32c(const u8 *a, u32 seed, u32 iFrom, int n){
  return ~dustCrc(~seed, a+iFrom, n);
}

/* Flipped bits in the mark must not turn verification off. No version of SQLite comes this close to it. */
static int dustHasMark(const u8 *aFirst){
  u32 wrong = sqlite3Get4byte(aFirst+DUST_MARK_AT) ^ DUST_MARK;
  int i;
  for(i=0; i<3; i++) wrong &= wrong-1;
  return wrong==0;
}

static u32 dustChecksum(const u8 *aPage, int nPage, Pgno pgno, u32 salt){
  return ~dustCrc(~(pgno ^ salt), aPage, nPage-DUST_CHECKSUM_BYTES);
}

static int dustIsIntact(const u8 *aPage, int nPage, Pgno pgno, u32 salt){
  return dustChecksum(aPage, nPage, pgno, salt)==sqlite3Get4byte(aPage+nPage-DUST_CHECKSUM_BYTES);
}

static int dustVerify(Pager *pPager, const u8 *aPage, Pgno pgno){
  if( !pPager->dustHasChecksums ) return SQLITE_OK;
  if( dustIsIntact(aPage, pPager->pageSize, pgno, pPager->dustSalt) ) return SQLITE_OK;
  return pPager->dustDamage = SQLITE_IOERR_DATA;
}

/* A VACUUM on any connection may have added checksums, so each transaction begins with this. */
static int dustCheckFirstPage(Pager *pPager, const u8 *aFirst){
  int rc;
  pPager->dustHasChecksums = dustHasMark(aFirst);
  pPager->dustSalt = sqlite3Get4byte(aFirst+DUST_SALT_AT);
  rc = pPager->dustIsFirstUnchecked ? dustVerify(pPager, aFirst, 1) : SQLITE_OK;
  pPager->dustIsFirstUnchecked = rc!=SQLITE_OK;
  return rc;
}

/*
** SQLite first reads page 1 with a guessed size, and before it has opened the WAL. After a power cut
** that page may be torn, so it is verified only when the b-tree takes it.
*/
static int dustAfterRead(PgHdr *pPg, int rc){
  Pager *pPager = pPg->pPager;
  if( rc==SQLITE_IOERR_CORRUPTFS ) pPager->dustDamage = rc;
  if( rc!=SQLITE_OK ) return rc;
  if( pPg->pgno!=1 ) return dustVerify(pPager, pPg->pData, pPg->pgno);
  pPager->dustIsFirstUnchecked = 1;
  return sqlite3PcachePageRefcount(pPg)>1 ? dustCheckFirstPage(pPager, pPg->pData) : SQLITE_OK;
}

/* Follows page 1 of the open transaction, which a copy or a VACUUM replaces first. */
static void dustStamp(Pager *pPager, u8 *aPage, Pgno pgno){
  PgHdr *pFirst = sqlite3PagerLookup(pPager, 1);
  const u8 *aFirst;
  if( pFirst==0 ) return;
  aFirst = pFirst->pData;
  if( dustHasMark(aFirst) ){
    u32 salt = sqlite3Get4byte(aFirst+DUST_SALT_AT);
    int nPage = pPager->pageSize;
    sqlite3Put4byte(aPage+nPage-DUST_CHECKSUM_BYTES, dustChecksum(aPage, nPage, pgno, salt));
  }
  sqlite3PcacheRelease(pFirst);
}

/* The database must be new, with reserved bytes. `pOld` is the file that it may replace, whose salt it keeps. */
static int dustMarkNew(Btree *p, const Pager *pOld){
  BtShared *pBt = p->pBt;
  u32 salt;
  int rc = sqlite3BtreeBeginTrans(p, 2, 0);
  if( rc==SQLITE_OK ) rc = sqlite3PagerWrite(pBt->pPage1->pDbPage);
  if( rc!=SQLITE_OK ) return rc;
  if( pBt->nPage!=1 || pBt->pageSize-pBt->usableSize<DUST_CHECKSUM_BYTES ) return SQLITE_MISUSE;
  if( pOld && pOld->dustHasChecksums ) salt = pOld->dustSalt;
  else sqlite3_randomness(sizeof(salt), &salt);
  sqlite3Put4byte(pBt->pPage1->aData+DUST_SALT_AT, salt);
  sqlite3Put4byte(pBt->pPage1->aData+DUST_MARK_AT, DUST_MARK);
  pBt->pPager->dustIsFirstUnchecked = 0;
  return dustCheckFirstPage(pBt->pPager, pBt->pPage1->aData);
}

/* Begins the first transaction of an empty file. `nPage` is its page size, or 0 for the default. */
static int dustBeginNew(sqlite3 *db, int nPage, int hasChecksums){
  Btree *p = db->aDb[0].pBt;
  int rc = sqlite3BtreeSetPageSize(p, nPage, hasChecksums ? DUST_CHECKSUM_BYTES : 0, 0);
  if( rc==SQLITE_OK ) rc = sqlite3_exec(db, "BEGIN IMMEDIATE", 0, 0, 0);
  return rc==SQLITE_OK && hasChecksums ? dustMarkNew(p, 0) : rc;
}

void dust_begin_with_checksums(sqlite3 *db, int *pCode){
  *pCode = dustBeginNew(db, 0, 1);
}

void dust_vacuum_adds_checksums(sqlite3 *db){
  dustPager(db)->dustVacuumAddsChecksums = 1;
}

/* As of the last transaction. */
int dust_has_checksums(sqlite3 *db){
  return dustPager(db)->dustHasChecksums;
}

/* Whether a file's header has the mark. */
int dust_is_marked(const u8 *aHeader){
  return dustHasMark(aHeader);
}

/* For whole pages that were read without SQLite. Returns the number of the first damaged one, or 0. */
u32 dust_find_damaged_page(const u8 *a, int nByte, int nPage, Pgno pgno, u32 salt){
  for(; nByte>=nPage; a+=nPage, nByte-=nPage, pgno++){
    /* SQLite never writes the page with its locks. */
    if( pgno!=(Pgno)(PENDING_BYTE/nPage)+1 && !dustIsIntact(a, nPage, pgno, salt) ) return pgno;
  }
  return 0;
}
