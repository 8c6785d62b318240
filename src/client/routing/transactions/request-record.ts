/**
 * Where the outcome of a request is recorded, so that all its attempts find it (docs/internals/protocol.md, "The home of
 * a request").
 *
 * A record lies with the request's first key, and is lost to a retry once that key's bucket is replaced. A transaction
 * over several buckets would then run again in the others. So it also has a *home*, which depends only on names: its first
 * key in the internal bucket.
 *
 * Invariants:
 * 1. Such a transaction commits only in a step that records it at its home, or after the home has recorded a *claim*
 *    for its primary key. An ordered bucket needs the claim, because it lies in another shard.
 * 2. A claim is passed over only once its shard has dropped its bucket without an outcome of the request.
 */
import { createHash } from 'node:crypto';
import { type BucketId, isOrderedKey } from '../../../base/index.js';
import {
  claimCode,
  gatesBucketId,
  isClaim,
  isSameKey,
  type KeyName,
  type OperationOutcome,
  type TransactionStepResponse,
} from '../../../protocol/wire/index.js';
import { isBucketGone } from '../../core/index.js';
import type { RequestIdentity } from './steps.js';

export type RequestHome = {
  /** The name of the first key's bucket, and that key as the caller gave it. */
  readonly bucket: string;
  readonly key: Buffer;
  /** False if the request only looks for the outcome of an earlier attempt that had more buckets. */
  readonly isWritten: boolean;
};

/** Returns what is recorded at a key under an identity. If nothing is, it records `outcome`, if that is given. */
export type LookUpRecord = (
  key: KeyName,
  identity: RequestIdentity,
  outcome?: OperationOutcome,
) => Promise<TransactionStepResponse | undefined>;

/** Every client derives the same identity. The results are stored: never change this. */
function derivedIdentity({ clientId, sequence }: RequestIdentity, label = ''): RequestIdentity {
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
const homeKeyOf = ({ key }: RequestHome): KeyName => ({
  bucketId: gatesBucketId,
  key: isOrderedKey(key) ? key.subarray(1) : key,
});

export class RequestRecord {
  /** Whether `askHome` must come before the next attempt. */
  mustAskHome = false;
  /** The identity at the home. It changes whenever a claim is passed over. */
  private homeIdentity: RequestIdentity;

  /** `primaryKey` is undefined if a bucket of the request does not exist. */
  constructor(
    private identity: RequestIdentity,
    private readonly home?: RequestHome,
    private readonly primaryKey?: KeyName,
  ) {
    this.homeIdentity = this.beginAtHome();
  }

  private beginAtHome(): RequestIdentity {
    const { identity, home } = this;
    this.mustAskHome = home !== undefined && !this.isHomeInPrimaryShard;
    // A session belongs to the bucket's name already.
    return home === undefined || isSession(identity) ? identity : derivedIdentity(identity, ` home ${home.bucket}`);
  }

  private get isHomeInPrimaryShard(): boolean {
    return this.primaryKey !== undefined && !isOrderedKey(this.primaryKey.key);
  }

  /** The identity of the record in the first key's own bucket. A session has one outcome in a shard, which is the home's. */
  private get identityInBucket(): RequestIdentity {
    return isSession(this.identity) ? derivedIdentity(this.identity, ' bucket') : this.identity;
  }

  /** The identity for the steps that the primary shard gets. */
  get identityAtPrimary(): RequestIdentity {
    const { home, homeIdentity } = this;
    if (home === undefined) return this.identity;
    if (!this.isHomeInPrimaryShard) return this.identityInBucket;
    if (isSession(homeIdentity)) return homeIdentity;
    const { clientId, sequence } = this.identityInBucket;
    return { clientId, sequence, homeClient: homeIdentity.clientId, recordsAtHome: home.isWritten };
  }

  /** Continues under another identity, because a shard has recorded under this one that a uniqueness check is missing. */
  advance(): void {
    this.identity = derivedIdentity(this.identity);
    this.homeIdentity = this.beginAtHome();
  }

  onClaimFound(): void {
    this.mustAskHome = this.home !== undefined;
  }

  /**
   * Returns the outcome of an earlier attempt, or the claim of one that may still commit. Returns undefined if the request
   * may run at its primary key.
   */
  async askHome(lookUp: LookUpRecord): Promise<TransactionStepResponse | undefined> {
    const { home, primaryKey } = this;
    if (home === undefined) return undefined;
    const ownClaim = primaryKey === undefined || this.isHomeInPrimaryShard ? undefined : claimFor(primaryKey);
    for (; ; this.homeIdentity = derivedIdentity(this.homeIdentity, ' claim')) {
      const response = await lookUp(homeKeyOf(home), this.homeIdentity, ownClaim);
      if (response === undefined) break;
      if (!isClaim(response)) return response;
      const claimedKey = claimedKeyOf(response);
      if (primaryKey !== undefined && isSameKey(claimedKey, primaryKey)) break;
      try {
        return (await lookUp(claimedKey, this.identityInBucket)) ?? response;
      } catch (error) {
        if (!isBucketGone(error)) throw error;
      }
    }
    this.mustAskHome = false;
    return undefined;
  }
}
