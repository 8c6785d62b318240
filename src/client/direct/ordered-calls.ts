/**
 * The operations of ordered buckets that treat markers as JetStream does. They serve the JetStream API and the copying of
 * a JetStream bucket. All other operations reach an ordered bucket through the client's usual methods.
 */
import { assert, emptyBytes } from '../../base/index.js';
import {
  ConditionKind,
  decodeVersions,
  encodeRestored,
  encodeSkip,
  type MapBucket,
  type Mark,
  type Operation,
  OperationKind,
  type Version,
  type VersionPage,
} from '../../protocol/wire/index.js';
import type { Batches, BatchOf } from './batches.js';
import { checkedRevision, placedIn, readOperation, writeOperation } from './operation-builder.js';
import type { Submit } from './transactions/steps.js';
import type { Key, Settled, WriteOptions } from './types.js';
import { readVersionPage, type VersionPagesParts } from './version-pages.js';

export type OrderedCallsParts = VersionPagesParts & { readonly batches: Batches; readonly submit: Submit };

/** Unlike elsewhere, `ifRevision` also matches a marker, and 0 does not. */
export type OrderedWriteOptions = Pick<WriteOptions, 'ifRevision' | 'requestId' | 'ttlMs'>;

/** Drops the versions of a key whose revisions are below `below`. More than `maxCount` of them are a CONFLICT. */
export type Trim = { readonly key: Key; readonly below: number; readonly maxCount?: number };

export type ReplayedVersion = Version & {
  readonly key: Key;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
};

/** The methods that take a `MapBucket` reject with NOT_FOUND if it was removed, even if another has its name now. */
export class OrderedCalls {
  constructor(private readonly parts: OrderedCallsParts) {}

  /** The key's newest version, which may be a marker. The read is linearizable. */
  async last(bucket: MapBucket, key: Key): Promise<Version | undefined> {
    const operation = readOperation(bucket.id, key, { consistency: 'linearizable' }, OperationKind.History);
    operation.condition = ConditionKind.LastRevision;
    const { found, value } = await this.parts.submit(placedIn(bucket, operation), this.parts.timeoutMs);
    return found ? decodeVersions(value).versions[0] : undefined;
  }

  /** Writes a value, or a marker whether or not the key exists. Returns the revision. */
  async write(bucket: MapBucket, key: Key, what: Buffer | Mark, options: OrderedWriteOptions): Promise<number> {
    const operation =
      typeof what === 'number'
        ? writeOperation(OperationKind.Delete, bucket.id, key, Buffer.of(what), options)
        : writeOperation(OperationKind.Put, bucket.id, key, what, options);
    if (options.ifRevision !== undefined) operation.condition = ConditionKind.LastRevision;
    return (await this.parts.submit(placedIn(bucket, operation), this.parts.timeoutMs)).revision;
  }

  /** Returns the number of dropped versions for each key. */
  trim(bucket: MapBucket, trims: readonly Trim[]): Promise<Settled<number>[]> {
    const build = (at: number): Operation => {
      const { key, below, maxCount } = trims[at] as Trim;
      const value = maxCount === undefined ? emptyBytes : Buffer.of(Math.min(maxCount, 0xff));
      return { ...writeOperation(OperationKind.Trim, bucket.id, key, value, {}), expectedRevision: below };
    };
    return this.parts.batches.runOn(bucket, trims.length, this.batchOf(build), ({ number }) => number);
  }

  /**
   * Writes versions with their own revisions and times, in ascending order, to a bucket whose newest revision is `after`.
   * A version that does not directly follow its predecessor fails with CONFLICT, whose `revision` is the bucket's newest.
   * That happens after a write of another client, and when a retry has changed the order.
   */
  replay(bucket: MapBucket, after: number, versions: readonly ReplayedVersion[]): Promise<Settled<void>[]> {
    const build = (at: number): Operation => {
      const { key, expiresAtMs, ...version } = versions[at] as ReplayedVersion;
      const value = encodeRestored({ versions: [version], expiresAtMs });
      const expectedRevision = checkedRevision(versions[at - 1]?.revision ?? after, 0);
      return { ...writeOperation(OperationKind.Replay, bucket.id, key, value, {}), expectedRevision };
    };
    return this.parts.batches.runOn(bucket, versions.length, this.batchOf(build), () => {});
  }

  /** Like `replay`, for revisions without versions: the bucket's newest revision goes from `after` to `revision`. */
  async skip(bucket: MapBucket, after: number, revision: number): Promise<void> {
    // The key only routes the operation.
    const operation = writeOperation(OperationKind.Replay, bucket.id, 'skip', encodeSkip(revision), {});
    operation.expectedRevision = checkedRevision(after, 0);
    await this.parts.submit(placedIn(bucket, operation), this.parts.timeoutMs);
  }

  /** See `readVersionPage`. */
  versions(bucket: MapBucket, after: number, maxCount: number): Promise<VersionPage> {
    return readVersionPage(this.parts, bucket, after, maxCount);
  }

  private batchOf(build: BatchOf['build']): BatchOf {
    return { build, optionsAt: () => ({}) };
  }
}

/** These calls are not part of the public type `RingraftClient`, which programs may implement. */
export function orderedCallsOf(client: object): OrderedCalls {
  const { ordered } = client as { readonly ordered?: OrderedCalls };
  assert(ordered !== undefined, 'only a direct client has the calls of ordered buckets');
  return ordered;
}
