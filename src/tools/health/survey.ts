/** Queries the status of every node directly and in parallel. */
import { isRingraftError, type NodeId } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { NodeStatus, ShardStatus } from '../../protocol/wire/index.js';

/** `silent`: the node is subscribed to its subject but does not respond. `down`: the subject has no subscriber. */
export type NodeState = 'up' | 'silent' | 'down';

export type SurveyedNode = {
  readonly id: NodeId;
  readonly state: NodeState;
  /** Set only if the node is up. */
  readonly status: NodeStatus | undefined;
};

/** The maximum wait for a response. A healthy node is faster, and a listing should not wait for unhealthy ones. */
const maxAnswerMs = 2000;

async function surveyedNode(
  client: RingraftClient,
  id: NodeId,
  timeoutMs: number,
  shardId: number | undefined,
): Promise<SurveyedNode> {
  try {
    return { id, state: 'up', status: await client.nodeStatus(id, Math.min(maxAnswerMs, timeoutMs), shardId) };
  } catch (error) {
    if (isRingraftError(error, 'UNREACHABLE')) return { id, state: 'down', status: undefined };
    if (isRingraftError(error, 'TIMEOUT')) return { id, state: 'silent', status: undefined };
    throw error;
  }
}

/** Returns the results in the order of `ids`. With `shardId`, the nodes report only that shard, in detail. */
export const survey = (
  client: RingraftClient,
  ids: readonly NodeId[],
  timeoutMs: number,
  shardId?: number,
): Promise<readonly SurveyedNode[]> => Promise.all(ids.map((id) => surveyedNode(client, id, timeoutMs, shardId)));

export const replicaOf = (node: SurveyedNode, shardId: number): ShardStatus | undefined =>
  node.status?.shards.find((shard) => shard.shardId === shardId);

/** If several replicas claim to lead, returns the one with the highest term. */
export const leaderAmong = (replicas: readonly ShardStatus[]): ShardStatus | undefined =>
  replicas
    .filter(({ role }) => role === 'leader')
    .reduce<ShardStatus | undefined>(
      (best, each) => (best === undefined || each.term > best.term ? each : best),
      undefined,
    );
