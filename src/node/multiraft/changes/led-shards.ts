/**
 * Decides which shards this node may report the changes of.
 *
 * Invariants:
 * 1. A leader without contact to a quorum does not count as the leader. Its silence would be read as "nothing has
 *    changed".
 * 2. A shard that has a different range in the requester's map is not reported. After a split, the requester would
 *    mistake its revisions for those of the other half.
 */
import type { Clock, NodeId, ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { ChangeFeedResponse } from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { LocalMap } from '../map/local-map.js';
import type { ReadBarrier } from '../operations/reads/read-barrier.js';

/** The timeout for confirming leadership. It is shorter than the requester's own timeout. */
const confirmTimeoutMs = 800;

/** Says that this node does not lead the shards, without naming a node that does. */
export const notLedResponse = (shardIds: readonly ShardId[]): ChangeFeedResponse => ({
  shards: [],
  notLed: [...shardIds],
  leaders: shardIds.map(() => ''),
});

export type LedShardsDeps = {
  readonly clock: Clock;
  readonly groups: RaftGroups;
  readonly localMap: LocalMap;
  readonly readBarrier: Pick<ReadBarrier, 'confirm'>;
  readonly peers: { lastContactMs(node: NodeId): number };
};

export class LedShards {
  constructor(private readonly deps: LedShardsDeps) {}

  /** Undefined unless the replica leads the shard and hears from a quorum. */
  groupOf(shardId: ShardId): RaftGroup | undefined {
    const group = this.deps.groups.get(shardId);
    return group?.isReadable === true && group.raft.isLeader && this.hasQuorumContact(group) ? group : undefined;
  }

  private hasQuorumContact({ raft, nodes }: RaftGroup): boolean {
    const { clock, peers } = this.deps;
    const nowMs = clock.nowMs();
    return raft.hasQuorumContact((replica) => {
      const node = nodes.get(replica);
      return node === undefined ? Number.POSITIVE_INFINITY : nowMs - peers.lastContactMs(node);
    });
  }

  /** An empty string if the leader is unknown. */
  leaderHintFor(shardId: ShardId): string {
    return this.deps.groups.get(shardId)?.leaderNode ?? '';
  }

  /** Whether the shard has the range that it has in a map of `shardCount` shards. */
  hasRange(shardId: ShardId, shardCount = 0): boolean {
    if (shardCount === 0) return true;
    const { localMap } = this.deps;
    return shardCount <= localMap.current.shards.length && localMap.childShardsOf(shardId, shardCount).length === 0;
  }

  /** After a split, both halves remember the changes of the whole range. */
  ownsKey(shardId: ShardId, key: Buffer): boolean {
    const { localMap } = this.deps;
    return !localMap.hasSplits || localMap.shardAt(ringHash(key)) === shardId;
  }

  /**
   * Calls back with the shards whose leadership ReadIndex has confirmed, once they have applied everything committed
   * before the call. A slow shard does not hold up the others beyond `confirmTimeoutMs`: its leader may have lost its
   * quorum or its disk.
   */
  confirm(shardIds: readonly ShardId[], onConfirmed: (confirmedShards: ReadonlySet<ShardId>) => void): void {
    const confirmedShards = new Set<ShardId>();
    let pendingConfirmations = 1;
    const timer = this.deps.clock.after(confirmTimeoutMs, () => {
      pendingConfirmations = Number.POSITIVE_INFINITY;
      onConfirmed(new Set(confirmedShards));
    });
    const finishOne = (): void => {
      if (--pendingConfirmations > 0) return;
      timer.cancel();
      onConfirmed(confirmedShards);
    };
    for (const shardId of shardIds) {
      const group = this.groupOf(shardId);
      if (group === undefined) continue;
      pendingConfirmations++;
      this.deps.readBarrier.confirm(group, 'wholeShard', (index) => {
        if (index !== undefined && this.groupOf(shardId) !== undefined) confirmedShards.add(shardId);
        finishOne();
      });
    }
    finishOne();
  }
}
