/** Queries the status of every node directly and in parallel. */

import { type Clock, isRingraftError, type NodeId, pause } from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import {
  ClusterHealth,
  type NodeState,
  type ReplicaReason,
  type ShardHealth,
  type SurveyedNode,
} from '../../protocol/health/index.js';
import type { ShardStatus } from '../../protocol/wire/index.js';
import { lastContactsOf } from './links.js';
import { requireServedLevel } from './served-level.js';

export type { NodeState, SurveyedNode };

/** The maximum wait for a response. A healthy node is faster, and a listing should not wait for unhealthy ones. */
const responseTimeoutMs = 2000;
/** Longer than a leader transfer takes. */
const resurveyDelayMs = 300;
const maxSurveys = 3;
/** The last messages of a node that has died may take this long to arrive. */
const maxTransitMs = 200;
/** Several keepalives between nodes fall into this time. */
const maxContactWaitMs = 1200;

async function surveyNode(
  client: ClusterClient,
  id: NodeId,
  timeoutMs: number,
  shardId: number | undefined,
): Promise<SurveyedNode> {
  try {
    return {
      id,
      state: 'up',
      status: await client.admin.nodeStatus(id, Math.min(responseTimeoutMs, timeoutMs), shardId),
    };
  } catch (error) {
    if (isRingraftError(error, 'UNREACHABLE')) return { id, state: 'down', status: undefined };
    if (isRingraftError(error, 'TIMEOUT')) return { id, state: 'silent', status: undefined };
    throw error;
  }
}

/** Returns the results in the order of `ids`. With `shardId`, the nodes report only that shard, in detail. */
export const surveyNodes = (
  client: ClusterClient,
  ids: readonly NodeId[],
  timeoutMs: number,
  shardId?: number,
): Promise<readonly SurveyedNode[]> => Promise.all(ids.map((id) => surveyNode(client, id, timeoutMs, shardId)));

/**
 * Sets `isHeardByPeers` in a survey. A recent contact proves nothing, because the node may have died since, so the survey
 * is repeated until a peer reports a later one. Nodes report `nats` only if NATS has routes that could break.
 */
export async function confirmAbsences(
  client: ClusterClient,
  clock: Clock,
  survey: readonly SurveyedNode[],
  timeoutMs: number,
  shardId?: number,
): Promise<readonly SurveyedNode[]> {
  if (survey.every(({ status }) => status?.nats === undefined)) return survey;
  const absentIds = survey.filter(({ state }) => state !== 'up').map(({ id }) => id);
  let nodes = survey;
  let waitedMs = 0;
  const contactsOf = ({ id, state }: SurveyedNode) =>
    state !== 'up' && absentIds.includes(id) ? lastContactsOf(id, nodes).filter(({ isSilent }) => !isSilent) : [];
  const isHeard = (node: SurveyedNode): boolean =>
    contactsOf(node).some(({ heardAgoMs }) => heardAgoMs !== null && heardAgoMs < waitedMs - maxTransitMs);
  while (waitedMs < maxContactWaitMs && nodes.some((node) => contactsOf(node).length > 0 && !isHeard(node))) {
    await pause(clock, resurveyDelayMs);
    waitedMs += resurveyDelayMs;
    nodes = await Promise.all(
      nodes.map(({ id, state }) => surveyNode(client, id, state === 'silent' ? resurveyDelayMs : timeoutMs, shardId)),
    );
  }
  return nodes.map((node) => (isHeard(node) ? { ...node, isHeardByPeers: true } : node));
}

/** Surveys all nodes of the current map. It needs no manager. Rejects with CONFIG if the cluster's feature level is too low. */
export async function fetchHealth(client: ClusterClient, timeoutMs: number): Promise<ClusterHealth> {
  const { map } = await client.map(timeoutMs);
  requireServedLevel(map);
  const ids = map.nodes.map(({ id }) => id);
  return new ClusterHealth(map, await surveyNodes(client, ids, timeoutMs));
}

const transientReasons: readonly ReplicaReason['type'][] = ['leaderUnknown', 'missing', 'cutOff'];

const mayBeChanging = ({ state, excluded }: ShardHealth): boolean =>
  state === 'noLeader' || (state === 'works' && excluded.some(({ reason }) => transientReasons.includes(reason.type)));

/**
 * Like `fetchHealth`, for a caller that does not poll. The reports disagree for a moment during a leader transfer or a
 * split, so the survey is then repeated. A node that did not respond is not waited for again.
 */
export async function fetchConfirmedHealth(
  client: ClusterClient,
  clock: Clock,
  timeoutMs: number,
): Promise<ClusterHealth> {
  let health = await fetchHealth(client, timeoutMs);
  for (let surveys = 1; surveys < maxSurveys && health.allShards.some(mayBeChanging); surveys++) {
    await pause(clock, resurveyDelayMs);
    const { map } = await client.map(timeoutMs);
    const silentNodes = health.nodes.filter(({ state }) => state === 'silent');
    const nodes = map.nodes.map(
      ({ id }) => silentNodes.find((node) => node.id === id) ?? surveyNode(client, id, timeoutMs, undefined),
    );
    health = new ClusterHealth(map, await Promise.all(nodes));
  }
  return new ClusterHealth(health.map, await confirmAbsences(client, clock, health.nodes, timeoutMs));
}

export const replicaOf = (node: SurveyedNode, shardId: number): ShardStatus | undefined =>
  node.status?.shards.find((shard) => shard.shardId === shardId);

/** If several replicas claim to lead, returns the one with the highest term. */
export const leaderAmong = (replicas: readonly ShardStatus[]): ShardStatus | undefined =>
  replicas
    .filter(({ role }) => role === 'leader')
    .reduce<ShardStatus | undefined>(
      (best, replica) => (best === undefined || replica.term > best.term ? replica : best),
      undefined,
    );
