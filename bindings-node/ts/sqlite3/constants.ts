/** The open flags and primary result codes that sqlite3 exports, with the values of SQLite's C API. */

export const OPEN_READONLY = 0x1;
export const OPEN_READWRITE = 0x2;
export const OPEN_CREATE = 0x4;
export const OPEN_URI = 0x40;
export const OPEN_FULLMUTEX = 0x10000;
export const OPEN_SHAREDCACHE = 0x20000;
export const OPEN_PRIVATECACHE = 0x40000;

export const OK = 0;
export const ERROR = 1;
export const INTERNAL = 2;
export const PERM = 3;
export const ABORT = 4;
export const BUSY = 5;
export const LOCKED = 6;
export const NOMEM = 7;
export const READONLY = 8;
export const INTERRUPT = 9;
export const IOERR = 10;
export const CORRUPT = 11;
export const NOTFOUND = 12;
export const FULL = 13;
export const CANTOPEN = 14;
export const PROTOCOL = 15;
export const EMPTY = 16;
export const SCHEMA = 17;
export const TOOBIG = 18;
export const CONSTRAINT = 19;
export const MISMATCH = 20;
export const MISUSE = 21;
export const NOLFS = 22;
export const AUTH = 23;
export const FORMAT = 24;
export const RANGE = 25;
export const NOTADB = 26;
