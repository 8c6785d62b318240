/**
 * Tombstone garbage collection. The tombstone of a register or count is removed once no write that it must suppress can
 * still arrive (`../replicas/tombstone-rule.ts`). A node with tombstones periodically requests every node's clock of
 * the shard, and removes nothing unless all respond. `sites.ts` collects the tombstones of buckets that two sites
 * write.
 */
import type { Clock, ShardId, Timer } from '../../../base/index.js';
import { beforeAnyExpiryMs } from '../crdt/expiry.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { forgettable, type StabilityReport } from '../replicas/tombstone-rule.js';
import type { CausalStability } from './causal-stability.js';

const everyMs = 20_000;
const maxKeysPerRound = 2000;

export type TombstoneCollectorParts = {
  readonly clock: Clock;
  readonly copies: ReplicaSet;
  readonly places: PreferenceList;
  readonly stability: CausalStability;
  readonly onFatal: (error: unknown) => void;
};

export class TombstoneCollector {
  private timer: Timer | undefined;
  readonly counters = { leaderlessMarksForgotten: 0 };

  constructor(private readonly parts: TombstoneCollectorParts) {}

  start(): void {
    this.timer = this.parts.clock.after(everyMs, () => {
      this.round().catch(this.parts.onFatal);
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
  }

  private async round(): Promise<void> {
    const { copies, places, stability } = this.parts;
    const marked = [...copies].filter((copy) => copy.marked.size > 0 && places.isReplica(copy.shardId));
    if (marked.length === 0) return;
    const told = await stability.ask(marked.map(({ shardId }) => shardId));
    if (told !== undefined) this.forget(marked, told);
  }

  private forget(marked: readonly StoredReplica[], told: ReadonlyMap<ShardId, readonly StabilityReport[]>): void {
    for (const copy of marked) {
      const isForgettable = forgettable(copy.copy.clock, told.get(copy.shardId) ?? []);
      for (const key of [...copy.marked.values()].slice(0, maxKeysPerRound)) {
        copy.tidy(
          key,
          beforeAnyExpiryMs,
          (isChanged) => {
            if (isChanged) this.counters.leaderlessMarksForgotten++;
          },
          isForgettable,
        );
      }
    }
  }
}
