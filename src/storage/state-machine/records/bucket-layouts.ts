/**
 * How the records of sharded and of ordered buckets differ. Code asks `layoutOf` for the property that it depends on,
 * and not whether a key is ordered. `KeyWriter.writerOf` makes the same choice for writes.
 */
import { emptyBytes, isOrderedKey, orderedPrefixBytes } from '../../../base/index.js';
import { KeyChange, type KeyPlan, Mark } from '../../../protocol/wire/index.js';
import { followsRule } from '../formats/entry-rules.js';
import { newestVersionIn, versionsAfterWrite } from './ordered-versions.js';
import {
  contentBytesOf,
  decodeValue,
  encodedValueBytes,
  type StoredValue,
  valueIn,
  writeValue,
} from './stored-values.js';
import { encodeHistoryAfter, encodeVersionList, hasExpired, isRemoved, removedKeyExpiryMs } from './versions.js';

type BucketLayout = {
  /** The length of the prefix that a stored key has before the user's key. */
  readonly prefixBytes: number;
  /** Whether revisions come from the bucket's own sequence, so that they cannot be compared with the shard's. */
  readonly hasOwnRevisions: boolean;
  /** Whether a removal leaves a marker that clients see. */
  readonly hasMarkers: boolean;
  /** Whether every version has its write time. */
  readonly hasWriteTimes: boolean;
  /** Whether every write needs the key's whole old record. */
  readonly needsOldRecord: boolean;
  /** Whether the record of a removed key is never reclaimed if its bucket has no TTL. */
  isPermanent(removedValue: StoredValue): boolean;
  /** Whether the key would count more towards a quota after the write. */
  growsQuotaUsage(
    write: Pick<KeyPlan, 'value' | 'maxVersions'>,
    previous: StoredValue,
    shard: { readonly timeMs: number; readonly featureLevel: number },
  ): boolean;
  /**
   * The value that the layout's writer would store for a plan that is not applied yet, or undefined if the key would be
   * gone. `ordinal` numbers such plans within their bucket, from 1.
   */
  settledValue(
    plan: KeyPlan,
    previous: StoredValue | undefined,
    shard: { readonly timeMs: number; readonly revision: number },
    ordinal: number,
  ): StoredValue | undefined;
};

function storedValueOf(revision: number, expiresAtMs: number, value: Buffer, versions: Buffer): StoredValue {
  const encoded = Buffer.alloc(encodedValueBytes(expiresAtMs, value, false, versions));
  writeValue(encoded, 0, revision, expiresAtMs, value, false, versions);
  return decodeValue(encoded);
}

export const shardedLayout: BucketLayout = {
  prefixBytes: 0,
  hasOwnRevisions: false,
  hasMarkers: false,
  hasWriteTimes: false,
  needsOldRecord: false,

  isPermanent: () => false,

  growsQuotaUsage({ value: { length }, maxVersions }, previous, { timeMs, featureLevel }) {
    const keepsVersions = maxVersions > 1;
    if (!followsRule(featureLevel, 'exactQuotas')) return keepsVersions || length > valueIn(previous).length;
    const header = { writtenAtMs: timeMs, kind: KeyChange.Put };
    const versions = keepsVersions
      ? encodeHistoryAfter(header, length, previous, maxVersions, Number(hasExpired(previous, timeMs)))
      : emptyBytes;
    return length + versions.length > contentBytesOf(previous);
  },

  settledValue({ isRemoved: isDelete, value, expiresAtMs, maxVersions }, previous, { revision, timeMs }) {
    const keepsVersions = maxVersions > 1;
    // The key was already removed, so nothing changes.
    if (isDelete && (previous === undefined || isRemoved(previous))) return keepsVersions ? previous : undefined;
    const isExpired = previous !== undefined && hasExpired(previous, timeMs);
    const expiryRevision = isExpired && !isDelete && keepsVersions ? revision + 1 : 0;
    const kind = isDelete ? (isExpired ? KeyChange.Expire : KeyChange.Delete) : KeyChange.Put;
    const versions = keepsVersions
      ? encodeHistoryAfter({ writtenAtMs: timeMs, kind }, value.length, previous, maxVersions, expiryRevision)
      : emptyBytes;
    if (isDelete && versions.length === 0) return undefined;
    return storedValueOf(
      Math.max(revision, expiryRevision) + 1,
      isDelete ? removedKeyExpiryMs : expiresAtMs,
      value,
      versions,
    );
  },
};

const orderedLayout: BucketLayout = {
  prefixBytes: orderedPrefixBytes,
  hasOwnRevisions: true,
  hasMarkers: true,
  hasWriteTimes: true,
  needsOldRecord: true,

  isPermanent: (removedValue) => (newestVersionIn(removedValue).mark ?? Mark.Plain) < Mark.Transient,

  growsQuotaUsage({ value, maxVersions }, previous, { timeMs }) {
    const version = { revision: 0, writtenAtMs: timeMs, kind: KeyChange.Put, value };
    const versions = encodeVersionList(versionsAfterWrite(version, previous, maxVersions, timeMs));
    return value.length + versions.length > contentBytesOf(previous);
  },

  settledValue({ isRemoved: isDelete, value, expiresAtMs, maxVersions }, previous, shard, ordinal) {
    if (isDelete && (previous === undefined || isRemoved(previous))) return previous;
    // No two versions may share a revision, and no revision of the bucket is above the shard's.
    const revision = shard.revision + ordinal;
    const version = { revision, writtenAtMs: shard.timeMs, kind: isDelete ? KeyChange.Delete : KeyChange.Put, value };
    const versions = encodeVersionList(versionsAfterWrite(version, previous, maxVersions, shard.timeMs));
    return storedValueOf(revision, isDelete ? removedKeyExpiryMs : expiresAtMs, value, versions);
  },
};

/** The layout of the key's bucket. It follows from the key alone, because applying must not depend on the cluster map. */
export const layoutOf = (key: Buffer): BucketLayout => (isOrderedKey(key) ? orderedLayout : shardedLayout);
