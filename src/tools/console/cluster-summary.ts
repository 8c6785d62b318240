/**
 * Builds the cluster state that the pages display, from the node statuses, the cluster map and the manager's view.
 * Pure.
 */

import { type NodeId, systemShardId } from '../../base/index.js';
import { ClusterHealth } from '../../protocol/health/index.js';
import {
  allShards,
  type ClusterMapAnswer,
  type ClusterView,
  leadersViewOf,
  type MapBucket,
  type MapChange,
  type MapNode,
  type MapShard,
  type MoveView,
  type NodeStatus,
  namedMemoryParts,
} from '../../protocol/wire/index.js';
import type { HealthFinding, SurveyedNode } from '../health/index.js';
import {
  copiedFractionOf,
  findingsOf,
  headlineOf,
  receiversOf,
  replaceabilityOf,
  shardsInUnknownState,
  snapshotProgressOf,
  verdictOf,
} from '../health/index.js';
import type { FormatFinding, HotKeysReport } from './deps.js';
import { keyDisplayName } from './key-display.js';
import type {
  ClusterSummary,
  FindingSummary,
  HotKeysSummary,
  MoveSummary,
  NodeSummary,
  RecentChange,
  ShardSummary,
} from './messages/cluster.js';
import type { BucketSummary } from './messages/keys.js';
import { countsAllRequests, type NodeTrafficRates } from './rates.js';
import { recentChangesOf } from './recent-changes.js';

export type ClusterObservation = ClusterMapAnswer & {
  readonly nodes: readonly SurveyedNode[];
  /** Undefined if no manager responds. */
  readonly view: ClusterView | undefined;
  readonly rates: ReadonlyMap<string, NodeTrafficRates>;
  /** The recent changes of the cluster map, newest first. */
  readonly changes: readonly MapChange[];
  /** What the console has seen happen to nodes, newest first. */
  readonly nodeEvents: readonly RecentChange[];
  readonly hotKeys: HotKeysReport;
  readonly wallMs: number;
};

const ringSize = 2 ** 32;

/** The leaders are those that claim to lead, because one node's map response may name a leader that has died. */
function shardsOf({ shards }: ClusterHealth): readonly ShardSummary[] {
  return shards.map(({ shard: { id, arcStart, arcEnd, replicas, leaving }, leader }) => {
    return {
      id,
      start: arcStart / ringSize,
      end: arcEnd / ringSize,
      replicas: replicas.map(({ nodeId }) => nodeId),
      leaving,
      leader,
    };
  });
}

/** The manager begins only a few moves at a time, and the replicas that wait for theirs are still assigned to the node. */
const isHandingOver = ({ id, condition }: MapNode, { replicas, leaving }: MapShard): boolean =>
  leaving.includes(id) || (condition !== 'up' && replicas.some(({ nodeId }) => nodeId === id));

function nodeSummaryOf(
  { status, state, id, isHeardByPeers }: SurveyedNode,
  { map, view, rates }: ClusterObservation,
  health: ClusterHealth,
): NodeSummary {
  const mapNode = map.nodes.find((node) => node.id === id) as MapNode;
  const managerNode = view?.nodes.find((node) => node.id === id);
  const rate = rates.get(id);
  const ringReplicas = status?.shards.filter(({ shardId }) => shardId !== systemShardId);
  return {
    id,
    zone: managerNode?.zone ?? mapNode.zone,
    state,
    ...(isHeardByPeers && { isHeardByPeers }),
    condition: managerNode?.condition ?? mapNode.condition,
    leaving: allShards(map).filter((shard) => isHandingOver(mapNode, shard)).length,
    canBeReplaced: replaceabilityOf(id, health) === 'possible',
    replicas: ringReplicas?.length ?? null,
    leaders: status === undefined ? null : health.shards.filter(({ leader }) => leader === id).length,
    operationsPerSecond: rate === undefined ? null : Math.floor(rate.reads + rate.writes),
    memoryBytes: status?.memory.residentBytes ?? null,
    memoryParts: namedMemoryParts(status?.memory.parts),
    diskFreeBytes: (status && (status.disk?.freeBytes ?? managerNode?.facts?.diskFreeBytes)) ?? null,
    version: status?.version ?? null,
    uptimeMs: status?.uptimeMs ?? null,
  };
}

const bucketSummaryOf = ({
  name,
  mode,
  defaultLevel,
  merging,
  ttlMs,
  history = 1,
  indexes = [],
  ordered,
  mirror,
}: MapBucket): BucketSummary => ({
  name,
  mode,
  level: defaultLevel,
  ttlMs,
  history,
  merge: merging?.kind ?? null,
  indexes: indexes.map((index) => index.name),
  isOrdered: ordered === true,
  source: mirror === undefined ? null : `${mirror.bucket} of ${mirror.from}`,
});

/** Keys with less than one operation per second are omitted: they are idle, or only the console reads them. */
const hotKeysSummaryOf = ({ keys, advice }: HotKeysReport): HotKeysSummary => ({
  keys: keys
    .filter(({ readsPerSecond, writesPerSecond }) => readsPerSecond + writesPerSecond >= 1)
    .map(({ key, bucket, readsPerSecond, writesPerSecond }) => ({
      id: key.toString('base64url'),
      name: keyDisplayName(key),
      bucket,
      reads: Math.round(readsPerSecond),
      writes: Math.round(writesPerSecond),
    })),
  advice,
});

function moveSummaryOf(move: MoveView, { shards }: ClusterHealth, statuses: readonly NodeStatus[]): MoveSummary {
  const { shardId, from, to, phase, progress } = move;
  const snapshot = snapshotProgressOf(move, statuses) ?? null;
  const logFraction = progress === null ? null : Math.min(1, progress.matchIndex / Math.max(1, progress.lastIndex));
  return {
    shard: shardId,
    from,
    to,
    phase,
    snapshot,
    ...(move.stuck === undefined ? {} : { stuck: move.stuck }),
    isBlocked: shards.some(({ shard, state }) => shard.id === shardId && state === 'noMajority'),
    part: snapshot === null ? logFraction : copiedFractionOf(snapshot),
  };
}

/**
 * The manager also reports an absent node as text, with the outlook for its replicas. The verdict and `nodeUnwell` say the
 * same, except for the time until the replicas move.
 */
function duplicatesVerdict(finding: HealthFinding, silentNodes: readonly NodeId[], { nodes }: ClusterView): boolean {
  if (finding.type !== 'reported') return false;
  const { text } = finding;
  return nodes.some(({ id, absence }) => silentNodes.includes(id) && absence?.problem === text && !absence.willMove);
}

function findingSummariesOf(
  { nodes, view, wallMs }: ClusterObservation,
  health: ClusterHealth,
  formatFinding: FormatFinding,
): readonly FindingSummary[] {
  const silentNodes = nodes.filter(({ state }) => state !== 'up').map(({ id }) => id);
  const findings = findingsOf(health, view, wallMs)
    .filter((finding) => view === undefined || !duplicatesVerdict(finding, silentNodes, view))
    .sort((a, b) => Number(a.type === 'lastBackup') - Number(b.type === 'lastBackup'))
    .map((finding): FindingSummary => ({ severity: finding.severity, text: formatFinding(finding) }));
  const text = shardsInUnknownState(health).includes(systemShardId)
    ? 'no manager can be reached through this nats-server'
    : 'the cluster has no manager at the moment';
  if (view === undefined) findings.unshift({ severity: 'problem', text });
  // Several nodes may report the same problem.
  return findings.filter(({ text }, index) => findings.findIndex((other) => other.text === text) === index);
}

export function summarizeCluster(observation: ClusterObservation, formatFinding: FormatFinding): ClusterSummary {
  const { map, nodes, view, rates, changes, nodeEvents, hotKeys } = observation;
  const health = new ClusterHealth(map, nodes);
  const shards = shardsOf(health);
  const findings = findingSummariesOf(observation, health, formatFinding);
  const problems = findings.filter(({ severity }) => severity === 'problem').map(({ text }) => text);
  const statuses = nodes.flatMap(({ status }) => status ?? []);
  const verdict = verdictOf(health, problems);
  const leadersView = leadersViewOf(map);
  return {
    cluster: map.cluster,
    manager: view?.manager ?? null,
    leaders: leadersView.message,
    packedOn: shards.every(({ leader }) => leader === leadersView.node) ? leadersView.node : null,
    uncountedNodes: rates.size === 0 ? [] : nodes.filter(({ id }) => !rates.has(id)).map(({ id }) => id),
    partlyCountedNodes: statuses.filter((status) => !countsAllRequests(status)).map(({ nodeId }) => nodeId),
    receivers: receiversOf(health.nodes).message,
    health: verdict.state,
    sentence: headlineOf(verdict),
    findings,
    nodes: nodes.map((node) => nodeSummaryOf(node, observation, health)),
    shards,
    buckets: map.buckets.filter(({ isRemoved }) => !isRemoved).map(bucketSummaryOf),
    moves: (view?.moves ?? []).map((move) => moveSummaryOf(move, health, statuses)),
    waitingMoves: view?.waitingMoves ?? 0,
    busy: hotKeysSummaryOf(hotKeys),
    lately: recentChangesOf(changes, nodeEvents),
  };
}
