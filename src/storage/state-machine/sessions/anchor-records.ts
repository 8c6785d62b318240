/**
 * The record of a request at its anchor (docs/internals/protocol.md, "The anchor of a request"). It is a request record
 * whose value begins with the buckets that the request writes:
 *
 *   value = count:u16 bucket:u16* response
 *
 * Invariant: it is void once all those buckets are dropped. Nothing is then left of the request, so a replay must run.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import { bucketIdsIn, encodeBucketIds, gatesBucketId, type KeyName } from '../../../protocol/wire/index.js';
import type { Outcome } from './outcome.js';

const countBytes = 2;

export type AnchorRecord = { readonly bucketIds: readonly BucketId[]; readonly outcome: Outcome };

/** What `requestRecordKey` takes for the anchor of a step's request. */
export const atAnchor = <T extends KeyName>(command: T): T => ({ ...command, bucketId: gatesBucketId });

export function encodeAnchorRecord({ bucketIds, outcome }: AnchorRecord): Outcome {
  const count = Buffer.allocUnsafe(countBytes);
  count.writeUInt16BE(bucketIds.length);
  return { ...outcome, oldValue: Buffer.concat([count, encodeBucketIds(bucketIds), outcome.oldValue ?? emptyBytes]) };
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
