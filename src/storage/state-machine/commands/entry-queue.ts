/**
 * Queues committed entries, and passes them to the applier once the old values that they depend on are read.
 *
 * Invariants:
 * 1. A shard's entries are applied in the order of the calls, whatever has to be looked up first.
 * 2. Nothing is applied on a guess: once an entry needs a value that cannot be read, the shard applies nothing more.
 */
import { messageOf } from '../../../base/index.js';
import type { SplitRecord } from '../../../protocol/wire/index.js';
import type { Entry } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { ShardState } from '../shards/shard-state.js';
import type { Reader } from '../values/reader.js';
import type { AppliedEntry, Applier } from './apply.js';
import type { OldValues } from './old-values.js';
import { maxReadBytes, needsLookUps, nothingKnown, Prefetch } from './prefetch.js';
import { type PreparedEntry, prepare } from './prepared-entry.js';
import { splitOrderIn } from './split.js';

/**
 * Called once the effects of the entries are visible to reads. It is called several times around a split, and when old
 * values are large.
 */
type Done = (applied: readonly AppliedEntry[]) => void;

/** See `Splitter`. */
export type SplitApplier = {
  apply(
    shard: ShardState,
    entry: PreparedEntry,
    order: SplitRecord,
    done: (applied?: readonly AppliedEntry[]) => void,
  ): void;
};

export class EntryQueue {
  constructor(
    private readonly engine: Engine,
    private readonly reader: Reader,
    private readonly applier: Applier,
    private readonly damage: DamagedShards,
    private readonly splitter: SplitApplier,
    private readonly oldValues: OldValues,
  ) {}

  /** `done` runs synchronously unless something has to be looked up. */
  apply(shard: ShardState, entries: readonly Entry[], done: Done): void {
    const prepared = entries.map(prepare);
    let from = 0;
    for (let at = 0; at < prepared.length; at++) {
      if (splitOrderIn(prepared[at] as PreparedEntry) === undefined) continue;
      if (at > from) this.applyInTurn(shard, prepared.slice(from, at), done);
      this.applyInTurn(shard, prepared.slice(at, at + 1), done);
      from = at + 1;
    }
    if (from === 0) this.applyInTurn(shard, prepared, done);
    else if (from < prepared.length) this.applyInTurn(shard, prepared.slice(from), done);
  }

  private applyInTurn(shard: ShardState, prepared: readonly PreparedEntry[], done: Done): void {
    if (shard.isStuck) return;
    if (shard.isApplying) shard.queue.push(() => this.applyNow(shard, prepared, done));
    else this.applyNow(shard, prepared, done);
  }

  private applyNow(shard: ShardState, prepared: readonly PreparedEntry[], done: Done): void {
    const [first] = prepared;
    const order = first === undefined ? undefined : splitOrderIn(first);
    if (first !== undefined && order !== undefined && order.at < shard.arc.end) {
      shard.isApplying = true;
      this.splitter.apply(shard, first, order, (applied) => {
        if (applied === undefined) shard.giveUpApplying();
        else goOn(shard, applied, done);
      });
      return;
    }
    if (!needsLookUps(shard, prepared)) {
      done(this.applier.apply(shard, prepared, nothingKnown));
      return;
    }
    const lookUps = new Prefetch(shard, prepared, this.reader);
    const { heldBytes, wantedCount } = lookUps;
    if (lookUps.isComplete && this.oldValues.admits(heldBytes)) {
      done(this.applyKnown(shard, prepared, lookUps));
      return;
    }
    shard.isApplying = true;
    const guess = wantedCount === 0 ? heldBytes : this.oldValues.guess(heldBytes, wantedCount);
    if (heldBytes > maxReadBytes) this.applyApart(shard, prepared, done);
    else if (guess !== undefined) this.applySized(shard, prepared, lookUps, guess, done);
    else
      lookUps.measure(this.reader, (sizes) => {
        const bytes = sizes.reduce((sum, size) => sum + size, heldBytes);
        if (this.oldValues.isStopped) shard.giveUpApplying();
        else this.applySized(shard, prepared, lookUps, bytes, done);
      });
  }

  /** Reads all old values at once and applies the entries, if the budget admits `bytes`. */
  private applySized(
    shard: ShardState,
    prepared: readonly PreparedEntry[],
    lookUps: Prefetch,
    bytes: number,
    done: Done,
  ): void {
    if (!this.oldValues.admits(bytes)) {
      this.applyApart(shard, prepared, done);
      return;
    }
    this.oldValues.reserve(bytes);
    lookUps.fetch(this.engine, this.reader, (error) => {
      this.oldValues.release(bytes);
      if (error === undefined) goOn(shard, this.applyKnown(shard, prepared, lookUps), done);
      else this.giveUp(shard, error);
    });
  }

  /**
   * Applies the entries one by one. A single entry that exceeds the memory budget for old values waits in a node-wide
   * queue, which runs one such entry at a time.
   */
  private applyApart(shard: ShardState, prepared: readonly PreparedEntry[], done: Done): void {
    if (prepared.length === 1) {
      this.oldValues.inTurn(() => this.applyAlone(shard, prepared, done));
      return;
    }
    for (const entry of [...prepared].reverse()) shard.queue.unshift(() => this.applyNow(shard, [entry], done));
    shard.resumeApplying();
  }

  private applyAlone(shard: ShardState, prepared: readonly PreparedEntry[], done: Done): void {
    const { engine, reader, oldValues } = this;
    const lookUps = new Prefetch(shard, prepared, reader, true);
    const end = (error?: Error): void => {
      const applied =
        error === undefined && !oldValues.isStopped ? this.applyKnown(shard, prepared, lookUps) : undefined;
      oldValues.endTurn(shard);
      if (applied === undefined) this.giveUp(shard, error);
      else goOn(shard, applied, done);
    };
    const readOn = (sizes: number[], error?: Error): void => {
      if (error !== undefined || oldValues.isStopped) end(error);
      else if (lookUps.wantedCount === 0) lookUps.fetch(engine, reader, end);
      else lookUps.fetchPortion(reader, sizes, (failure) => readOn(sizes, failure));
    };
    if (oldValues.isStopped) end();
    else lookUps.measure(reader, (sizes) => readOn([...sizes]));
  }

  /** Stops applying. If there is no error, the store is closing, and the entries stay in the log. */
  private giveUp(shard: ShardState, error: Error | undefined): void {
    if (error !== undefined) this.damage.note(shard.shardId, messageOf(error));
    shard.giveUpApplying();
  }

  private applyKnown(
    shard: ShardState,
    prepared: readonly PreparedEntry[],
    lookUps: Prefetch,
  ): readonly AppliedEntry[] {
    const applied = this.applier.apply(shard, prepared, lookUps);
    lookUps.tellTallies(shard, this.reader);
    return applied;
  }
}

/** Reports the applied entries, and continues with those queued behind them. */
function goOn(shard: ShardState, applied: readonly AppliedEntry[], done: Done): void {
  done(applied);
  shard.resumeApplying();
}
