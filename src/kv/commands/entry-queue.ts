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
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { ShardState } from '../shards/shard-state.js';
import type { Reader } from '../values/reader.js';
import type { AppliedEntry, Applier } from './apply.js';
import { LookUps, needsLookUps, nothingKnown } from './look-ups.js';
import { type PreparedEntry, prepare } from './prepared-entry.js';

/** Told once the effects of the entries are visible to reads. */
type Done = (applied: readonly AppliedEntry[]) => void;

export class EntryQueue {
  constructor(
    private readonly engine: Engine,
    private readonly reader: Reader,
    private readonly applier: Applier,
    private readonly damage: DamagedShards,
  ) {}

  /** `done` runs before this returns unless something has to be looked up. */
  apply(shard: ShardState, entries: readonly Entry[], done: Done): void {
    if (shard.isStuck) return;
    if (shard.isApplying) shard.queue.push(() => this.applyNow(shard, entries, done));
    else this.applyNow(shard, entries, done);
  }

  private applyNow(shard: ShardState, entries: readonly Entry[], done: Done): void {
    const prepared = entries.map(prepare);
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
      done(this.applyKnown(shard, prepared, lookUps));
      shard.isApplying = false;
      while (!shard.isApplying && shard.queue.length > 0) shard.queue.shift()?.();
    });
  }

  private applyKnown(shard: ShardState, prepared: readonly PreparedEntry[], lookUps: LookUps): readonly AppliedEntry[] {
    const applied = this.applier.apply(shard, prepared, lookUps);
    lookUps.tellTallies(shard, this.reader);
    return applied;
  }
}
