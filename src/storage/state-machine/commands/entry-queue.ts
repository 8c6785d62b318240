/**
 * Queues committed entries, and passes them to the applier once the old values that they depend on are read.
 *
 * Invariants:
 * 1. A shard's entries are applied in the order of the calls, whatever has to be looked up first.
 * 2. Nothing is applied on a guess: once an entry needs a value that cannot be read, the shard applies nothing more.
 */
import { messageOf } from '../../../base/index.js';
import type { SplitRecord } from '../../../protocol/wire/index.js';
import type { RaftEntry } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { ShardState } from '../shards/shard-state.js';
import type { ValueReader } from '../values/value-reader.js';
import type { AppliedEntry, Applier } from './apply.js';
import { splitRecordIn } from './effects/split.js';
import type { OldValueBudget } from './old-value-budget.js';
import { emptyPrefetch, maxReadBytes, needsPrefetch, Prefetch } from './prefetch.js';
import { type PreparedEntry, prepareEntry } from './prepared-entry.js';

/**
 * Called once the effects of the entries are visible to reads. It is called several times around a split, and when old
 * values are large.
 */
type AppliedCallback = (applied: readonly AppliedEntry[]) => void;

/** See `Splitter`. */
export type SplitApplier = {
  apply(
    shard: ShardState,
    entry: PreparedEntry,
    splitRecord: SplitRecord,
    onApplied: (applied?: readonly AppliedEntry[]) => void,
  ): void;
};

export class EntryQueue {
  constructor(
    private readonly engine: Engine,
    private readonly reader: ValueReader,
    private readonly applier: Applier,
    private readonly damagedShards: DamagedShards,
    private readonly splitter: SplitApplier,
    private readonly oldValueBudget: OldValueBudget,
  ) {}

  /** `onApplied` runs synchronously unless something has to be looked up. */
  apply(shard: ShardState, entries: readonly RaftEntry[], onApplied: AppliedCallback): void {
    const prepared = entries.map(prepareEntry);
    let start = 0;
    for (let i = 0; i < prepared.length; i++) {
      if (splitRecordIn(prepared[i] as PreparedEntry) === undefined) continue;
      if (i > start) this.applyOrEnqueue(shard, prepared.slice(start, i), onApplied);
      this.applyOrEnqueue(shard, prepared.slice(i, i + 1), onApplied);
      start = i + 1;
    }
    if (start === 0) this.applyOrEnqueue(shard, prepared, onApplied);
    else if (start < prepared.length) this.applyOrEnqueue(shard, prepared.slice(start), onApplied);
  }

  private applyOrEnqueue(shard: ShardState, prepared: readonly PreparedEntry[], onApplied: AppliedCallback): void {
    if (shard.isApplyHalted) return;
    if (shard.isApplying) shard.applyQueue.push(() => this.applyNow(shard, prepared, onApplied));
    else this.applyNow(shard, prepared, onApplied);
  }

  private applyNow(shard: ShardState, prepared: readonly PreparedEntry[], onApplied: AppliedCallback): void {
    const [firstEntry] = prepared;
    const splitRecord = firstEntry === undefined ? undefined : splitRecordIn(firstEntry);
    if (firstEntry !== undefined && splitRecord !== undefined && splitRecord.at < shard.arc.end) {
      shard.isApplying = true;
      this.splitter.apply(shard, firstEntry, splitRecord, (applied) => {
        if (applied === undefined) shard.abortApplying();
        else reportAndResume(shard, applied, onApplied);
      });
      return;
    }
    if (!needsPrefetch(shard, prepared)) {
      onApplied(this.applier.apply(shard, prepared, emptyPrefetch));
      return;
    }
    const prefetch = new Prefetch(shard, prepared, this.reader);
    const { bufferedBytes, unreadCount } = prefetch;
    if (prefetch.isComplete && this.oldValueBudget.admits(bufferedBytes)) {
      onApplied(this.applyPrefetched(shard, prepared, prefetch));
      return;
    }
    shard.isApplying = true;
    const estimatedBytes =
      unreadCount === 0 ? bufferedBytes : this.oldValueBudget.estimateReservation(bufferedBytes, unreadCount);
    if (bufferedBytes > maxReadBytes) this.applyOneByOne(shard, prepared, onApplied);
    else if (estimatedBytes !== undefined) this.applyWithinBudget(shard, prepared, prefetch, estimatedBytes, onApplied);
    else
      prefetch.measureSizes(this.reader, (sizes) => {
        const bytes = sizes.reduce((sum, size) => sum + size, bufferedBytes);
        if (this.oldValueBudget.isStopped) shard.abortApplying();
        else this.applyWithinBudget(shard, prepared, prefetch, bytes, onApplied);
      });
  }

  /** Reads all old values at once and applies the entries, if the budget admits `bytes`. */
  private applyWithinBudget(
    shard: ShardState,
    prepared: readonly PreparedEntry[],
    prefetch: Prefetch,
    bytes: number,
    onApplied: AppliedCallback,
  ): void {
    if (!this.oldValueBudget.admits(bytes)) {
      this.applyOneByOne(shard, prepared, onApplied);
      return;
    }
    this.oldValueBudget.reserve(bytes);
    prefetch.fetch(this.engine, this.reader, (error) => {
      this.oldValueBudget.release(bytes);
      if (error === undefined) reportAndResume(shard, this.applyPrefetched(shard, prepared, prefetch), onApplied);
      else this.abortApplying(shard, error);
    });
  }

  /**
   * Applies the entries one by one. A single entry that exceeds the memory budget for old values waits in a node-wide
   * queue, which runs one such entry at a time.
   */
  private applyOneByOne(shard: ShardState, prepared: readonly PreparedEntry[], onApplied: AppliedCallback): void {
    if (prepared.length === 1) {
      this.oldValueBudget.enqueueOversized(() => this.applyOversizedEntry(shard, prepared, onApplied));
      return;
    }
    for (const entry of [...prepared].reverse())
      shard.applyQueue.unshift(() => this.applyNow(shard, [entry], onApplied));
    shard.resumeApplying();
  }

  private applyOversizedEntry(shard: ShardState, prepared: readonly PreparedEntry[], onApplied: AppliedCallback): void {
    const { engine, reader, oldValueBudget } = this;
    const prefetch = new Prefetch(shard, prepared, reader, true);
    const finish = (error?: Error): void => {
      const applied =
        error === undefined && !oldValueBudget.isStopped ? this.applyPrefetched(shard, prepared, prefetch) : undefined;
      oldValueBudget.finishOversized(shard);
      if (applied === undefined) this.abortApplying(shard, error);
      else reportAndResume(shard, applied, onApplied);
    };
    const readNextChunk = (sizes: number[], error?: Error): void => {
      if (error !== undefined || oldValueBudget.isStopped) finish(error);
      else if (prefetch.unreadCount === 0) prefetch.fetch(engine, reader, finish);
      else prefetch.fetchChunk(reader, sizes, (failure) => readNextChunk(sizes, failure));
    };
    if (oldValueBudget.isStopped) finish();
    else prefetch.measureSizes(reader, (sizes) => readNextChunk([...sizes]));
  }

  /** Stops applying. If there is no error, the store is closing, and the entries stay in the log. */
  private abortApplying(shard: ShardState, error: Error | undefined): void {
    if (error !== undefined) this.damagedShards.markDamaged(shard.shardId, messageOf(error));
    shard.abortApplying();
  }

  private applyPrefetched(
    shard: ShardState,
    prepared: readonly PreparedEntry[],
    prefetch: Prefetch,
  ): readonly AppliedEntry[] {
    const applied = this.applier.apply(shard, prepared, prefetch);
    prefetch.updateQuotaTallies(shard, this.reader);
    return applied;
  }
}

/** Reports the applied entries, and continues with those queued behind them. */
function reportAndResume(shard: ShardState, applied: readonly AppliedEntry[], onApplied: AppliedCallback): void {
  onApplied(applied);
  shard.resumeApplying();
}
