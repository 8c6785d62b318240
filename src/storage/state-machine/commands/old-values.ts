/**
 * Bounds the memory for the old values that a node reads in order to apply entries, across all its shards.
 *
 * Invariants:
 * 1. Nothing here changes an outcome. It decides only when values are read, and how a leader divides commands among
 *    entries.
 * 2. Entries that do not fit into the shared budget are applied one at a time on the whole node.
 */
import type { ShardId } from '../../../base/index.js';
import type { Command, CommandBatch, KeyName } from '../../../protocol/wire/index.js';
import type { IndexEntry } from '../records/index-entries.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { Reader } from '../values/reader.js';
import { dataKeyOf, keptBytesOf, maxReadBytes, unknownKeysOf, unsizedBytes } from './prefetch.js';

/** A leader starts a new entry when the old values that the commands must read in full would exceed this size. */
export const maxEntryOldBytes = 16 * 1024 * 1024;
/** The budget for the lookups of all shards together. */
const maxSharedBytes = 2 * maxReadBytes;
/** A lookup of up to this size never waits. */
const negligibleBytes = 64 * 1024;
const maxPrefetchedValueBytes = 4096;
/** The maximum number of keys that are prefetched at a time without checking their sizes first. */
const maxUnsizedPrefetches = 16;

const isWorthPrefetching = (entry: IndexEntry | undefined): boolean =>
  typeof entry === 'object' ? entry.bytes <= maxPrefetchedValueBytes : entry === 'small';

export class OldValues {
  private sharedBytes = 0;
  private unsizedPrefetches = 0;
  /** The queue of entries that are applied one at a time. The first is running. */
  private readonly turns: (() => void)[] = [];
  /** Set when the engine is about to close. No further read may start. */
  isStopped = false;
  readonly counters = { entriesAppliedAlone: 0 };

  constructor(
    private readonly shards: ReadonlyMap<ShardId, ShardState>,
    private readonly reader: Reader,
    private readonly pipeline: WritePipeline,
  ) {}

  /** Estimates, from this node's memory, the bytes of old values that replicas will hold to apply a command. */
  bytesFor(shardId: ShardId, command: Command): number {
    const shard = this.shards.get(shardId);
    return shard === undefined ? 0 : keptBytesOf(shard, command, this.reader);
  }

  /** Divides commands among entries, keeping their order. */
  divide(shardId: ShardId, commands: readonly Command[]): Command[][] {
    const entries: Command[][] = [];
    let entryBytes = Number.POSITIVE_INFINITY;
    for (const command of commands) {
      const bytes = this.bytesFor(shardId, command);
      if (entryBytes + bytes > maxEntryOldBytes) {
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
  foresee(shard: ShardState, batch: CommandBatch): void {
    const names = unknownKeysOf(shard, batch, this.reader);
    if (names.length > 0) this.readAhead(names);
  }

  private readAhead(names: readonly KeyName[]): void {
    const { reader } = this;
    if (this.unsizedPrefetches + names.length <= maxUnsizedPrefetches) {
      this.unsizedPrefetches += names.length;
      reader.foresee(names.map(dataKeyOf), () => {
        this.unsizedPrefetches -= names.length;
      });
      return;
    }
    reader.heads.entries(names, (entries) => {
      const small = names.filter((_, at) => isWorthPrefetching(entries[at]));
      if (small.length > 0 && !this.isStopped) reader.foresee(small.map(dataKeyOf));
    });
  }

  /**
   * Whether a lookup of this size may start now. The commands may write as much again, so the write pipeline must not
   * be behind.
   */
  admits(bytes: number): boolean {
    if (bytes <= negligibleBytes) return true;
    return bytes <= maxReadBytes && this.sharedBytes + bytes <= maxSharedBytes && !this.pipeline.isBehind;
  }

  /**
   * The bytes to reserve for a lookup without measuring its values first, or undefined if they must be measured. Such
   * guesses use at most half of the budget.
   */
  guess(heldBytes: number, unknownKeys: number): number | undefined {
    const bytes = heldBytes + unknownKeys * unsizedBytes;
    return this.sharedBytes + bytes <= maxReadBytes && this.admits(bytes) ? bytes : undefined;
  }

  reserve(bytes: number): void {
    this.sharedBytes += bytes;
  }

  release(bytes: number): void {
    this.sharedBytes -= bytes;
  }

  /**
   * Queues an entry that exceeds the budget. `apply` runs once all earlier queued entries have finished, and must call
   * `endTurn`.
   */
  inTurn(apply: () => void): void {
    this.counters.entriesAppliedAlone++;
    if (this.turns.push(apply) === 1) apply();
  }

  /**
   * Starts the next queued entry. If the shard has a full batch pending, that happens only once the batch is written.
   */
  endTurn(shard: ShardState): void {
    const next = (): void => {
      this.turns.shift();
      this.turns[0]?.();
    };
    if (this.pipeline.hasFullBatch(shard)) this.pipeline.whenWritten(shard, next);
    else next();
  }
}
