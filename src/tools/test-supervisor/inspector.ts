/** Asks the nodes of a test cluster who leads, and whether they are ready for the next test. */

import { type NodeId, RingraftError, systemClock, toStoredKey } from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import { ClusterHealth } from '../../protocol/health/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import { type Bus, request } from '../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  allShards,
  type ClusterMap,
  enforcesUniqueness,
  findLiveBucket,
  type NodeStatus,
} from '../../protocol/wire/index.js';
import { fetchMap } from '../../router/admin-tasks/index.js';
import { clusterName } from './broker.js';
import type { ShardChoice } from './messages.js';

const requestTimeoutMs = 1000;

export function resolveShardChoice(map: ClusterMap, choice: ShardChoice | undefined): ClusterMap['shards'][number] {
  if (choice === undefined) return map.shards[0] as ClusterMap['shards'][number];
  if ('shard' in choice) {
    const shard = allShards(map).find(({ id }) => id === choice.shard);
    if (shard !== undefined) return shard;
    const ids = map.shards.map(({ id }) => id).join(', ');
    throw new RingraftError('BAD_REQUEST', `the test cluster has no shard ${choice.shard}; it has ${ids}`);
  }
  const bucket = findLiveBucket(map.buckets, choice.bucket);
  if (bucket === undefined) {
    throw new RingraftError('NOT_FOUND', `the test cluster has no bucket ${JSON.stringify(choice.bucket)}`);
  }
  if (bucket.mode === 'leaderless') {
    throw new RingraftError('BAD_REQUEST', `bucket ${bucket.name} is leaderless: its keys have no leader`);
  }
  const position = ringHash(toStoredKey(bucket, Buffer.from(choice.key)));
  return map.shards.find(({ arcEnd }) => position < arcEnd) as ClusterMap['shards'][number];
}

/** The node that leads the shard, if all the replicas among these nodes agree. */
function agreedLeader(statuses: readonly NodeStatus[], id: number): NodeId | undefined {
  const replicas = statuses.flatMap(({ nodeId, shards }) =>
    shards.filter(({ shardId }) => shardId === id).map((replica) => ({ ...replica, nodeId })),
  );
  const leader = replicas.find(({ role }) => role === 'leader')?.nodeId;
  return replicas.every(({ leaderNode }) => leaderNode === leader) ? leader : undefined;
}

export class Inspector {
  constructor(
    private readonly bus: Bus,
    private readonly client: ClusterClient,
  ) {}

  statuses(nodes: readonly string[]): Promise<readonly NodeStatus[]> {
    return Promise.all(nodes.map((id) => this.client.admin.nodeStatus(id, requestTimeoutMs)));
  }

  /** Undefined during an election. Throws BAD_REQUEST if the `reachableNodes` nodes are too few to elect a leader. */
  async leaderOf(choice: ShardChoice | undefined, reachableNodes: readonly string[]): Promise<NodeId | undefined> {
    const maps = await Promise.all(reachableNodes.map((id) => this.fetchNodeMap(id)));
    const [map] = maps.sort((a, b) => b.epoch - a.epoch);
    const shard = map && resolveShardChoice(map, choice);
    const voters = shard?.replicas.filter(({ nodeId }) => reachableNodes.includes(nodeId)).length ?? 0;
    if (shard === undefined || 2 * voters <= shard.replicas.length) {
      throw new RingraftError(
        'BAD_REQUEST',
        'the shard cannot elect a leader, because a majority of its nodes are killed or isolated',
      );
    }
    return agreedLeader(await this.statuses(reachableNodes), shard.id);
  }

  /** Whether every node has the manager's map, is ready, has built all indexes and enforces the unique ones. */
  async isReady(nodes: readonly string[]): Promise<boolean> {
    const [map, statuses, maps] = await Promise.all([
      fetchMap(this.client, requestTimeoutMs),
      this.statuses(nodes),
      Promise.all(nodes.map((id) => this.fetchNodeMap(id))),
    ]);
    const indexes = map.buckets.flatMap((bucket) => bucket.indexes ?? []);
    const hasIndexes = ({ nodeId, indexes: indexStatuses = [] }: NodeStatus): boolean => {
      const hasShards = map.shards.some(({ replicas }) => replicas.some((replica) => replica.nodeId === nodeId));
      return indexes.every((index) => {
        const state = indexStatuses.find(({ id }) => id === index.id);
        const isUnique = state?.ruleEpoch !== undefined && index.check === undefined;
        return state?.part === 1 && (isUnique || !enforcesUniqueness(index) || !hasShards);
      });
    };
    const surveyedNodes = statuses.map((status) => ({ id: status.nodeId, state: 'up', status }) as const);
    return (
      maps.every(({ epoch }) => epoch >= map.epoch) &&
      statuses.every(hasIndexes) &&
      new ClusterHealth(map, surveyedNodes).isReady
    );
  }

  /** Whether the node has no request of the NATS API in progress, scans and watches aside. */
  async isIdle(node: string): Promise<boolean> {
    return (await this.client.admin.nodeStatus(node, requestTimeoutMs)).counters.apiInflightRequests === 0;
  }

  /** The node's own copy of the cluster map. */
  private async fetchNodeMap(node: string): Promise<ClusterMap> {
    const response = await request(this.bus, systemClock, {
      subject: adminSubject(clusterName, node as NodeId),
      payload: Buffer.from(JSON.stringify({ op: 'map' } satisfies AdminRequest)),
      timeoutMs: requestTimeoutMs,
      joinsParts: true,
    });
    const map = response && (JSON.parse(response.toString()) as { readonly map?: ClusterMap }).map;
    if (map === undefined) throw new RingraftError('UNREACHABLE', `node ${node} does not respond`);
    return map;
  }
}
