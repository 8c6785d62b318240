/**
 * Gives entries to the applier once it is known what they depend on.
 *
 * Invariants:
 * 1. The entries of a shard are applied in the order of the calls, whatever has to be looked up first.
 * 2. Nothing is applied by a guess: from the first entry on that needs a value which cannot be read, the shard applies nothing more.
 */
import { messageOf } from '../../base/index.js';
import type { Engine } from '../../engine/index.js';
import type { Entry } from '../../raft/index.js';
import type { SplitOrder } from '../../wire/index.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { ShardState } from '../shards/shard-state.js';
import type { Reader } from '../values/reader.js';
import type { AppliedEntry, Applier } from './apply.js';
import { LookUps, needsLookUps, nothingKnown } from './look-ups.js';
import { type PreparedEntry, prepare } from './prepared-entry.js';
import { splitOrderIn } from './split.js';

/** Told once the effects of the entries are visible to reads; of those before, at and after a split apart. */
type Done = (applied: readonly AppliedEntry[]) => void;

/** See `Splitter`. */
export type SplitApplier = {
  apply(
    shard: ShardState,
    entry: PreparedEntry,
    order: SplitOrder,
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
  ) {}

  /** `done` runs before this returns unless something has to be looked up. */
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
    const lookUps = new LookUps(shard, prepared, this.reader);
    if (lookUps.isComplete) {
      done(this.applyKnown(shard, prepared, lookUps));
      return;
    }
    shard.isApplying = true;
    lookUps.fetch(this.engine, this.reader, (error) => {
      if (error !== undefined) {
        this.damage.note(shard.shardId, messageOf(error));
        shard.giveUpApplying();
        return;
      }
      goOn(shard, this.applyKnown(shard, prepared, lookUps), done);
    });
  }

  private applyKnown(shard: ShardState, prepared: readonly PreparedEntry[], lookUps: LookUps): readonly AppliedEntry[] {
    const applied = this.applier.apply(shard, prepared, lookUps);
    lookUps.tellTallies(shard, this.reader);
    return applied;
  }
}

/** What others have waited for is applied. */
function goOn(shard: ShardState, applied: readonly AppliedEntry[], done: Done): void {
  done(applied);
  shard.isApplying = false;
  while (!shard.isApplying && shard.queue.length > 0) shard.queue.shift()?.();
}
