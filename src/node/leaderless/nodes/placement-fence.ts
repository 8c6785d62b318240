/**
 * Fences off coordinators whose cluster map predates a move. Every response to a peer carries the fence's epoch, and a
 * coordinator that knows of no move that late does not count the response towards a quorum.
 *
 * Invariants:
 * 1. The fence follows a map only once that is on disk, so a restart does not lower it.
 * 2. It follows the map with a delay, so that a coordinator which gets the map a moment later fails no request. Safety
 *    does not depend on the delay: the handoff waits for the fence (`../anti-entropy/handoff-progress.ts`).
 */
import type { Clock, NodeId, ShardId, Timer } from '../../../base/index.js';
import { type ClusterMap, lastMovedEpochOf } from '../../../protocol/wire/index.js';
import type { LeaderlessMapSource } from '../replicas/shard-layout.js';

const delayMs = 1000;

export type PlacementFenceDeps = {
  readonly clock: Pick<Clock, 'after'>;
  readonly localMap: LeaderlessMapSource;
  readonly persistMap: () => Promise<void>;
  readonly onFatal: (error: unknown) => void;
};

export class PlacementFence {
  epoch = 0;
  /** The shards of which the delayed map lists this node as a former replica. */
  private formerShards: ReadonlySet<ShardId> = new Set();
  private timer: Timer | undefined;
  private isStopped = false;

  constructor(
    private readonly deps: PlacementFenceDeps,
    private readonly nodeId: NodeId,
  ) {
    this.follow(deps.localMap.current);
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  /** Whether coordinators may still count on this node as a former replica of the shard. */
  isFormerReplica(shardId: ShardId): boolean {
    return this.formerShards.has(shardId);
  }

  onMap(): void {
    const { clock, localMap, persistMap, onFatal } = this.deps;
    const map = localMap.current;
    if (this.timer !== undefined || this.isStopped) return;
    if (lastMovedEpochOf(map) === this.epoch && this.formerShards.size === 0) return;
    this.timer = clock.after(delayMs, () =>
      persistMap().then(() => {
        this.timer = undefined;
        this.follow(map);
        if (localMap.current !== map) this.onMap();
      }, onFatal),
    );
  }

  private follow(map: ClusterMap): void {
    this.epoch = lastMovedEpochOf(map);
    const formerShards = map.shards.filter(({ formerReplicas }) => formerReplicas?.includes(this.nodeId));
    this.formerShards = new Set(formerShards.map(({ id }) => id));
  }
}
