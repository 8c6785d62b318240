/**
 * The oracle for client responses: every change that a cluster's state machines applied. The first replica to apply a
 * change records it, and the others must agree. A rollback, a forced recovery or a new cluster starts another timeline.
 */
import type { BucketId } from '../../../../src/base/index.js';
import type { MapBucket } from '../../../../src/protocol/wire/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { OracleSequence } from './sequence.js';

export type OracleVersion = {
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

export type OracleChange = Omit<OracleVersion, 'appliedMs' | 'index'>;

const neverWritten: OracleVersion = {
  revision: 0,
  value: undefined,
  expiresAtMs: 0,
  appliedMs: 0,
  isRestored: false,
  index: 0,
};

export class BucketOracle {
  readonly keys = new Map<string, readonly OracleVersion[]>();
  /** All settings that the bucket has had, oldest first. */
  settingsHistory: readonly MapBucket[] = [];
  isRemoved = false;
  /** Empty unless the bucket is ordered. */
  sequence = new OracleSequence();

  /** Returns false if another replica has applied the change before. */
  record(key: string, version: OracleVersion): boolean {
    const versions = this.keys.get(key) ?? [];
    const lastVersion = versions.at(-1);
    if (lastVersion === undefined || version.revision > lastVersion.revision) {
      this.keys.set(key, [...versions, version]);
      return true;
    }
    const existing = versions.find(({ revision }) => revision === version.revision);
    if (existing !== undefined && existing.value === version.value) return false;
    throw new Violation(
      'replicas',
      `${key} gets ${describeVersion(version)} after ${versions.map(describeVersion).join(', ')}`,
    );
  }

  versionsOf(key: string): readonly OracleVersion[] {
    return this.keys.get(key) ?? [];
  }

  newestVersion(key: string): OracleVersion {
    return this.versionsOf(key).at(-1) ?? neverWritten;
  }

  /** The version before the one with this revision. */
  versionBefore(key: string, revision: number): OracleVersion {
    return this.versionsOf(key).findLast((version) => version.revision < revision) ?? neverWritten;
  }

  /** What the key held at that time, and all later versions. */
  versionsSince(key: string, fromMs: number): readonly OracleVersion[] {
    const versions = this.versionsOf(key);
    const index = versions.findLastIndex(({ appliedMs }) => appliedMs < fromMs);
    return index < 0 ? [neverWritten, ...versions] : versions.slice(index);
  }

  get liveKeys(): readonly string[] {
    return [...this.keys.keys()].filter((key) => this.newestVersion(key).value !== undefined);
  }
}

export class Timeline {
  readonly buckets = new Map<BucketId, BucketOracle>();
  /** Workloads never write a value twice. */
  readonly values = new Set<string>();

  bucket(id: BucketId): BucketOracle {
    const bucket = this.buckets.get(id) ?? new BucketOracle();
    this.buckets.set(id, bucket);
    return bucket;
  }

  /** Truncates to the entries that a forced recovery kept in each shard. */
  truncate(keptIndex: (key: Buffer) => number): void {
    this.values.clear();
    for (const bucket of this.buckets.values()) {
      const { keys, sequence } = bucket;
      bucket.sequence = sequence.copyUpTo(keptIndex(sequence.prefix));
      for (const [key, versions] of keys) {
        const lastKeptIndex = keptIndex(Buffer.concat([sequence.prefix, Buffer.from(key, 'latin1')]));
        const keptVersions = versions.filter(({ index }) => index <= lastKeptIndex);
        keys.set(key, keptVersions);
        for (const { value } of keptVersions) if (value !== undefined) this.values.add(value);
      }
    }
  }

  /** A timeline with the same past. */
  fork(): Timeline {
    const fork = new Timeline();
    for (const value of this.values) fork.values.add(value);
    for (const [id, { keys, settingsHistory, isRemoved, sequence }] of this.buckets) {
      const bucket = fork.bucket(id);
      Object.assign(bucket, { settingsHistory, isRemoved, sequence: sequence.copyUpTo() });
      for (const [key, versions] of keys) bucket.keys.set(key, versions);
    }
    return fork;
  }
}

/** `kept` is the timeline that the recovery began. */
export type ForcedRecovery = { readonly atMs: number; readonly keptTimeline: Timeline };

export const formatValue = (value: string | undefined): string => value?.replace(/,"pad":"x*"/, '') ?? 'nothing';

export const describeVersion = ({ value, revision, appliedMs }: OracleVersion): string =>
  `${formatValue(value)} (revision ${revision}, ${appliedMs.toFixed(1)} ms)`;
