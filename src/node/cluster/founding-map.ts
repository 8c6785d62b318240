/**
 * The founding map, from which a cluster is bootstrapped. Every founding node computes the same one from the
 * configuration file, and the first leader of the system shard stores it as epoch 1.
 */
import {
  bucketId,
  firstFeatureLevel,
  highest,
  levelFor,
  type NodeId,
  RingraftError,
  systemShardId,
} from '../../base/index.js';
import { equalArcs, place, ringSize } from '../../protocol/ring/index.js';
import {
  type ClusterMap,
  type ClusterSettings,
  checkLabels,
  foundingShards,
  isNarrowBucketName,
  type MapNode,
  type MapReplica,
  type RaftTimings,
  type RequestedBucketSettings,
  wholeBucket,
} from '../../protocol/wire/index.js';
import { featureOfBucket } from './bucket-commands.js';
import { requestedSettings } from './bucket-settings.js';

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
  const { replicas } = place(arcs, input.nodes, replication);
  const system = place([{ shardId: systemShardId, start: 0, end: ringSize }], input.nodes, replication);
  const buckets = input.buckets
    .map(({ id, name, ...wish }) => wholeBucket({ ...requestedSettings(wish, replication), id: bucketId(id), name }))
    .sort((a, b) => a.id - b.id);
  checkLabels(buckets);
  // The map can start at the feature level that the configured buckets, hosts and regions need. Every founding node
  // supports that level, because an older version could not have read this configuration.
  const isLocated = input.nodes.some(({ host, region }) => (host ?? region) !== undefined);
  const features = buckets.flatMap((bucket) => featureOfBucket(bucket) ?? []);
  if (isLocated) features.push('hostsAndRegions');
  if (!buckets.every(({ name }) => isNarrowBucketName(name))) features.push('wideBucketNames');
  return {
    cluster,
    epoch: 0,
    replication,
    ...(features.length > 0 ? { level: highest(features.map(levelFor), firstFeatureLevel) } : {}),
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
    shards: arcs.map((arc, at) => ({
      id: arc.shardId,
      arcStart: arc.start,
      arcEnd: arc.end,
      replicas: replicasOf(replicas[at]),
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
export function checkConfiguration(own: ClusterMap, founded: ClusterMap): void {
  // Until the bootstrap completes the buckets are fixed too, because the other founding nodes have the same list.
  const facts = (map: ClusterMap) => [...fixedFacts(map), ...(founded.epoch === 0 ? [namesOf(map)] : [])];
  // The configuration may state the current numbers of shards and replicas instead of the original ones.
  const shards = own.shards.length === founded.shards.length ? founded.shards : own.shards;
  const wanted = facts({ ...own, shards, replication: founded.settings.replication ?? own.replication });
  const texts = facts(founded).flatMap(([name, value], at) =>
    value === wanted[at]?.[1] ? [] : [`${name} is ${wanted[at]?.[1]}, but was ${value} at bootstrap`],
  );
  if (texts.length === 0) return;
  throw new RingraftError(
    'CONFIG',
    `the configuration conflicts with the existing cluster ${founded.cluster}: ${texts.join('; ')}. Restore the original settings`,
  );
}

const fixedFacts = ({ shards, replication, raft }: ClusterMap): readonly (readonly [string, unknown])[] => [
  ['shards', foundingShards({ shards }).length],
  ['replication', replication],
  ['raft.electionTimeoutMs', raft.electionTimeoutMs],
  ['raft.heartbeatIntervalMs', raft.heartbeatIntervalMs],
  ['raft.voteHoldMs', raft.voteHoldMs],
  ['raft.leaseMs', raft.leaseMs],
];

const namesOf = ({ buckets }: ClusterMap): readonly [string, unknown] => [
  'buckets',
  buckets.map(({ name, id, merging }) => `${name} (${[id, merging?.kind].filter(Boolean).join(', ')})`).join(', '),
];
