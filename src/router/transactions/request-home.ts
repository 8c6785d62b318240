/**
 * Finds the *home* of a caller's request id: the key with which all its attempts record their outcome, whichever keys they
 * name (docs/internals/protocol.md, "The home of a request id"). It is the first key of the first attempt. A claim says so, at
 * a place that depends only on the id, and on the buckets and key prefixes of the request's subject.
 *
 * Invariants:
 * 1. A claim never changes, and commits nothing. An attempt that has died after it therefore holds up no other.
 * 2. Attempts have one home if they all begin in one bucket, or if they all use the same buckets.
 * 3. The home lies within the subject of every attempt that gets it.
 */
import { bytesToMapKey, emptyBytes } from '../../base/index.js';
import { claimCode, gatesBucketId, type OperationOutcome } from '../../protocol/wire/index.js';
import { derivedIdentity, type LookUpRecord } from './request-record.js';
import type { RequestIdentity } from './steps.js';

/** A key as the caller gave it, with the name of its bucket. */
export type HomeKey = { readonly bucket: string; readonly key: Buffer };

export type HomeRequest = {
  readonly identity: RequestIdentity;
  readonly firstKey: HomeKey;
  readonly bucketNames: readonly string[];
  readonly subjectPrefixes: ReadonlyMap<string, Buffer> | undefined;
};

/** No bucket name has a space. */
const claimFor = ({ bucket, key }: HomeKey): OperationOutcome => ({
  place: 0,
  code: claimCode,
  found: false,
  value: Buffer.concat([Buffer.from(`${bucket} `), key]),
  revision: 0,
  expiresAtMs: 0,
});

function homeIn({ value }: OperationOutcome): HomeKey {
  const end = value.indexOf(' ');
  return { bucket: value.toString('utf8', 0, end), key: value.subarray(end + 1) };
}

/** Rejects if a claim gets no response. */
export async function claimHome(request: HomeRequest, lookUp: LookUpRecord): Promise<HomeKey> {
  const { identity, firstKey, bucketNames, subjectPrefixes } = request;
  // All claims of an id are in one shard, so that they can share a log entry. The results are stored: never change this.
  const place = { bucketId: gatesBucketId, key: Buffer.from(identity.clientId.toString('hex')) };
  const claim = async (buckets: readonly string[], home: HomeKey): Promise<HomeKey> => {
    const scope = buckets.map((bucket) => [bucket, bytesToMapKey(subjectPrefixes?.get(bucket) ?? emptyBytes)]);
    const response = await lookUp(place, derivedIdentity(identity, ` home ${JSON.stringify(scope)}`), claimFor(home));
    return response === undefined ? claim(buckets, home) : homeIn(response.outcomes[0] as OperationOutcome);
  };
  if (bucketNames.length === 1) return claim(bucketNames, firstKey);
  const [ofFirstBucket, ofAllBuckets] = await Promise.all([
    claim([firstKey.bucket], firstKey),
    claim(bucketNames.toSorted(), firstKey),
  ]);
  // The claim of all buckets only chooses the bucket, because an attempt with fewer buckets does not see it.
  return ofAllBuckets.bucket === firstKey.bucket ? ofFirstBucket : claim([ofAllBuckets.bucket], ofAllBuckets);
}
