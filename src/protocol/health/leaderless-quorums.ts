/** What the read and write quorums of leaderless buckets need. Pure. */
import { highest, type NodeId } from '../../base/index.js';
import type { ClusterMap, MapBucket, MapShard } from '../wire/index.js';

/** The largest read or write quorum of these buckets, or 0 if none of them is leaderless. */
export const maxQuorumOf = (buckets: readonly MapBucket[]): number =>
  highest(
    buckets.flatMap(({ merging, isRemoved }) =>
      merging === undefined || isRemoved ? [] : [merging.writeQuorum, merging.readQuorum],
    ),
    0,
  );

/**
 * The shards in which a leaderless bucket refuses reads or writes while only the nodes `up` run. That needs a strict
 * quorum: otherwise any node serves any key.
 */
export function shardsWithoutQuorum(
  { shards }: ClusterMap,
  bucket: MapBucket,
  up: readonly NodeId[],
): readonly MapShard[] {
  if (bucket.merging === undefined) return [];
  if (up.length === 0) return shards;
  const needed = bucket.merging.isStrict ? maxQuorumOf([bucket]) : 0;
  return shards.filter(({ replicas }) => replicas.filter(({ nodeId }) => up.includes(nodeId)).length < needed);
}
