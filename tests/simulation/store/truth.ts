/**
 * The oracle for client responses: every change that a cluster's state machines applied. The first replica to apply a
 * change records it, and the others must agree. A rollback, a forced recovery or a new cluster starts another timeline.
 */
import type { BucketId } from '../../../src/base/index.js';
import type { MapBucket } from '../../../src/protocol/wire/index.js';
import { Violation } from '../checks.js';
import { Sequence } from './sequence.js';

export type Version = {
  readonly revision: number;
  /** Undefined if the key was removed. */
  readonly value: string | undefined;
  readonly expiresAtMs: number;
  /** The world time of the first application. The change was committed by then, so a later read must show it. */
  readonly appliedMs: number;
  readonly isRestored: boolean;
  /** The index of the log entry that made the change. */
  readonly index: number;
};

export type Change = Omit<Version, 'appliedMs' | 'index'>;

const neverWritten: Version = {
  revision: 0,
  value: undefined,
  expiresAtMs: 0,
  appliedMs: 0,
  isRestored: false,
  index: 0,
};

export class BucketTruth {
  readonly keys = new Map<string, readonly Version[]>();
  /** All settings that the bucket has had, oldest first. */
  settings: readonly MapBucket[] = [];
  isRemoved = false;
  /** Empty unless the bucket is ordered. */
  sequence = new Sequence();

  /** Returns false if another replica has applied the change before. */
  record(key: string, version: Version): boolean {
    const versions = this.keys.get(key) ?? [];
    const last = versions.at(-1);
    if (last === undefined || version.revision > last.revision) {
      this.keys.set(key, [...versions, version]);
      return true;
    }
    const known = versions.find(({ revision }) => revision === version.revision);
    if (known !== undefined && known.value === version.value) return false;
    throw new Violation('replicas', `${key} gets ${describe(version)} after ${versions.map(describe).join(', ')}`);
  }

  versionsOf(key: string): readonly Version[] {
    return this.keys.get(key) ?? [];
  }

  newest(key: string): Version {
    return this.versionsOf(key).at(-1) ?? neverWritten;
  }

  /** The version before the one with this revision. */
  before(key: string, revision: number): Version {
    return this.versionsOf(key).findLast((version) => version.revision < revision) ?? neverWritten;
  }

  /** What the key held at that time, and all later versions. */
  since(key: string, fromMs: number): readonly Version[] {
    const versions = this.versionsOf(key);
    const at = versions.findLastIndex(({ appliedMs }) => appliedMs < fromMs);
    return at < 0 ? [neverWritten, ...versions] : versions.slice(at);
  }

  get liveKeys(): readonly string[] {
    return [...this.keys.keys()].filter((key) => this.newest(key).value !== undefined);
  }
}

export class Timeline {
  readonly buckets = new Map<BucketId, BucketTruth>();
  /** Workloads never write a value twice. */
  readonly values = new Set<string>();

  bucket(id: BucketId): BucketTruth {
    const bucket = this.buckets.get(id) ?? new BucketTruth();
    this.buckets.set(id, bucket);
    return bucket;
  }

  /** Truncates to the entries that a forced recovery kept in each shard. */
  cut(keptIndex: (key: Buffer) => number): void {
    this.values.clear();
    for (const bucket of this.buckets.values()) {
      const { keys, sequence } = bucket;
      bucket.sequence = sequence.upTo(keptIndex(sequence.prefix));
      for (const [key, versions] of keys) {
        const last = keptIndex(Buffer.concat([sequence.prefix, Buffer.from(key, 'latin1')]));
        const kept = versions.filter(({ index }) => index <= last);
        keys.set(key, kept);
        for (const { value } of kept) if (value !== undefined) this.values.add(value);
      }
    }
  }

  /** A timeline with the same past. */
  fork(): Timeline {
    const fork = new Timeline();
    for (const value of this.values) fork.values.add(value);
    for (const [id, { keys, settings, isRemoved, sequence }] of this.buckets) {
      const bucket = fork.bucket(id);
      Object.assign(bucket, { settings, isRemoved, sequence: sequence.upTo() });
      for (const [key, versions] of keys) bucket.keys.set(key, versions);
    }
    return fork;
  }
}

/** `kept` is the timeline that the recovery began. */
export type ForcedRecovery = { readonly atMs: number; readonly kept: Timeline };

export const shown = (value: string | undefined): string => value?.replace(/,"pad":"x*"/, '') ?? 'nothing';

export const describe = ({ value, revision, appliedMs }: Version): string =>
  `${shown(value)} (revision ${revision}, ${appliedMs.toFixed(1)} ms)`;
