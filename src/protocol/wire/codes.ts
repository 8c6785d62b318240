import type { ErrorCode } from '../../base/index.js';

/**
 * The wire numbers of the error codes; 0 means success. Add new numbers, and never change or reuse one. `StampRefusal` and
 * `OrderRefusal` have those from 100.
 */
const numberByCode: Readonly<Record<ErrorCode, number>> = {
  NOT_FOUND: 1,
  CONFLICT: 2,
  NO_LEADER: 3,
  NOT_LEADER: 4,
  NO_QUORUM: 5,
  TIMEOUT: 6,
  BUSY: 7,
  TOO_LARGE: 8,
  BAD_REQUEST: 9,
  DENIED: 10,
  WRONG_SHARD: 11,
  SESSION_EXPIRED: 12,
  DISK_FULL: 13,
  CORRUPT: 14,
  LOCKED: 15,
  CONFIG: 16,
  UNREACHABLE: 17,
  CLOSED: 18,
  TOO_STALE: 19,
  LEASE_OVER: 20,
  NOT_UNIQUE: 21,
  BUCKET_FULL: 22,
  SNAPSHOT_LOST: 23,
};

const codeByNumber = new Map<number, ErrorCode>(
  (Object.entries(numberByCode) as [ErrorCode, number][]).map(([code, number]) => [number, code]),
);

const bucketFullMessage =
  "the bucket is full in the key's shard (delete or purge keys, revoke leases, or see --max-bytes and --evict of kvctl bucket config)";

/** The message for a write that the state machine refused; undefined if the code needs no explanation. */
export function refusalMessage(code: number): string | undefined {
  if (code === numberByCode.BUCKET_FULL) return bucketFullMessage;
  if (code === numberByCode.BAD_REQUEST)
    return 'the stored value is not an integer, or the result would not be between -2^53 and 2^53';
  return code === numberByCode.TOO_LARGE ? 'the value would exceed the maximum value size' : undefined;
}

export const okCode = 0;
export const codeNumber = (code: ErrorCode): number => numberByCode[code];
/** Returns undefined for 0 and for numbers that a newer version added. */
export const errorCodeOf = (number: number): ErrorCode | undefined => codeByNumber.get(number);
