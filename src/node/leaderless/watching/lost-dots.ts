/**
 * Detects that a watcher has seen dots that the cluster no longer has, as after a rollback of all disks. A replica
 * takes a new actor at each start, so later writes never fill that gap.
 *
 * Invariant: dots count as lost only when every node of the cluster map has responded, and none has them.
 */
import type { NodeId, ShardId } from '../../../base/index.js';
import { beyond, noContext, readContext, type VersionVector, writeContext } from '../crdt/version-vector.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';

export type SeenShard = { readonly shardId: ShardId; readonly seen: VersionVector };
export type LostDotsParts = {
  readonly copies: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
};

const timeoutMs = 500;

export class LostDots {
  constructor(private readonly parts: LostDotsParts) {
    parts.peers.answer(PeerRequest.WatchedClocks, (_, request, answer) => {
      const shards = Array.from({ length: request.countOf(1) }, () => request.count() as ShardId);
      answer((writer) => {
        for (const shardId of shards) writeContext(writer, this.clockOf(shardId));
      });
    });
  }

  private clockOf(shardId: ShardId): VersionVector {
    return this.parts.copies.get(shardId)?.copy.clock.base ?? noContext;
  }

  /**
   * Returns whether any of the dots is lost, or undefined if a node does not respond. Nodes are asked one by one,
   * replicas first, until every dot is found.
   */
  async areAmong(shards: readonly SeenShard[]): Promise<boolean | undefined> {
    const { places } = this.parts;
    const nodes = new Set([
      ...shards.flatMap(({ shardId }) => places.replicasOf(shardId)),
      ...places.others,
      places.nodeId,
    ]);
    let missing = shards;
    // Two passes, because data may be handed off to a node that was already asked.
    for (const node of [...nodes, ...nodes]) {
      const clocks = await this.clocksOf(node, missing);
      if (clocks === undefined) return undefined;
      missing = missing
        .map(({ shardId, seen }, at) => ({ shardId, seen: beyond(seen, clocks[at] as VersionVector) }))
        .filter(({ seen }) => seen.size > 0);
      if (missing.length === 0) return false;
    }
    return true;
  }

  /** Returns undefined if the node does not respond. */
  private async clocksOf(node: NodeId, shards: readonly SeenShard[]): Promise<readonly VersionVector[] | undefined> {
    const { peers, places } = this.parts;
    if (node === places.nodeId) return shards.map(({ shardId }) => this.clockOf(shardId));
    if (peers.isAway(node)) return undefined;
    return new Promise((resolve) =>
      peers.ask(
        node,
        PeerRequest.WatchedClocks,
        (writer) => {
          writer.count(shards.length);
          for (const { shardId } of shards) writer.count(shardId);
        },
        (answer) => resolve(typeof answer === 'string' ? undefined : shards.map(() => readContext(answer))),
        timeoutMs,
      ),
    );
  }
}
