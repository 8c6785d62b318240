/**
 * Tombstone garbage collection. The tombstone of a register or count is removed once no write that it must suppress can
 * still arrive (`../replicas/tombstone-rule.ts`). A node with tombstones periodically requests every node's clock of
 * the shard, and removes nothing unless all respond. `shared-tombstone-collector.ts` collects the tombstones of buckets
 * that two sites write.
 */

import type { ShardId, Timer } from '../../../base/index.js';
import type { LeaderlessContext } from '../context.js';
import { beforeAnyExpiryMs } from '../crdt/expiry.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { collectableRule, type StabilityReport } from '../replicas/tombstone-rule.js';
import type { CausalStability } from './causal-stability.js';

const intervalMs = 20_000;
const maxKeysPerRound = 2000;

export type TombstoneCollectorDeps = LeaderlessContext & {
  readonly stability: CausalStability;
};

export class TombstoneCollector {
  private timer: Timer | undefined;
  readonly counters = { leaderlessMarksForgotten: 0 };

  constructor(private readonly deps: TombstoneCollectorDeps) {}

  start(): void {
    this.timer = this.deps.clock.after(intervalMs, () => {
      this.runRound().catch(this.deps.onFatal);
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
  }

  private async runRound(): Promise<void> {
    const { localReplicas, preferenceList, stability } = this.deps;
    const replicasWithTombstones = [...localReplicas].filter(
      (replica) => replica.tombstoneKeys.size > 0 && preferenceList.isReplica(replica.shardId),
    );
    if (replicasWithTombstones.length === 0) return;
    const reportsByShard = await stability.collectReports(replicasWithTombstones.map(({ shardId }) => shardId));
    if (reportsByShard !== undefined) this.collect(replicasWithTombstones, reportsByShard);
  }

  private collect(
    replicasWithTombstones: readonly StoredReplica[],
    reportsByShard: ReadonlyMap<ShardId, readonly StabilityReport[]>,
  ): void {
    for (const replica of replicasWithTombstones) {
      const isCollectable = collectableRule(replica.state.clock, reportsByShard.get(replica.shardId) ?? []);
      for (const key of [...replica.tombstoneKeys.values()].slice(0, maxKeysPerRound)) {
        replica.compact(
          key,
          beforeAnyExpiryMs,
          (isChanged) => {
            if (isChanged) this.counters.leaderlessMarksForgotten++;
          },
          isCollectable,
        );
      }
    }
  }
}
