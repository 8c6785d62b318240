/**
 * The verdict on a cluster, which leads `kvctl status` and the console. It needs no manager, because it matters most when
 * there is none. Pure.
 */

import { highest, type NodeId, orderedPrefix } from '../../base/index.js';
import {
  formatAge,
  formatCount,
  formatList,
  formatPercent,
  formatShortList,
  pluralize,
} from '../../base/text/index.js';
import {
  type ClusterHealth,
  isDiskFull,
  isLagReason,
  isServing,
  marginText,
  type ReplicaReason,
  type ShardHealth,
  shardsWithoutQuorum,
  shortfallText,
} from '../../protocol/health/index.js';
import { ringHash, ringSize } from '../../protocol/ring/index.js';
import { allShards, type MapBucket, type MapShard, type NodeStatus } from '../../protocol/wire/index.js';
import { replicaBacklogOf } from './leaderless-replicas.js';
import { checkNatsPaths } from './nats-paths.js';
import { nodesOutOfReach, outOfReachPhrases, shardsInUnknownState } from './out-of-reach.js';
import { replaceabilityOf } from './replacement.js';
import { straysOf, subjectConflictsOf } from './strays.js';
import type { NodeState, SurveyedNode } from './survey.js';

export type ClusterVerdict = {
  /** `degraded`: something has failed, but every key can be read and written. `down`: some keys cannot. */
  readonly state: 'healthy' | 'degraded' | 'down';
  readonly sentence: string;
  /** How many more nodes may fail before a shard or a strict leaderless quorum stops. -1 if one has stopped. */
  readonly margin: number;
  /** The shards in which keys cannot be read or written, whatever their bucket. */
  readonly unavailableShards: readonly number[];
  /** The buckets that have such keys. */
  readonly unavailableBuckets: readonly string[];
};

type VerdictContext = Pick<ClusterHealth, 'map' | 'nodes' | 'shards' | 'system'> & {
  readonly health: ClusterHealth;
  readonly buckets: readonly MapBucket[];
  readonly upNodes: readonly NodeId[];
  /** The nodes that neither respond nor reach a peer, except drained ones, which may be stopped. */
  readonly unreachableNodes: readonly SurveyedNode[];
  readonly unknownShards: readonly number[];
};

const maxListedNames = 5;

const formatNames = (items: readonly string[]): string =>
  formatList(
    items.length > maxListedNames
      ? [...items.slice(0, maxListedNames - 1), `${items.length - maxListedNames + 1} more`]
      : items,
  );

/** Returns `n1 is down`, `n1 and n2 are down`, or nothing for an empty list. */
const clauseFor = (subjects: readonly string[], singular: string, plural: string): readonly string[] =>
  subjects.length === 0 ? [] : [`${formatNames(subjects)} ${subjects.length === 1 ? singular : plural}`];

const bucketsText = (kind: string, buckets: readonly MapBucket[]): string =>
  `${kind} ${buckets.length === 1 ? 'bucket' : 'buckets'} ${formatNames(buckets.map(({ name }) => name))}`;

const capitalized = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

const isSharded = ({ merging, ringTag }: MapBucket): boolean => merging === undefined && ringTag === undefined;

const ringShareText = (shards: readonly MapShard[]): string =>
  formatPercent(shards.reduce((sum, { arcStart, arcEnd }) => sum + arcEnd - arcStart, 0) / ringSize);

/** Whether an ordered bucket, all of whose keys are in one shard, is in this one. */
function holdsOrderedBucket({ arcStart, arcEnd }: MapShard, { ringTag }: MapBucket): boolean {
  if (ringTag === undefined) return false;
  const position = ringHash(orderedPrefix(ringTag));
  return position >= arcStart && position < arcEnd;
}

/** The buckets whose keys depend on the leaders of these shards. */
const bucketsDependingOn = ({ buckets }: VerdictContext, shards: readonly ShardHealth[]): readonly MapBucket[] =>
  buckets.filter((bucket) => shards.some(({ shard }) => isSharded(bucket) || holdsOrderedBucket(shard, bucket)));

/** What has failed, as clauses. */
function causesOf({ map, nodes, upNodes, health }: VerdictContext): readonly string[] {
  const idsOf = (surveyedNodes: readonly SurveyedNode[]): readonly NodeId[] => surveyedNodes.map(({ id }) => id);
  const nodeIdsWhere = (predicate: (status: NodeStatus) => boolean): readonly NodeId[] =>
    idsOf(nodes.filter(({ status }) => status !== undefined && predicate(status)));
  const nodesExcludedFor = (
    predicate: (reason: ReplicaReason) => boolean,
    shards = health.allShards,
  ): readonly NodeId[] =>
    upNodes.filter((id) =>
      shards.some(({ excluded }) => excluded.some(({ node, reason }) => node === id && predicate(reason))),
    );
  const partitionedNodes = nodesExcludedFor(({ type }) => type === 'cutOff');
  const nodesWithoutLeader = nodesExcludedFor(
    ({ type }) => type === 'leaderUnknown',
    health.allShards.filter(isServing),
  );
  const rebuildingNodes = new Set([
    ...nodesExcludedFor(({ type }) => type === 'missing' || type === 'learner'),
    ...nodeIdsWhere(({ shards }) => shards.some(({ role, damage }) => role === 'damaged' || damage !== null)),
    ...health.refillingNodes,
  ]);
  const nodesWithoutLeafLink = nodeIdsWhere(({ leafProblem }) => leafProblem !== undefined);
  const nodesWithDifferences = nodeIdsWhere(
    (status) =>
      replicaBacklogOf(status).differing > 0 || status.shards.some(({ difference }) => difference !== undefined),
  );
  const divergedMirrors = nodes.flatMap(({ status }) => status?.mirrors ?? []).filter(({ isDiverged }) => isDiverged);
  // An overloaded node also times out while its peers hear it, so a timeout alone does not put the blame on NATS.
  const isNatsBroken = checkNatsPaths(nodes).length > 0;
  const absentNodes = nodes.filter(({ id, state }) => state !== 'up' && health.expectedNodes.includes(id));
  const hiddenNodes = absentNodes.filter(
    ({ state, isHeardByPeers }) => isHeardByPeers && (state === 'down' || isNatsBroken),
  );
  const absentIds = (state: NodeState): readonly NodeId[] =>
    idsOf(absentNodes.filter((node) => node.state === state && !hiddenNodes.includes(node)));
  return [
    ...clauseFor(absentIds('down'), 'is down', 'are down'),
    ...clauseFor(absentIds('silent'), 'does not respond', 'do not respond'),
    ...clauseFor(idsOf(hiddenNodes), outOfReachPhrases[0], outOfReachPhrases[1]),
    ...clauseFor(partitionedNodes, 'is cut off from other nodes', 'are cut off from other nodes'),
    ...clauseFor([...rebuildingNodes], 'has replicas to rebuild', 'have replicas to rebuild'),
    ...clauseFor(nodesExcludedFor(isLagReason), 'is catching up', 'are catching up'),
    ...clauseFor(nodesWithoutLeader, 'has replicas that follow no leader', 'have replicas that follow no leader'),
    ...clauseFor(
      nodeIdsWhere(({ unserved }) => unserved !== undefined),
      'does not serve all requests of applications',
      'do not serve all requests of applications',
    ),
    ...clauseFor(nodesWithoutLeafLink, 'serves no JetStream consumers', 'serve no JetStream consumers'),
    ...clauseFor(nodeIdsWhere(isDiskFull), 'has a full disk', 'have full disks'),
    ...clauseFor(
      nodesExcludedFor(({ type }) => type === 'diskStalled'),
      'has a disk that does not respond',
      'have disks that do not respond',
    ),
    ...clauseFor(nodesWithDifferences, 'has found replicas that differ', 'have found replicas that differ'),
    ...clauseFor(
      divergedMirrors.map(({ bucket }) => `mirror ${bucket}`),
      'has diverged from its source',
      'have diverged from their sources',
    ),
    ...(map.nodes.length < map.replication
      ? [`the cluster has ${pluralize(map.nodes.length, 'node')} for ${map.replication} replicas`]
      : []),
  ];
}

const outagePhrases = {
  lost: ['has lost all replicas', 'have lost all replicas', 'are unavailable'],
  noMajority: ['has no majority', 'have no majority', 'are unavailable'],
  noLeader: ['has no leader', 'have no leader', 'are unavailable'],
  catchingUp: ['has no caught-up majority', 'have no caught-up majority', 'cannot be written'],
  noSpace: ['has no disk space', 'have no disk space', 'cannot be written'],
  unknown: ['cannot be checked from here', 'cannot be checked from here', 'may be unavailable'],
} as const;

const shownStateOf = ({ unknownShards }: VerdictContext, { shard, state }: ShardHealth) =>
  unknownShards.includes(shard.id) ? 'unknown' : state;

/** One sentence for each kind of outage of shards, with the keys that it affects. */
const outageSentences = (context: VerdictContext): readonly string[] =>
  Object.entries(outagePhrases).flatMap(([state, [singular, plural, effect]]) => {
    const stoppedShards = context.shards.filter((shardHealth) => shownStateOf(context, shardHealth) === state);
    if (stoppedShards.length === 0) return [];
    const shards = stoppedShards.map(({ shard }) => shard);
    const ids = shards.map(({ id }) => id).sort((a, b) => a - b);
    const shardsText = `${formatCount(ids.length)} of ${pluralize(context.shards.length, 'shard')} (${formatShortList(ids)})`;
    const buckets = bucketsDependingOn(context, stoppedShards);
    const orderedBuckets = buckets.filter((bucket) => !isSharded(bucket));
    const keys = [
      ...(buckets.some(isSharded) ? [`the keys on ${ringShareText(shards)} of the ring`] : []),
      ...(orderedBuckets.length > 0 ? [`all keys of ${bucketsText('ordered', orderedBuckets)}`] : []),
    ];
    const result = keys.length === 0 ? 'but no bucket needs a leader there' : `so ${formatList(keys)} ${effect}`;
    return [`${shardsText} ${ids.length === 1 ? singular : plural}, ${result}.`];
  });

/** A bucket in `available` mode is read from any replica while a shard has no leader. */
function staleReadSentences(context: VerdictContext): readonly string[] {
  const stoppedShards = context.shards.filter((item) => !isServing(item) && shownStateOf(context, item) !== 'unknown');
  const shardsWithoutVoters = stoppedShards.filter(({ hasVoter }) => !hasVoter);
  const unreadableBuckets = bucketsDependingOn(context, shardsWithoutVoters);
  const readableBuckets = bucketsDependingOn(context, stoppedShards).filter(
    (item) => item.mode === 'available' && !unreadableBuckets.includes(item),
  );
  if (readableBuckets.length === 0) return [];
  return [`${capitalized(bucketsText('available', readableBuckets))} can still be read, but values may be stale.`];
}

/** What still works and what does not in the buckets that need no leader. */
function leaderlessSentences({ map, buckets, upNodes, shards, health }: VerdictContext): readonly string[] {
  const leaderlessBuckets = buckets.filter(({ merging }) => merging !== undefined);
  const stoppedBuckets = leaderlessBuckets.filter((bucket) => shardsWithoutQuorum(map, bucket, upNodes).length > 0);
  const workingBuckets = leaderlessBuckets.filter((bucket) => !stoppedBuckets.includes(bucket));
  const sentences: string[] = [];
  if (stoppedBuckets.length > 0) {
    const share = ringShareText([
      ...new Set(stoppedBuckets.flatMap((bucket) => shardsWithoutQuorum(map, bucket, upNodes))),
    ]);
    const verb = nodesOutOfReach(health).length === 0 ? 'is left' : 'responds here';
    sentences.push(`No quorum ${verb} for ${bucketsText('leaderless', stoppedBuckets)} on ${share} of the ring.`);
  }
  if (workingBuckets.length > 0 && !shards.every(isServing)) {
    sentences.push(
      `${capitalized(bucketsText('leaderless', workingBuckets))} still ${workingBuckets.length === 1 ? 'works' : 'work'}, but reads may miss writes.`,
    );
  }
  return sentences;
}

/** The worst that the failure of one more node would do. */
function nextFailureImpactText({ map, buckets, upNodes, shards, system, health }: VerdictContext): string {
  if (health.margin > 1) return `they would survive ${health.margin} more failures`;
  const wouldStop = (shardHealth: ShardHealth, node: NodeId): boolean =>
    shardHealth.margin === 0 &&
    shardHealth.voterSets.some(({ caughtUp }) => caughtUp.length === 0 || caughtUp.includes(node));
  const stoppedShardCounts = upNodes.map((node) => shards.filter((shardHealth) => wouldStop(shardHealth, node)).length);
  const maxStoppedShards = highest(stoppedShardCounts, 0);
  const { refillingNodes } = health;
  const survivorsWithout = (node: NodeId): readonly NodeId[] =>
    upNodes.filter((other) => other !== node && !refillingNodes.includes(other));
  const leaderlessBuckets = buckets.filter((bucket) =>
    upNodes.some((node) => shardsWithoutQuorum(map, bucket, survivorsWithout(node)).length > 0),
  );
  const affectedNames = [
    ...(maxStoppedShards === 0 ? [] : [pluralize(maxStoppedShards, 'shard')]),
    ...(system !== undefined && upNodes.some((node) => wouldStop(system, node)) ? ['the system shard'] : []),
    ...(leaderlessBuckets.length === 0 ? [] : [bucketsText('leaderless', leaderlessBuckets)]),
  ];
  if (affectedNames.length === 0) return 'they would survive one more failure';
  const isCertain =
    nodesOutOfReach(health).length === 0 && stoppedShardCounts.every((count) => count === maxStoppedShards);
  return `one more failure ${isCertain ? 'would' : 'could'} stop ${formatList(affectedNames)}`;
}

/** What becomes of the replicas of the nodes that are away. It announces a move only if the move can happen. */
function replacementSentences(context: VerdictContext): readonly string[] {
  const { map, health, unreachableNodes, system, upNodes } = context;
  if (upNodes.length === 0) return [];
  if (system !== undefined && system.state !== 'works' && system.state !== 'noSpace') {
    if (shownStateOf(context, system) === 'unknown') return [`The system shard ${outagePhrases.unknown[0]}.`];
    const [outagePhrase] = outagePhrases[system.state];
    return [`The system shard ${outagePhrase}, so no replica can move and no bucket or setting can change.`];
  }
  const mapShards = allShards(map);
  const hasAssignedReplica = (id: NodeId): boolean =>
    mapShards.some(({ replicas }) => replicas.some(({ nodeId }) => nodeId === id));
  const downReplicaNodes = unreachableNodes
    .map(({ id }) => id)
    .filter((id) => hasAssignedReplica(id) || mapShards.some(({ leaving }) => leaving.includes(id)));
  const nodesWithOutcome = (replacement: string): readonly NodeId[] =>
    downReplicaNodes.filter((id) => replaceabilityOf(id, health) === replacement);
  const isInGracePeriod = (id: NodeId): boolean =>
    hasAssignedReplica(id) && map.nodes.some((node) => node.id === id && node.condition === 'up');
  const sentenceAbout = (ids: readonly NodeId[], sentence: (nodeNames: string) => string): readonly string[] =>
    ids.length === 0 ? [] : [sentence(formatNames(ids))];
  return [
    ...sentenceAbout(nodesWithOutcome('noSpareNode'), (nodeNames) => `There is no spare node to replace ${nodeNames}.`),
    ...sentenceAbout(
      nodesWithOutcome('noMajority'),
      (nodeNames) => `Shards without a majority cannot move off ${nodeNames}.`,
    ),
    ...sentenceAbout(
      nodesWithOutcome('possible').filter(isInGracePeriod),
      (nodeNames) => `Other nodes replace ${nodeNames} after ${formatAge(map.settings.downAfterMs)} of downtime.`,
    ),
    ...sentenceAbout(
      nodesWithOutcome('possible').filter((id) => !isInGracePeriod(id)),
      (nodeNames) => `Other nodes are replacing ${nodeNames}.`,
    ),
  ];
}

function healthySentence({ upNodes, shards }: VerdictContext): string {
  const shardsPhrase = shards.length === 1 ? 'the shard has' : `all ${formatCount(shards.length)} shards have`;
  return `Healthy: ${pluralize(upNodes.length, 'node')} ${upNodes.length === 1 ? 'is' : 'are'} up, and ${shardsPhrase} a leader.`;
}

/** The verdict for people. It adds the margin to a healthy `sentence`; in JSON, the margin is a field. */
export const headlineOf = ({ state, sentence, margin }: ClusterVerdict): string =>
  state === 'healthy' ? `${sentence} ${capitalized(marginText(margin))}.` : sentence;

/** `problems` are the messages of the problems that are shown with the verdict. With any, the cluster is not healthy. */
export function verdictOf(health: ClusterHealth, problems: readonly string[] = []): ClusterVerdict {
  const { map, nodes, shards, system, expectedNodes } = health;
  const context: VerdictContext = {
    health,
    map,
    nodes,
    shards,
    system,
    buckets: map.buckets.filter(({ isRemoved }) => !isRemoved),
    upNodes: nodes.filter(({ state }) => state === 'up').map(({ id }) => id),
    unreachableNodes: nodes.filter(
      ({ id, state, isHeardByPeers }) => state !== 'up' && !isHeardByPeers && expectedNodes.includes(id),
    ),
    unknownShards: shardsInUnknownState(health),
  };
  const stoppedShards = context.shards.filter(
    (shardHealth) => shardHealth.state !== 'works' && bucketsDependingOn(context, [shardHealth]).length > 0,
  );
  const shardsLackingQuorum = (bucket: MapBucket): readonly MapShard[] =>
    shardsWithoutQuorum(map, bucket, context.upNodes);
  const stoppedShardSet = new Set([
    ...stoppedShards.map(({ shard }) => shard),
    ...context.buckets.flatMap(shardsLackingQuorum),
  ]);
  const bucketsWithoutLeader = new Set(bucketsDependingOn(context, stoppedShards));
  const commonFields = {
    margin: health.margin,
    unavailableShards: [...stoppedShardSet].map(({ id }) => id).sort((a, b) => a - b),
    unavailableBuckets: context.buckets
      .filter((bucket) => bucketsWithoutLeader.has(bucket) || shardsLackingQuorum(bucket).length > 0)
      .map(({ name }) => name),
  };
  const effects = [...outageSentences(context), ...staleReadSentences(context), ...leaderlessSentences(context)];
  const outlook = replacementSentences(context);
  const causes = [...causesOf(context)];
  const otherCause = shortfallText(health) ?? problems[0]?.split(/\.(?: |$)/)[0];
  if (causes.length + effects.length + outlook.length === 0 && otherCause !== undefined) causes.push(otherCause);
  const cause = causes.length === 0 ? [] : [`${causes.join('; ')}.`];
  if (stoppedShardSet.size > 0) {
    return { state: 'down', sentence: ['Down:', ...cause, ...effects, ...outlook].join(' '), ...commonFields };
  }
  if (cause.length + effects.length + outlook.length === 0)
    return { state: 'healthy', sentence: healthySentence(context), ...commonFields };
  const doesAnotherClusterServe =
    straysOf(nodes).some(({ state }) => state !== 'withdrawn') ||
    subjectConflictsOf(nodes).some(({ state }) => state !== 'otherWaits');
  const mayMissCluster = doesAnotherClusterServe || nodes.some(({ status }) => status?.unserved !== undefined);
  const workingSentence = `Reads and writes ${mayMissCluster ? 'that reach this cluster ' : ''}work; ${nextFailureImpactText(context)}.`;
  return {
    state: 'degraded',
    sentence: ['Degraded:', ...cause, workingSentence, ...effects, ...outlook].join(' '),
    ...commonFields,
  };
}
