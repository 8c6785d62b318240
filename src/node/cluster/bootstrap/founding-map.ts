/**
 * The founding map, from which a cluster is bootstrapped. Every founding node computes the same one from the
 * configuration file, and the first leader of the system shard stores it as epoch 1.
 */
import { bucketId, type NodeId, newestFeatureLevel, RingraftError, systemShardId } from '../../../base/index.js';
import { equalArcs, placeShards, ringSize } from '../../../protocol/ring/index.js';
import {
  type ClusterMap,
  type ClusterSettings,
  checkTotalLabelBytes,
  foundingShards,
  type MapNode,
  type MapReplica,
  normalizeBucket,
  type RaftTimings,
  type RequestedBucketSettings,
} from '../../../protocol/wire/index.js';
import { resolveBucketSettings } from '../commands/bucket-settings.js';

export type FoundingInput = {
  readonly cluster: string;
  readonly shards: number;
  readonly replication: number;
  readonly nodes: readonly Omit<MapNode, 'condition'>[];
  readonly buckets: readonly ({ readonly name: string; readonly id: number } & RequestedBucketSettings)[];
  readonly management: ClusterSettings;
  readonly raft: RaftTimings;
};

/** Requires that `initHash()` has completed. */
export function foundingMap(input: FoundingInput): ClusterMap {
  const { cluster, replication } = input;
  const { electionTimeoutMs, heartbeatIntervalMs, voteHoldMs, leaseMs } = input.raft;
  const arcs = equalArcs(input.shards);
  const replicasOf = (ids: readonly NodeId[] | undefined): MapReplica[] => (ids ?? []).map((nodeId) => ({ nodeId }));
  const { replicas } = placeShards(arcs, input.nodes, replication);
  const system = placeShards([{ shardId: systemShardId, start: 0, end: ringSize }], input.nodes, replication);
  const buckets = input.buckets
    .map(({ id, name, ...requested }) =>
      normalizeBucket({ ...resolveBucketSettings(requested, replication), id: bucketId(id), name }),
    )
    .sort((a, b) => a.id - b.id);
  checkTotalLabelBytes(buckets);
  return {
    cluster,
    epoch: 0,
    replication,
    level: input.management.level || newestFeatureLevel,
    raft: { electionTimeoutMs, heartbeatIntervalMs, voteHoldMs, leaseMs },
    system: {
      id: systemShardId,
      arcStart: 0,
      arcEnd: 0,
      replicas: replicasOf(system.replicas[0]),
      leaving: [],
      epoch: 1,
    },
    nodes: input.nodes.map(({ id, zone, weight, host, region }) => ({
      id,
      zone,
      weight,
      condition: 'up',
      ...(host === undefined ? {} : { host }),
      ...(region === undefined ? {} : { region }),
    })),
    shards: arcs.map((arc, index) => ({
      id: arc.shardId,
      arcStart: arc.start,
      arcEnd: arc.end,
      replicas: replicasOf(replicas[index]),
      leaving: [],
      epoch: 1,
    })),
    buckets,
    settings: input.management,
  };
}

/**
 * Throws CONFIG if a node's configuration contradicts what was fixed at bootstrap: the placement of keys, and the
 * timings that leases depend on. Such a difference is treated as a mistake, not as a request for a change. Nodes,
 * management settings and buckets may differ, since they change at run time. So may `replication`, once an admin
 * command has set it.
 */
export function checkConfigMatchesCluster(configuredMap: ClusterMap, existingMap: ClusterMap): void {
  // Until the bootstrap completes the buckets are fixed too, because the other founding nodes have the same list.
  const comparedSettings = (map: ClusterMap) => [
    ...immutableSettings(map),
    ...(existingMap.epoch === 0 ? [bucketListSetting(map)] : []),
  ];
  // The configuration may state the current numbers of shards and replicas instead of the original ones.
  const shards = configuredMap.shards.length === existingMap.shards.length ? existingMap.shards : configuredMap.shards;
  const configuredSettings = comparedSettings({
    ...configuredMap,
    shards,
    replication: existingMap.settings.replication ?? configuredMap.replication,
  });
  const conflicts = comparedSettings(existingMap).flatMap(([name, value], index) =>
    value === configuredSettings[index]?.[1]
      ? []
      : [`${name} is ${configuredSettings[index]?.[1]}, but was ${value} at bootstrap`],
  );
  if (conflicts.length === 0) return;
  throw new RingraftError(
    'CONFIG',
    `the configuration conflicts with the existing cluster ${existingMap.cluster}: ${conflicts.join('; ')}. Restore the original settings`,
  );
}

const immutableSettings = ({ shards, replication, raft }: ClusterMap): readonly (readonly [string, unknown])[] => [
  ['shards', foundingShards({ shards }).length],
  ['replication', replication],
  ['raft.electionTimeoutMs', raft.electionTimeoutMs],
  ['raft.heartbeatIntervalMs', raft.heartbeatIntervalMs],
  ['raft.voteHoldMs', raft.voteHoldMs],
  ['raft.leaseMs', raft.leaseMs],
];

const bucketListSetting = ({ buckets }: ClusterMap): readonly [string, unknown] => [
  'buckets',
  buckets.map(({ name, id, merging }) => `${name} (${[id, merging?.kind].filter(Boolean).join(', ')})`).join(', '),
];
