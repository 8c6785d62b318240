/**
 * Updates a cluster's checkers for a forced recovery. The committed entries in the survivors' logs are read from the
 * nodes, not from the recovery plan, and must stay committed: a recovery that loses one fails the checks of
 * `checks.ts`.
 */
import type { NodeId, ShardId } from '../../src/base/index.js';
import type { Host } from '../../src/node/multiraft/index.js';
import { ringHash } from '../../src/protocol/ring/index.js';
import { allShards, type ClusterMap } from '../../src/protocol/wire/index.js';
import { type StateMachine, splitOrderOf } from '../../src/storage/state-machine/index.js';
import type { SimCluster } from './sim-cluster.js';

/** The greatest index that is still committed in the shard of a key. */
export type KeptIndex = (key: Buffer) => number;

/**
 * The highest committed index of the shard that a survivor holds durably, in a log or only in its state. Undefined if
 * no survivor has a replica with entries.
 */
function heldIndex(
  { checks }: SimCluster,
  hosts: ReadonlyMap<NodeId, Host>,
  shardId: ShardId,
  shardCount: number,
): number | undefined {
  const groups = [...hosts.values()]
    .flatMap((host) => [...host.replicas()])
    .filter((group) => group.shardId === shardId);
  const held = groups.flatMap(({ raft }) => {
    const durable = Math.max(raft.status.persistedIndex, raft.appliedIndex);
    let index = Math.min(durable, checks.committedIndex(shardId));
    while (index > raft.appliedIndex && raft.term(index) !== checks.committedTerm(shardId, index)) index--;
    // The recovery drops a split from the log if no surviving map has it.
    const lostSplit = raft.isRestoring
      ? undefined
      : raft.unapplied.find((entry) => (splitOrderOf(entry)?.into ?? 0) > shardCount);
    return durable === 0 ? [] : [Math.min(index, (lostSplit?.index ?? Number.POSITIVE_INFINITY) - 1)];
  });
  for (const host of hosts.values()) {
    const { places } = (Reflect.get(host, 'parts') as { store: StateMachine }).store;
    if (![...host.givenUp()].some((replica) => replica.shardId === shardId) || !places.isOpen(shardId)) continue;
    const position = places.positionOf(shardId);
    if (position.appliedIndex > 0 && !position.needsSnapshot) held.push(position.appliedIndex);
  }
  return held.length === 0 ? undefined : Math.max(...held);
}

/** Call when the first survivor saves `next`. `hosts` are the survivors as they were frozen. */
export function enterGeneration(cluster: SimCluster, hosts: ReadonlyMap<NodeId, Host>, next: ClusterMap): KeptIndex {
  const { checks, truth } = cluster;
  const old = cluster.map;
  const kept = new Map<ShardId, number>();
  const all = [...allShards(old), ...next.shards.filter(({ id }) => id > old.shards.length)];
  for (const { id, split } of all.toSorted((a, b) => a.id - b.id)) {
    const shard = allShards(next).find((one) => one.id === id);
    const isNewlyForced =
      shard?.forced !== undefined && shard.forced.term !== allShards(old).find((one) => one.id === id)?.forced?.term;
    if (shard !== undefined && !isNewlyForced) {
      kept.set(id, Number.POSITIVE_INFINITY);
      continue;
    }
    const own = heldIndex(cluster, hosts, id, next.shards.length);
    const isEmptied = shard?.forced?.isEmpty === true || shard?.isLost === true;
    const ofWhole = split === undefined || isEmptied ? 0 : (kept.get(split.from) as number);
    const splitIndex = checks.splitIndexOf(id);
    const index = own ?? Math.min(ofWhole, splitIndex);
    kept.set(id, index);
    const isToBeSplitOff = own === undefined && !isEmptied && ofWhole < splitIndex;
    checks.force(id, isToBeSplitOff ? undefined : index, shard?.forced);
  }
  truth.enterGeneration(next);
  return (key) => {
    const position = ringHash(key);
    const { id } = old.shards.find(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd) as {
      id: ShardId;
    };
    return kept.get(id) as number;
  };
}
