/**
 * Builds the cluster state that the pages display, from the node statuses, the cluster map and the manager's view.
 * Pure.
 */

import { type NodeId, systemShardId } from '../../base/index.js';
import { ClusterHealth } from '../../protocol/health/index.js';
import {
  type ClusterMapAnswer,
  type ClusterView,
  leadersViewOf,
  type MapBucket,
  type MapChange,
  type MapNode,
  type MoveView,
  type NodeStatus,
  namedMemoryParts,
} from '../../protocol/wire/index.js';
import type { ClusterFinding, SurveyedNode } from '../health/index.js';
import {
  copiedPartOf,
  headlineOf,
  judgeBackup,
  judgeCluster,
  judgeMajorities,
  judgeNodes,
  judgeRecovery,
  judgeReplicas,
  lastBackupOf,
  receiversOf,
  replacementOf,
  shardsWithoutLeader,
  snapshotProgressOf,
  verdictOf,
} from '../health/index.js';
import type {
  ClusterSummary,
  Finding,
  HotKeysSummary,
  MoveSummary,
  NodeSummary,
  ShardSummary,
} from './messages/cluster.js';
import type { BucketSummary } from './messages/keys.js';
import type { BusyKeys, FormatFinding } from './parts.js';
import type { Rate } from './rates.js';
import { keyName } from './shown-keys.js';

export type Seen = ClusterMapAnswer & {
  readonly nodes: readonly SurveyedNode[];
  /** Undefined if no manager responds. */
  readonly view: ClusterView | undefined;
  readonly rates: ReadonlyMap<string, Rate>;
  /** The recent changes of the cluster map, newest first. */
  readonly changes: readonly MapChange[];
  readonly busy: BusyKeys;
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

function nodeNews({ status, state, id }: SurveyedNode, { map, view, rates }: Seen, health: ClusterHealth): NodeSummary {
  const entry = map.nodes.find((node) => node.id === id) as MapNode;
  const managed = view?.nodes.find((node) => node.id === id);
  const rate = rates.get(id);
  const onRing = status?.shards.filter(({ shardId }) => shardId !== systemShardId);
  return {
    id,
    zone: managed?.zone ?? entry.zone,
    state,
    condition: managed?.condition ?? entry.condition,
    leaving: managed?.leaving ?? 0,
    canBeReplaced: replacementOf(id, health) === 'possible',
    replicas: onRing?.length ?? null,
    leaders: status === undefined ? null : health.shards.filter(({ leader }) => leader === id).length,
    operationsPerSecond: rate === undefined ? null : Math.floor(rate.reads + rate.writes),
    memoryBytes: status?.memory.residentBytes ?? null,
    memoryParts: namedMemoryParts(status?.memory.parts),
    diskFreeBytes: status?.disk?.freeBytes ?? managed?.facts?.diskFreeBytes ?? null,
    version: status?.version ?? null,
    uptimeMs: status?.uptimeMs ?? null,
  };
}

const bucketNews = ({
  name,
  mode,
  merging,
  ttlMs,
  history = 1,
  indexes = [],
  ordered,
  mirror,
}: MapBucket): BucketSummary => ({
  name,
  mode,
  ttlMs,
  history,
  merge: merging?.kind ?? null,
  indexes: indexes.map((index) => index.name),
  isOrdered: ordered === true,
  source: mirror === undefined ? null : `${mirror.bucket} of ${mirror.from}`,
});

/** Keys with less than one operation per second are omitted: they are idle, or only the console reads them. */
const busyNews = ({ keys, advice }: BusyKeys): HotKeysSummary => ({
  keys: keys
    .filter(({ readsPerSecond, writesPerSecond }) => readsPerSecond + writesPerSecond >= 1)
    .map(({ key, bucket, readsPerSecond, writesPerSecond }) => ({
      id: key.toString('base64url'),
      name: keyName(key),
      bucket,
      reads: Math.round(readsPerSecond),
      writes: Math.round(writesPerSecond),
    })),
  advice,
});

function moveNews(move: MoveView, { shards }: ClusterHealth, statuses: readonly NodeStatus[]): MoveSummary {
  const { shardId, from, to, phase, progress } = move;
  const snapshot = snapshotProgressOf(move, statuses) ?? null;
  const partOfLog = progress === null ? null : Math.min(1, progress.matchIndex / Math.max(1, progress.lastIndex));
  return {
    shard: shardId,
    from,
    to,
    phase,
    snapshot,
    ...(move.stuck === undefined ? {} : { stuck: move.stuck }),
    isBlocked: shards.some(({ shard, state }) => shard.id === shardId && state === 'noMajority'),
    part: snapshot === null ? partOfLog : copiedPartOf(snapshot),
  };
}

/**
 * The manager also reports an absent node as text, with the outlook for its replicas. The verdict and `nodeUnwell` say the
 * same, except for the time until the replicas move.
 */
function repeatsVerdict(finding: ClusterFinding, silent: readonly NodeId[], { nodes }: ClusterView): boolean {
  if (finding.type !== 'reported') return false;
  const { text } = finding;
  if (nodes.some(({ absence }) => absence !== undefined))
    return nodes.some(({ id, absence }) => silent.includes(id) && absence?.problem === text && !absence.willMove);
  // A manager up to release 0.3 sends only the text.
  return silent.some((id) => text.startsWith(`${id} is `)) && !text.includes('are moved elsewhere in');
}

function findingsOf(seen: Seen, health: ClusterHealth, words: FormatFinding): readonly Finding[] {
  const { map, nodes, view, wallMs } = seen;
  const unled = shardsWithoutLeader(health);
  const silent = nodes.filter(({ state }) => state !== 'up').map(({ id }) => id);
  const recovery = [...judgeMajorities(health, silent), ...judgeRecovery(map, wallMs)];
  const backup = judgeBackup(lastBackupOf(nodes.map(({ status }) => status)));
  const ofManager =
    view === undefined ? [] : judgeCluster(view, unled).filter((one) => !repeatsVerdict(one, silent, view));
  const found = [...ofManager, ...judgeNodes(nodes, view), ...backup];
  const told = [...recovery, ...judgeReplicas(health), ...found].map(
    (one): Finding => ({ severity: one.severity, text: words(one) }),
  );
  if (view === undefined) told.unshift({ severity: 'problem', text: 'the cluster has no manager at the moment' });
  // Remove duplicates, because several checks may report the same finding.
  return told.filter(({ text }, at) => told.findIndex((other) => other.text === text) === at);
}

export function clusterNews(seen: Seen, words: FormatFinding): ClusterSummary {
  const { map, nodes, view, changes, busy } = seen;
  const health = new ClusterHealth(map, nodes);
  const shards = shardsOf(health);
  const findings = findingsOf(seen, health, words);
  const problems = findings.filter(({ severity }) => severity === 'problem').map(({ text }) => text);
  const statuses = nodes.flatMap(({ status }) => status ?? []);
  const verdict = verdictOf(health, problems);
  return {
    cluster: map.cluster,
    manager: view?.manager ?? null,
    leaders: leadersViewOf(map).message,
    receivers: receiversOf(health.nodes).message,
    health: verdict.state,
    sentence: headlineOf(verdict),
    findings,
    nodes: nodes.map((node) => nodeNews(node, seen, health)),
    shards,
    buckets: map.buckets.filter(({ isRemoved }) => !isRemoved).map(bucketNews),
    moves: (view?.moves ?? []).map((move) => moveNews(move, health, statuses)),
    waitingMoves: view?.waitingMoves ?? 0,
    busy: busyNews(busy),
    lately: changes.map(({ atMs, summary }) => ({ atMs, text: summary })),
  };
}
