/**
 * The record of a request at its anchor (docs/internals/protocol.md, "The anchor of a request"). It is a request record
 * whose value begins with the buckets that the request writes:
 *
 *   value = count:u16 bucket:u16* response
 *
 * Invariants:
 * 1. An outcome is void once all those buckets are dropped. Nothing is then left of the request, so a replay must run.
 * 2. A claim is never void, because it leads to the records of later attempts, which may write other buckets.
 * 3. The refusal of a missing uniqueness check is not recorded here. The request keeps its anchor when it runs with the check.
 */
import { type BucketId, emptyBytes, systemBucketId } from '../../../base/index.js';
import {
  bucketIdsIn,
  decodeTransactionResponse,
  encodeBucketIds,
  gatesBucketId,
  isCheckMissing,
  isClaim,
  type KeyName,
} from '../../../protocol/wire/index.js';
import type { Outcome } from './outcome.js';

const countBytes = 2;

/** This bucket is never dropped. */
const lastingBuckets = encodeBucketIds([systemBucketId]);

type AnchorRecord = { readonly bucketIds: readonly BucketId[]; readonly outcome: Outcome };

/** What `requestRecordKey` takes for the anchor of a step's request. */
export const atAnchor = <T extends KeyName>(command: T): T => ({ ...command, bucketId: gatesBucketId });

/** `outcome` is that of a Decide step. Returns undefined if it must not be recorded. */
export function encodeAnchorRecord(writtenBuckets: Buffer, outcome: Outcome): Outcome | undefined {
  const { oldValue: payload = emptyBytes } = outcome;
  const response = decodeTransactionResponse(payload);
  if (isCheckMissing(response)) return undefined;
  const buckets = isClaim(response) ? lastingBuckets : writtenBuckets;
  const count = Buffer.allocUnsafe(countBytes);
  count.writeUInt16BE(buckets.length >> 1);
  return { ...outcome, oldValue: Buffer.concat([count, buckets, payload]) };
}

/** A client may have stored another kind of outcome under the same key. That must not stop every replica. */
export function decodeAnchorRecord(stored: Outcome): AnchorRecord {
  const { oldValue } = stored;
  if (oldValue === undefined || oldValue.length < countBytes) return { bucketIds: [], outcome: stored };
  const end = countBytes + 2 * oldValue.readUInt16BE(0);
  return {
    bucketIds: bucketIdsIn(oldValue.subarray(countBytes, end)),
    outcome: { ...stored, oldValue: oldValue.subarray(end) },
  };
}
