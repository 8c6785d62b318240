/**
 * Updates a cluster's checkers for a forced recovery. The committed entries in the survivors' logs are read from the
 * nodes, not from the recovery plan, and must stay committed: a recovery that loses one fails the checks of
 * `raft-checks.ts`.
 */
import type { NodeId, ShardId } from '../../../src/base/index.js';
import type { Host } from '../../../src/node/multiraft/index.js';
import { ringHash } from '../../../src/protocol/ring/index.js';
import { allShards, type ClusterMap } from '../../../src/protocol/wire/index.js';
import { splitRecordOf } from '../../../src/storage/state-machine/index.js';
import type { SimCluster } from '../world/sim-cluster.js';

/** The greatest index that is still committed in the shard of a key. */
export type KeptIndex = (key: Buffer) => number;

/**
 * The highest committed index of the shard that a survivor holds durably, in a log or only in its state. Undefined if
 * no survivor has a replica with entries.
 */
function survivingIndex(
  { checks }: SimCluster,
  hosts: ReadonlyMap<NodeId, Host>,
  shardId: ShardId,
  shardCount: number,
): number | undefined {
  const groups = [...hosts.values()]
    .flatMap((host) => [...host.replicas()])
    .filter((group) => group.shardId === shardId);
  const survivingIndexes = groups.flatMap(({ raft }) => {
    const durableIndex = Math.max(raft.status.persistedIndex, raft.appliedIndex);
    let index = Math.min(durableIndex, checks.committedIndex(shardId));
    while (index > raft.appliedIndex && raft.term(index) !== checks.committedTerm(shardId, index)) index--;
    // The recovery drops a split from the log if no surviving map has it.
    const lostSplit = raft.isInstallingSnapshot
      ? undefined
      : raft.unappliedEntries.find((entry) => (splitRecordOf(entry)?.into ?? 0) > shardCount);
    return durableIndex === 0 ? [] : [Math.min(index, (lostSplit?.index ?? Number.POSITIVE_INFINITY) - 1)];
  });
  for (const host of hosts.values()) {
    const { store } = host['deps'];
    if (
      ![...host.replicasAwaitingRebuild()].some((replica) => replica.shardId === shardId) ||
      !store.isShardOpen(shardId)
    )
      continue;
    const position = store.positionOf(shardId);
    if (position.appliedIndex > 0 && !position.needsSnapshot) survivingIndexes.push(position.appliedIndex);
  }
  return survivingIndexes.length === 0 ? undefined : Math.max(...survivingIndexes);
}

/** Call when the first survivor saves `nextMap`. `hosts` are the survivors as they were frozen. */
export function enterGeneration(cluster: SimCluster, hosts: ReadonlyMap<NodeId, Host>, nextMap: ClusterMap): KeptIndex {
  const { checks, clusterChecks } = cluster;
  const oldMap = cluster.map;
  const keptIndexes = new Map<ShardId, number>();
  const shards = [...allShards(oldMap), ...nextMap.shards.filter(({ id }) => id > oldMap.shards.length)];
  for (const { id, split } of shards.toSorted((a, b) => a.id - b.id)) {
    const shard = allShards(nextMap).find((candidate) => candidate.id === id);
    const isNewlyForced =
      shard?.forced !== undefined &&
      shard.forced.term !== allShards(oldMap).find((candidate) => candidate.id === id)?.forced?.term;
    if (shard !== undefined && !isNewlyForced) {
      keptIndexes.set(id, Number.POSITIVE_INFINITY);
      continue;
    }
    const ownIndex = survivingIndex(cluster, hosts, id, nextMap.shards.length);
    const isEmptied = shard?.forced?.isEmpty === true || shard?.isLost === true;
    const parentIndex = split === undefined || isEmptied ? 0 : (keptIndexes.get(split.from) as number);
    const splitIndex = checks.splitIndexOf(id);
    const index = ownIndex ?? Math.min(parentIndex, splitIndex);
    keptIndexes.set(id, index);
    const isToBeSplitOff = ownIndex === undefined && !isEmptied && parentIndex < splitIndex;
    checks.recordForcedRecovery(id, isToBeSplitOff ? undefined : index, shard?.forced);
  }
  clusterChecks.enterGeneration(nextMap);
  return (key) => {
    const position = ringHash(key);
    const { id } = oldMap.shards.find(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd) as {
      id: ShardId;
    };
    return keptIndexes.get(id) as number;
  };
}
