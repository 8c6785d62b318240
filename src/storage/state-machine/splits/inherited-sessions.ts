/**
 * Copies parked sessions and their outcome pages to the child of a split, while parent and child serve. The split has
 * ended their epochs, so they no longer change (`parked-sessions.ts`). Until the copy is complete, the child reads them
 * under the id of its ancestor. Each replica copies at its own pace, which no command can observe.
 *
 *   under the system shard's id, kind `SessionCopy`, with the child as index: (source shard:u16 from:u48 below:u48)*
 *   under the child's id, kind `SessionsIncomplete`:                          a placeholder
 *
 * Invariants:
 * 1. Both records are written with the split, and deleted after the last copy. A restart repeats the whole copy.
 * 2. Whatever deletes the records of a source, or replaces or sends the state of the child, first waits in `finish`.
 * 3. If a source is unreadable, only the first record is deleted. A child that has only the second is damaged, and
 *    never takes a session for absent.
 */
import {
  BackgroundPacer,
  type Clock,
  type ForegroundCounter,
  isFileLimitError,
  messageOf,
  type Pacer,
  RingraftError,
  type ShardId,
  systemShardId,
} from '../../../base/index.js';
import type { Engine } from '../../engine/index.js';
import { epochOfKey } from '../records/deduplication-keys.js';
import { isUnreadable, unreadableError } from '../records/isolated-reads.js';
import { isSystemKey, placeholderValue, SystemKind, systemKey, systemRange } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { readPages, readRange, writeBatch } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import { SplitRecordCopier } from './split-record-copier.js';

const readAheadBytes = 256 * 1024;
const recordsPerSlice = 512;
const sourceBytes = 14;

/** The shard under whose id the records of the epochs [`from`, `below`) are stored. */
type SessionSource = { readonly shardId: ShardId; readonly from: number; readonly below: number };

const holds = ({ from, below }: SessionSource, key: Buffer): boolean =>
  epochOfKey(key) >= from && epochOfKey(key) < below;

function encodeSources(sources: readonly SessionSource[]): Buffer {
  const bytes = Buffer.allocUnsafe(sources.length * sourceBytes);
  let offset = 0;
  for (const { shardId, from, below } of sources)
    offset = writeU48(bytes, below, writeU48(bytes, from, bytes.writeUInt16BE(shardId, offset)));
  return bytes;
}

const decodeSources = (bytes: Buffer): readonly SessionSource[] =>
  Array.from({ length: bytes.length / sourceBytes }, (_, i) => ({
    shardId: bytes.readUInt16BE(i * sourceBytes) as ShardId,
    from: bytes.readUIntBE(i * sourceBytes + 2, 6),
    below: bytes.readUIntBE(i * sourceBytes + 8, 6),
  }));

const copyKeyOf = (childShardId: ShardId): Buffer => systemKey(systemShardId, SystemKind.SessionCopy, childShardId);

/** The limit on open files ends the node instead, and its next start repeats the copy. */
const isDamage = (error: unknown): boolean => isUnreadable(error) && !isFileLimitError(error);

export const lostSessionsError = (): Error => unreadableError('the sessions from before a split are incomplete');

/** The caller must call `copier.finish`. */
export async function copyParkedSessions(
  engine: Engine,
  source: SessionSource,
  copier: SplitRecordCopier,
  recordsPerPage: number,
  pacer?: Pacer,
): Promise<void> {
  const range = { ...systemRange(source.shardId, SystemKind.ParkedSession), readAheadBytes };
  const pairVerifier = new PairVerifier(engine);
  for await (const pairs of readPages(engine, range, recordsPerPage)) {
    const inheritedPairs = pairs.filter(([key]) => holds(source, key));
    await pairVerifier.verify(inheritedPairs);
    for (const [key, record] of inheritedPairs) if (copier.add(key, record)) await copier.flush();
    await pacer?.pace();
  }
}

/** The copy to one child. */
export class SessionCopy {
  isLost = false;
  /** Set once other work waits for the copy, which is then no longer paced. */
  isAwaited = false;

  /** `sources` are oldest first. There are none once the copy is complete. */
  constructor(public sources: readonly SessionSource[]) {}

  /** The key under which a record of the child is stored now. Undefined if the record is lost. */
  locate(key: Buffer): Buffer | undefined {
    const isParked = isSystemKey(key) && key[3] === SystemKind.ParkedSession;
    const source = isParked ? this.sources.find((candidate) => holds(candidate, key)) : undefined;
    if (source === undefined) return key;
    if (this.isLost) return undefined;
    return Buffer.concat([systemKey(source.shardId, SystemKind.ParkedSession), key.subarray(4)]);
  }
}

export type InheritedSessionsDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly damagedShards: DamagedShards;
  readonly foregroundActivity: ForegroundCounter;
  /** Makes everything applied durable. */
  readonly sync: () => Promise<void>;
  readonly onFailure: (error: Error) => void;
};

export class InheritedSessions {
  /** By the child's id. A copy that the store's closing or failure has ended stays, and its promise is rejected. */
  private readonly copies = new Map<ShardId, { readonly copy: SessionCopy; readonly ended: Promise<void> }>();
  private isStopped = false;

  constructor(private readonly deps: InheritedSessionsDeps) {}

  /** Repeats the copies that were interrupted. If their list is unreadable, their children open as damaged. */
  async start(): Promise<void> {
    const pairs = await readRange(this.deps.engine, systemRange(systemShardId, SystemKind.SessionCopy)).catch(
      (error: unknown) => (isDamage(error) ? [] : Promise.reject(error)),
    );
    for (const [key, record] of pairs)
      this.run(key.readUIntBE(4, 6) as ShardId, decodeSources(record), Promise.resolve());
  }

  /** Resolves once no copy uses the engine any more. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.allSettled([...this.copies.values()].map(({ ended }) => ended));
  }

  /** The unfinished copy to this shard, if any. */
  copyTo(shardId: ShardId): SessionCopy | undefined {
    return this.copies.get(shardId)?.copy;
  }

  /**
   * Adds the records of a copy to the writes of a split, and starts it once those are durable. `parentCopy` is the copy
   * to the parent, which may itself be the child of a recent split.
   */
  begin(
    parent: SessionSource,
    parentCopy: SessionCopy | undefined,
    childShardId: ShardId,
    pending: PendingWrites,
  ): void {
    pending.put(systemKey(childShardId, SystemKind.SessionsIncomplete), placeholderValue);
    if (parentCopy?.isLost === true) return;
    const olderSources = parentCopy?.sources ?? [];
    const sources = [...olderSources, { ...parent, from: olderSources.at(-1)?.below ?? parent.from }];
    pending.put(copyKeyOf(childShardId), encodeSources(sources));
    // The sync begins after the caller has added the rest of the split to the same batch.
    this.run(childShardId, sources, Promise.resolve().then(this.deps.sync));
  }

  /** Resolves once no copy reads or writes the shard's records. Rejects if the store closes or fails first. */
  async finish(shardId: ShardId): Promise<void> {
    for (;;) {
      const awaited = [...this.copies].filter(
        ([childShardId, { copy }]) => childShardId === shardId || copy.sources.some((s) => s.shardId === shardId),
      );
      if (awaited.length === 0) return;
      for (const [, { copy }] of awaited) copy.isAwaited = true;
      await Promise.all(awaited.map(([, { ended }]) => ended));
    }
  }

  private run(childShardId: ShardId, sources: readonly SessionSource[], ready: Promise<void>): void {
    const copy = new SessionCopy(sources);
    const ended = ready.then(() => this.copyAll(childShardId, copy));
    ended.catch((error: unknown) => {
      if (!this.isStopped) this.deps.onFailure(error instanceof Error ? error : new Error(String(error)));
    });
    this.copies.set(childShardId, { copy, ended });
  }

  private async copyAll(childShardId: ShardId, copy: SessionCopy): Promise<void> {
    const { engine, clock, damagedShards } = this.deps;
    const copier = new SplitRecordCopier(engine, childShardId);
    const pacer = new BackgroundPacer(clock, 'maintenance', this.deps.foregroundActivity);
    const pace = async (): Promise<void> => {
      if (this.isStopped) throw new RingraftError('CLOSED', 'the store is closed');
      if (!copy.isAwaited) await pacer.pace();
    };
    for (const source of copy.sources) {
      try {
        await copyParkedSessions(engine, source, copier, recordsPerSlice, { pace });
      } catch (error) {
        await copier.finish();
        if (!isDamage(error)) throw error;
        copy.isLost = true;
        for (const shardId of [source.shardId, childShardId]) damagedShards.markDamaged(shardId, messageOf(error));
        break;
      }
    }
    await copier.finish();
    const batch = engine.batch();
    batch.delete(copyKeyOf(childShardId));
    if (!copy.isLost) batch.delete(systemKey(childShardId, SystemKind.SessionsIncomplete));
    await writeBatch(batch, false);
    if (!copy.isLost) copy.sources = [];
    this.copies.delete(childShardId);
  }
}
