/**
 * Bounds the memory for the old values that a node reads in order to apply entries, across all its shards.
 *
 * Invariants:
 * 1. Nothing here changes an outcome. It decides only when values are read, and how a leader divides commands among
 *    entries.
 * 2. Entries that do not fit into the shared budget are applied one at a time on the whole node.
 */
import { assert, type ShardId } from '../../../base/index.js';
import type { CommandBatch, KeyName, LogCommand, TransactionStep } from '../../../protocol/wire/index.js';
import type { IndexEntry } from '../records/index-entries.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { ValueReader } from '../values/value-reader.js';
import { assumedValueBytes, dataKeyOf, maxReadBytes, oldValueBytesOf, uncachedKeysOf } from './prefetch.js';
import type { CommandSource } from './prepared-entry.js';

/** A leader starts a new entry when the old values that the commands must read in full would exceed this size. */
export const maxOldValueBytesPerEntry = 16 * 1024 * 1024;
/** The budget for the lookups of all shards together. */
const maxReservedBytes = 2 * maxReadBytes;
/** A lookup of up to this size never waits. */
const negligibleBytes = 64 * 1024;
const maxPrefetchedValueBytes = 4096;
/** The maximum number of keys that are prefetched at a time without checking their sizes first. */
const maxUnsizedPrefetches = 16;

const isWorthPrefetching = (entry: IndexEntry | undefined): boolean =>
  typeof entry === 'object' ? entry.bytes <= maxPrefetchedValueBytes : entry === 'small';

export class OldValueBudget {
  private reservedBytes = 0;
  private unsizedPrefetches = 0;
  /** The queue of entries that are applied one at a time. The first is running. */
  private readonly oversizedQueue: (() => void)[] = [];
  /** Set when the engine is about to close. No further read may start. */
  isStopped = false;
  readonly counters = { entriesAppliedAlone: 0 };

  constructor(
    private readonly shards: ReadonlyMap<ShardId, ShardState>,
    private readonly reader: ValueReader,
    private readonly pipeline: WritePipeline,
  ) {}

  stop(): void {
    this.isStopped = true;
  }

  /**
   * Estimates, from this node's memory, the bytes of old values that replicas will hold to apply a command. `step` is its
   * transaction step, if the caller has decoded it.
   */
  estimateBytes(shardId: ShardId, command: LogCommand, step?: TransactionStep): number {
    const shard = this.shards.get(shardId);
    return shard === undefined ? 0 : oldValueBytesOf(shard, command, step, this.reader);
  }

  /** Divides commands among entries, keeping their order. */
  splitIntoEntries(shardId: ShardId, commands: readonly LogCommand[]): LogCommand[][] {
    const entries: LogCommand[][] = [];
    let entryBytes = Number.POSITIVE_INFINITY;
    for (const command of commands) {
      const bytes = this.estimateBytes(shardId, command);
      if (entryBytes + bytes > maxOldValueBytesPerEntry) {
        entries.push([]);
        entryBytes = 0;
      }
      entries.at(-1)?.push(command);
      entryBytes += bytes;
    }
    return entries;
  }

  /**
   * Prefetches the old values of commands that are not applied yet. If there are many, it reads only the small ones.
   */
  prefetch(shard: ShardState, batch: CommandBatch, sources: readonly CommandSource[]): void {
    const keyNames = uncachedKeysOf(shard, batch, sources, this.reader);
    if (keyNames.length > 0) this.readAhead(keyNames);
  }

  private readAhead(keyNames: readonly KeyName[]): void {
    const { reader } = this;
    if (this.unsizedPrefetches + keyNames.length <= maxUnsizedPrefetches) {
      this.unsizedPrefetches += keyNames.length;
      reader.prefetch(keyNames.map(dataKeyOf), () => {
        this.unsizedPrefetches -= keyNames.length;
      });
      return;
    }
    reader.headReader.readIndexEntries(keyNames, (entries) => {
      const smallKeys = keyNames.filter((_, i) => isWorthPrefetching(entries[i]));
      if (smallKeys.length > 0 && !this.isStopped) reader.prefetch(smallKeys.map(dataKeyOf));
    });
  }

  /**
   * Whether a lookup of this size may start now. The commands may write as much again, so the write pipeline must not
   * be behind.
   */
  admits(bytes: number): boolean {
    if (bytes <= negligibleBytes) return true;
    return bytes <= maxReadBytes && this.reservedBytes + bytes <= maxReservedBytes && !this.pipeline.isBehind;
  }

  /**
   * The bytes to reserve for a lookup without measuring its values first, or undefined if they must be measured. Such
   * guesses use at most half of the budget.
   */
  estimateReservation(bufferedBytes: number, unknownKeyCount: number): number | undefined {
    const bytes = bufferedBytes + unknownKeyCount * assumedValueBytes;
    return this.reservedBytes + bytes <= maxReadBytes && this.admits(bytes) ? bytes : undefined;
  }

  reserve(bytes: number): void {
    this.reservedBytes += bytes;
  }

  release(bytes: number): void {
    this.reservedBytes -= bytes;
    assert(this.reservedBytes >= 0, 'only reserved bytes may be released');
  }

  /**
   * Queues an entry that exceeds the budget. `apply` runs once all earlier queued entries have finished, and must call
   * `finishOversized`.
   */
  enqueueOversized(apply: () => void): void {
    this.counters.entriesAppliedAlone++;
    if (this.oversizedQueue.push(apply) === 1) apply();
  }

  /**
   * Starts the next queued entry. If the shard has a full batch pending, that happens only once the batch is written.
   */
  finishOversized(shard: ShardState): void {
    assert(this.oversizedQueue.length > 0, 'an oversized entry must be queued until it has finished');
    const startNext = (): void => {
      this.oversizedQueue.shift();
      this.oversizedQueue[0]?.();
    };
    if (this.pipeline.hasFullBatch(shard)) this.pipeline.whenWritten(shard, startNext);
    else startNext();
  }
}
