/**
 * Detects that a watcher has seen dots that the cluster no longer has, as after a rollback of all disks. A replica
 * takes a new actor at each start, so later writes never fill that gap.
 *
 * Invariant: dots count as lost only when every node of the cluster map has responded, and none has them.
 */
import type { NodeId, ShardId } from '../../../base/index.js';
import {
  emptyVector,
  readVersionVector,
  uncoveredBy,
  type VersionVector,
  writeVersionVector,
} from '../crdt/version-vector.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';

export type SeenShard = { readonly shardId: ShardId; readonly seen: VersionVector };
export type LostDotDetectorDeps = {
  readonly localReplicas: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly preferenceList: PreferenceList;
};

const timeoutMs = 500;

export class LostDotDetector {
  constructor(private readonly deps: LostDotDetectorDeps) {
    deps.peers.registerHandler(PeerRequest.WatchedClocks, (_, request, respond) => {
      const shards = Array.from({ length: request.itemCount(1) }, () => request.varint() as ShardId);
      respond((writer) => {
        for (const shardId of shards) writeVersionVector(writer, this.localClockBaseOf(shardId));
      });
    });
  }

  private localClockBaseOf(shardId: ShardId): VersionVector {
    return this.deps.localReplicas.get(shardId)?.state.clock.base ?? emptyVector;
  }

  /**
   * Returns whether any of the dots is lost, or undefined if a node does not respond. Nodes are asked one by one,
   * replicas first, until every dot is found.
   */
  async hasLostDots(shards: readonly SeenShard[]): Promise<boolean | undefined> {
    const { preferenceList } = this.deps;
    const nodes = new Set([
      ...shards.flatMap(({ shardId }) => preferenceList.replicasOf(shardId)),
      ...preferenceList.otherNodes,
      preferenceList.nodeId,
    ]);
    let unconfirmedShards = shards;
    // Two passes, because data may be handed off to a node that was already asked.
    for (const node of [...nodes, ...nodes]) {
      const clocks = await this.fetchClockBases(node, unconfirmedShards);
      if (clocks === undefined) return undefined;
      unconfirmedShards = unconfirmedShards
        .map(({ shardId, seen }, index) => ({ shardId, seen: uncoveredBy(seen, clocks[index] as VersionVector) }))
        .filter(({ seen }) => seen.size > 0);
      if (unconfirmedShards.length === 0) return false;
    }
    return true;
  }

  /** Returns undefined if the node does not respond. */
  private async fetchClockBases(
    node: NodeId,
    shards: readonly SeenShard[],
  ): Promise<readonly VersionVector[] | undefined> {
    const { peers, preferenceList } = this.deps;
    if (node === preferenceList.nodeId) return shards.map(({ shardId }) => this.localClockBaseOf(shardId));
    if (peers.isUnreachable(node)) return undefined;
    return new Promise((resolve) =>
      peers.sendRequest(
        node,
        PeerRequest.WatchedClocks,
        (writer) => {
          writer.varint(shards.length);
          for (const { shardId } of shards) writer.varint(shardId);
        },
        (response) => resolve(typeof response === 'string' ? undefined : shards.map(() => readVersionVector(response))),
        timeoutMs,
      ),
    );
  }
}
