/** What the read and write quorums of leaderless buckets need. Pure. */
import { highest, type NodeId } from '../../base/index.js';
import { type ClusterMap, LeaderlessPlacement, type MapBucket, type MapShard } from '../wire/index.js';

/** The largest read or write quorum of these buckets, or 0 if none of them is leaderless. */
export const maxQuorumOf = (buckets: readonly MapBucket[]): number =>
  highest(
    buckets.flatMap(({ merging: leaderless, isRemoved }) =>
      leaderless === undefined || isRemoved ? [] : [leaderless.writeQuorum, leaderless.readQuorum],
    ),
    0,
  );

/**
 * The shards in which a leaderless bucket refuses reads or writes while only the nodes `upNodes` run. That needs a strict
 * quorum: otherwise any node serves any key.
 */
export function shardsWithoutQuorum(
  { shards, nodes }: ClusterMap,
  bucket: MapBucket,
  upNodes: readonly NodeId[],
): readonly MapShard[] {
  if (bucket.merging === undefined) return [];
  if (upNodes.length === 0) return shards;
  const requiredReplicas = bucket.merging.isStrict ? maxQuorumOf([bucket]) : 0;
  return shards.filter(
    (shard) =>
      new LeaderlessPlacement(shard, nodes, (node) => !upNodes.includes(node)).quorumMadeBy((node) =>
        upNodes.includes(node),
      ) < requiredReplicas,
  );
}
