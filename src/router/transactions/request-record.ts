/**
 * Where the outcome of a request is recorded, so that all its attempts find it (docs/internals/protocol.md, "The anchor of
 * a request").
 *
 * A record lies with the request's first key, or with its home (request-home.ts), and is lost to a retry once that key's bucket is replaced. A transaction
 * that writes other buckets would then run again there. So it also has an *anchor*, which depends only on names: its first
 * key in the internal bucket.
 *
 * Invariants:
 * 1. Such a transaction commits only in a step that records it at its anchor, or after the anchor has recorded a *claim*
 *    for its primary key. An ordered bucket needs the claim, because it lies in another shard.
 * 2. A claim is passed over only once its shard has dropped its bucket, and has no outcome of the request that still holds.
 */
import { createHash } from 'node:crypto';
import { type BucketId, emptyBytes, isOrderedKey } from '../../base/index.js';
import { isBucketGone } from '../../protocol/calls/index.js';
import {
  claimCode,
  gatesBucketId,
  isClaim,
  isSameKey,
  type KeyName,
  type OperationOutcome,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';
import type { RequestIdentity } from './steps.js';

export type RequestAnchor = {
  /** The name of the first key's bucket, and that key as the caller gave it. */
  readonly bucket: string;
  readonly key: Buffer;
  /** The `encodeBucketIds` of the buckets that it writes. Empty if it only looks for the outcome of an earlier attempt. */
  readonly writtenBuckets: Buffer;
};

/** Returns what is recorded at a key under an identity. If nothing is, it records `outcome`, if that is given. */
export type LookUpRecord = (
  key: KeyName,
  identity: RequestIdentity,
  outcome?: OperationOutcome,
) => Promise<TransactionStepResponse | undefined>;

/** Every client derives the same identity. The results are stored: never change this. */
export function derivedIdentity({ clientId, sequence }: RequestIdentity, label = ''): RequestIdentity {
  const digest = createHash('sha256').update(clientId).update(` ${sequence}${label}`).digest();
  return { clientId: digest.subarray(0, 8), sequence };
}

const isSession = ({ ackedBelow }: RequestIdentity): boolean => ackedBelow !== undefined;

const claimFor = ({ bucketId, key }: KeyName): OperationOutcome => ({
  place: 0,
  code: claimCode,
  found: false,
  value: key,
  revision: bucketId,
  expiresAtMs: 0,
});

function claimedKeyOf({ outcomes }: TransactionStepResponse): KeyName {
  const [{ revision, value }] = outcomes as readonly [OperationOutcome];
  return { bucketId: revision as BucketId, key: value };
}

/** A user's key in an ordered bucket may itself begin with the prefix that other buckets refuse. */
const anchorKeyOf = ({ key }: RequestAnchor): KeyName => ({
  bucketId: gatesBucketId,
  key: isOrderedKey(key) ? key.subarray(1) : key,
});

export class RequestRecord {
  /** Whether `askAnchor` must come before the next attempt. */
  mustAskAnchor = false;
  /** The identity at the anchor. It changes whenever a claim is passed over. */
  private anchorIdentity: RequestIdentity;

  /** `primaryKey` is undefined if a bucket of the request does not exist. */
  constructor(
    private identity: RequestIdentity,
    private readonly anchor?: RequestAnchor,
    private readonly primaryKey?: KeyName,
  ) {
    this.anchorIdentity = this.beginAtAnchor();
  }

  private beginAtAnchor(): RequestIdentity {
    const { identity, anchor } = this;
    this.mustAskAnchor = anchor !== undefined && !this.isAnchorInPrimaryShard;
    // A session belongs to the bucket's name already.
    return anchor === undefined || isSession(identity)
      ? identity
      : derivedIdentity(identity, ` anchor ${anchor.bucket}`);
  }

  private get isAnchorInPrimaryShard(): boolean {
    return this.primaryKey !== undefined && !isOrderedKey(this.primaryKey.key);
  }

  /** The identity of the record in the first key's own bucket. A session has one outcome in a shard, which is the anchor's. */
  private get identityInBucket(): RequestIdentity {
    return isSession(this.identity) ? derivedIdentity(this.identity, ' bucket') : this.identity;
  }

  /** The identity for the steps that the primary shard gets. */
  get identityAtPrimary(): RequestIdentity {
    const { anchor } = this;
    if (anchor === undefined) return this.identity;
    if (!isSession(this.anchorIdentity)) return this.withAnchor(anchor, this.identityInBucket.clientId);
    return this.isAnchorInPrimaryShard ? this.anchorIdentity : this.identityInBucket;
  }

  /** The identity at the anchor, together with the client id in the first bucket if that is not empty. */
  private withAnchor({ writtenBuckets }: RequestAnchor, clientId: Buffer): RequestIdentity {
    const { anchorIdentity } = this;
    return {
      clientId,
      sequence: anchorIdentity.sequence,
      anchorClient: anchorIdentity.clientId,
      anchorBuckets: writtenBuckets,
    };
  }

  /** Continues under another identity, because a shard has recorded under this one that a uniqueness check is missing. */
  advance(): void {
    this.identity = derivedIdentity(this.identity);
    // A session has recorded the refusal in place of the anchor. Any other anchor still waits for the outcome.
    if (isSession(this.anchorIdentity)) this.anchorIdentity = this.beginAtAnchor();
  }

  onClaimFound(): void {
    this.mustAskAnchor = this.anchor !== undefined;
  }

  /**
   * Returns the outcome of an earlier attempt, or the claim of one that may still commit. Returns undefined if the request
   * may run at its primary key.
   */
  async askAnchor(lookUp: LookUpRecord): Promise<TransactionStepResponse | undefined> {
    const { anchor, primaryKey } = this;
    if (anchor === undefined) return undefined;
    const needsClaim = primaryKey !== undefined && !this.isAnchorInPrimaryShard && anchor.writtenBuckets.length > 0;
    for (; ; this.anchorIdentity = derivedIdentity(this.anchorIdentity, ' claim')) {
      const isInSession = isSession(this.anchorIdentity);
      const identity = isInSession ? this.anchorIdentity : this.withAnchor(anchor, emptyBytes);
      const response = await lookUp(anchorKeyOf(anchor), identity, needsClaim ? claimFor(primaryKey) : undefined);
      if (response === undefined) break;
      if (!isClaim(response)) return response;
      const claimedKey = claimedKeyOf(response);
      if (primaryKey !== undefined && isSameKey(claimedKey, primaryKey)) break;
      try {
        return (await lookUp(claimedKey, isInSession ? this.identityInBucket : identity)) ?? response;
      } catch (error) {
        if (!isBucketGone(error)) throw error;
      }
    }
    this.mustAskAnchor = false;
    return undefined;
  }
}
