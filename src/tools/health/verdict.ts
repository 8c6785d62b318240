/**
 * The verdict on a cluster, which leads `kvctl status` and the console. It needs no manager, because it matters most when
 * there is none. Pure.
 */

import { highest, type NodeId, orderedPrefix } from '../../base/index.js';
import { counted, formatAge, formatCount, listed, percent, shortList } from '../../base/text/index.js';
import {
  type ClusterHealth,
  isDiskFull,
  isLag,
  isServing,
  marginText,
  type ReplicaReason,
  type ShardHealth,
  shardsWithoutQuorum,
  shortfallText,
} from '../../protocol/health/index.js';
import { ringHash, ringSize } from '../../protocol/ring/index.js';
import { allShards, type MapBucket, type MapShard, type NodeStatus } from '../../protocol/wire/index.js';
import { waitingCopiesOf } from './leaderless-replicas.js';
import { replacementOf } from './replacement.js';
import { straysOf } from './strays.js';
import type { SurveyedNode } from './survey.js';

export type Verdict = {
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

type Seen = Pick<ClusterHealth, 'map' | 'nodes' | 'shards' | 'system'> & {
  readonly health: ClusterHealth;
  readonly buckets: readonly MapBucket[];
  readonly up: readonly NodeId[];
  /** The nodes that do not respond, except drained ones, which may be stopped. */
  readonly away: readonly SurveyedNode[];
};

const maxListed = 5;

const names = (all: readonly string[]): string =>
  listed(all.length > maxListed ? [...all.slice(0, maxListed - 1), `${all.length - maxListed + 1} more`] : all);

/** Returns `n1 is down`, `n1 and n2 are down`, or nothing for an empty list. */
const stated = (all: readonly string[], ofOne: string, ofSeveral: string): readonly string[] =>
  all.length === 0 ? [] : [`${names(all)} ${all.length === 1 ? ofOne : ofSeveral}`];

const bucketsText = (kind: string, buckets: readonly MapBucket[]): string =>
  `${kind} ${buckets.length === 1 ? 'bucket' : 'buckets'} ${names(buckets.map(({ name }) => name))}`;

const capitalized = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

const isSharded = ({ merging, ringTag }: MapBucket): boolean => merging === undefined && ringTag === undefined;

const shareOf = (shards: readonly MapShard[]): string =>
  percent(shards.reduce((sum, { arcStart, arcEnd }) => sum + arcEnd - arcStart, 0) / ringSize);

/** Whether an ordered bucket, all of whose keys are in one shard, is in this one. */
function holdsOrdered({ arcStart, arcEnd }: MapShard, { ringTag }: MapBucket): boolean {
  if (ringTag === undefined) return false;
  const position = ringHash(orderedPrefix(ringTag));
  return position >= arcStart && position < arcEnd;
}

/** The buckets whose keys depend on the leaders of these shards. */
const bucketsIn = ({ buckets }: Seen, shards: readonly ShardHealth[]): readonly MapBucket[] =>
  buckets.filter((bucket) => shards.some(({ shard }) => isSharded(bucket) || holdsOrdered(shard, bucket)));

/** What has failed, as clauses. */
function causesOf({ map, nodes, away, up, health }: Seen): readonly string[] {
  const idsOf = (some: readonly SurveyedNode[]): readonly NodeId[] => some.map(({ id }) => id);
  const where = (holds: (status: NodeStatus) => boolean): readonly NodeId[] =>
    idsOf(nodes.filter(({ status }) => status !== undefined && holds(status)));
  const excludedFor = (holds: (reason: ReplicaReason) => boolean, shards = health.allShards): readonly NodeId[] =>
    up.filter((id) => shards.some(({ excluded }) => excluded.some(({ node, reason }) => node === id && holds(reason))));
  const cutOff = excludedFor(({ type }) => type === 'cutOff');
  const unled = excludedFor(({ type }) => type === 'leaderUnknown', health.allShards.filter(isServing));
  const rebuilding = new Set([
    ...excludedFor(({ type }) => type === 'missing' || type === 'learner'),
    ...where(({ shards }) => shards.some(({ role, damage }) => role === 'damaged' || damage !== null)),
    ...health.refilling,
  ]);
  const withoutLeaf = where(({ leafProblem }) => leafProblem !== undefined);
  const differing = where(
    (status) =>
      waitingCopiesOf(status).differing > 0 || status.shards.some(({ difference }) => difference !== undefined),
  );
  const diverged = nodes.flatMap(({ status }) => status?.mirrors ?? []).filter(({ isDiverged }) => isDiverged);
  return [
    ...stated(idsOf(away.filter(({ state }) => state === 'down')), 'is down', 'are down'),
    ...stated(idsOf(away.filter(({ state }) => state === 'silent')), 'does not respond', 'do not respond'),
    ...stated(cutOff, 'is cut off from other nodes', 'are cut off from other nodes'),
    ...stated([...rebuilding], 'has replicas to rebuild', 'have replicas to rebuild'),
    ...stated(excludedFor(isLag), 'is catching up', 'are catching up'),
    ...stated(unled, 'has replicas that follow no leader', 'have replicas that follow no leader'),
    ...stated(withoutLeaf, 'serves no JetStream consumers', 'serve no JetStream consumers'),
    ...stated(where(isDiskFull), 'has a full disk', 'have full disks'),
    ...stated(differing, 'has found replicas that differ', 'have found replicas that differ'),
    ...stated(
      diverged.map(({ bucket }) => `mirror ${bucket}`),
      'has diverged from its source',
      'have diverged from their sources',
    ),
    ...(map.nodes.length < map.replication
      ? [`the cluster has ${counted(map.nodes.length, 'node')} for ${map.replication} replicas`]
      : []),
  ];
}

const outages = {
  lost: ['has lost all replicas', 'have lost all replicas', 'are unavailable'],
  noMajority: ['has no majority', 'have no majority', 'are unavailable'],
  noLeader: ['has no leader', 'have no leader', 'are unavailable'],
  catchingUp: ['has no caught-up majority', 'have no caught-up majority', 'cannot be written'],
  noSpace: ['has no disk space', 'have no disk space', 'cannot be written'],
} as const;

/** One sentence for each kind of outage of shards, with the keys that it affects. */
const outageSentences = (seen: Seen): readonly string[] =>
  Object.entries(outages).flatMap(([state, [ofOne, ofSeveral, effect]]) => {
    const stopped = seen.shards.filter((each) => each.state === state);
    if (stopped.length === 0) return [];
    const shards = stopped.map(({ shard }) => shard);
    const ids = shards.map(({ id }) => id).sort((a, b) => a - b);
    const which = `${formatCount(ids.length)} of ${counted(seen.shards.length, 'shard')} (${shortList(ids)})`;
    const buckets = bucketsIn(seen, stopped);
    const ordered = buckets.filter((bucket) => !isSharded(bucket));
    const keys = [
      ...(buckets.some(isSharded) ? [`the keys on ${shareOf(shards)} of the ring`] : []),
      ...(ordered.length > 0 ? [`all keys of ${bucketsText('ordered', ordered)}`] : []),
    ];
    const result = keys.length === 0 ? 'but no bucket needs a leader there' : `so ${listed(keys)} ${effect}`;
    return [`${which} ${ids.length === 1 ? ofOne : ofSeveral}, ${result}.`];
  });

/** A bucket in `available` mode is read from any replica while a shard has no leader. */
function staleReadSentences(seen: Seen): readonly string[] {
  const stopped = seen.shards.filter((each) => !isServing(each));
  const dark = stopped.filter(({ hasVoter }) => !hasVoter);
  const unreadable = bucketsIn(seen, dark);
  const readable = bucketsIn(seen, stopped).filter((each) => each.mode === 'available' && !unreadable.includes(each));
  if (readable.length === 0) return [];
  return [`${capitalized(bucketsText('available', readable))} can still be read, but values may be stale.`];
}

/** What still works and what does not in the buckets that need no leader. */
function leaderlessSentences({ map, buckets, up, shards }: Seen): readonly string[] {
  const leaderless = buckets.filter(({ merging }) => merging !== undefined);
  const stopped = leaderless.filter((bucket) => shardsWithoutQuorum(map, bucket, up).length > 0);
  const working = leaderless.filter((bucket) => !stopped.includes(bucket));
  const sentences: string[] = [];
  if (stopped.length > 0) {
    const share = shareOf([...new Set(stopped.flatMap((bucket) => shardsWithoutQuorum(map, bucket, up)))]);
    sentences.push(`No quorum is left for ${bucketsText('leaderless', stopped)} on ${share} of the ring.`);
  }
  if (working.length > 0 && !shards.every(isServing)) {
    sentences.push(
      `${capitalized(bucketsText('leaderless', working))} still ${working.length === 1 ? 'works' : 'work'}, but reads may miss writes.`,
    );
  }
  return sentences;
}

/** The worst that the failure of one more node would do. */
function nextFailureText({ map, buckets, up, shards, system, health }: Seen): string {
  if (health.margin > 1) return `they would survive ${health.margin} more failures`;
  const wouldStop = (each: ShardHealth, node: NodeId): boolean =>
    each.margin === 0 && each.voterSets.some(({ caughtUp }) => caughtUp.length === 0 || caughtUp.includes(node));
  const counts = up.map((node) => shards.filter((each) => wouldStop(each, node)).length);
  const most = highest(counts, 0);
  const { refilling } = health;
  const others = (node: NodeId): readonly NodeId[] =>
    up.filter((other) => other !== node && !refilling.includes(other));
  const leaderless = buckets.filter((bucket) =>
    up.some((node) => shardsWithoutQuorum(map, bucket, others(node)).length > 0),
  );
  const stopped = [
    ...(most === 0 ? [] : [counted(most, 'shard')]),
    ...(system !== undefined && up.some((node) => wouldStop(system, node)) ? ['the system shard'] : []),
    ...(leaderless.length === 0 ? [] : [bucketsText('leaderless', leaderless)]),
  ];
  if (stopped.length === 0) return 'they would survive one more failure';
  return `one more failure ${counts.every((count) => count === most) ? 'would' : 'could'} stop ${listed(stopped)}`;
}

/** What becomes of the replicas of the nodes that are away. It announces a move only if the move can happen. */
function replacementSentences(seen: Seen): readonly string[] {
  const { map, health, away, system, up } = seen;
  if (up.length === 0) return [];
  if (system !== undefined && system.state !== 'works' && system.state !== 'noSpace') {
    const [lack] = outages[system.state];
    return [`The system shard ${lack}, so no replica can move and no bucket or setting can change.`];
  }
  const all = allShards(map);
  const isPlaced = (id: NodeId): boolean => all.some(({ replicas }) => replicas.some(({ nodeId }) => nodeId === id));
  const holding = away
    .map(({ id }) => id)
    .filter((id) => isPlaced(id) || all.some(({ leaving }) => leaving.includes(id)));
  const whose = (replacement: string): readonly NodeId[] =>
    holding.filter((id) => replacementOf(id, health) === replacement);
  const isWaitedFor = (id: NodeId): boolean =>
    isPlaced(id) && map.nodes.some((node) => node.id === id && node.condition === 'up');
  const about = (ids: readonly NodeId[], sentence: (who: string) => string): readonly string[] =>
    ids.length === 0 ? [] : [sentence(names(ids))];
  return [
    ...about(whose('noSpareNode'), (who) => `There is no spare node to replace ${who}.`),
    ...about(whose('noMajority'), (who) => `Shards without a majority cannot move off ${who}.`),
    ...about(
      whose('possible').filter(isWaitedFor),
      (who) => `Other nodes replace ${who} after ${formatAge(map.settings.downAfterMs)} of downtime.`,
    ),
    ...about(
      whose('possible').filter((id) => !isWaitedFor(id)),
      (who) => `Other nodes are replacing ${who}.`,
    ),
  ];
}

function healthySentence({ up, shards }: Seen): string {
  const led = shards.length === 1 ? 'the shard has' : `all ${formatCount(shards.length)} shards have`;
  return `Healthy: ${counted(up.length, 'node')} ${up.length === 1 ? 'is' : 'are'} up, and ${led} a leader.`;
}

/** The verdict for people. The healthy `sentence` is a released JSON value, so the margin is added only here. */
export const headlineOf = ({ state, sentence, margin }: Verdict): string =>
  state === 'healthy' ? `${sentence} ${capitalized(marginText(margin))}.` : sentence;

/** `problems` are the messages of the problems that are shown with the verdict. With any, the cluster is not healthy. */
export function verdictOf(health: ClusterHealth, problems: readonly string[] = []): Verdict {
  const { map, nodes, shards, system, expectedNodes } = health;
  const seen: Seen = {
    health,
    map,
    nodes,
    shards,
    system,
    buckets: map.buckets.filter(({ isRemoved }) => !isRemoved),
    up: nodes.filter(({ state }) => state === 'up').map(({ id }) => id),
    away: nodes.filter(({ id, state }) => state !== 'up' && expectedNodes.includes(id)),
  };
  const stopped = seen.shards.filter((each) => each.state !== 'works' && bucketsIn(seen, [each]).length > 0);
  const withoutQuorum = (bucket: MapBucket): readonly MapShard[] => shardsWithoutQuorum(map, bucket, seen.up);
  const unavailable = new Set([...stopped.map(({ shard }) => shard), ...seen.buckets.flatMap(withoutQuorum)]);
  const withoutLeader = new Set(bucketsIn(seen, stopped));
  const facts = {
    margin: health.margin,
    unavailableShards: [...unavailable].map(({ id }) => id).sort((a, b) => a - b),
    unavailableBuckets: seen.buckets
      .filter((bucket) => withoutLeader.has(bucket) || withoutQuorum(bucket).length > 0)
      .map(({ name }) => name),
  };
  const effects = [...outageSentences(seen), ...staleReadSentences(seen), ...leaderlessSentences(seen)];
  const outlook = replacementSentences(seen);
  const causes = [...causesOf(seen)];
  const otherCause = shortfallText(health) ?? problems[0]?.split(/\.(?: |$)/)[0];
  if (causes.length + effects.length + outlook.length === 0 && otherCause !== undefined) causes.push(otherCause);
  const cause = causes.length === 0 ? [] : [`${causes.join('; ')}.`];
  if (unavailable.size > 0) {
    return { state: 'down', sentence: ['Down:', ...cause, ...effects, ...outlook].join(' '), ...facts };
  }
  if (cause.length + effects.length + outlook.length === 0)
    return { state: 'healthy', sentence: healthySentence(seen), ...facts };
  const isShared = straysOf(nodes).some(({ state }) => state !== 'withdrawn');
  const working = `Reads and writes ${isShared ? 'that reach this cluster ' : ''}work; ${nextFailureText(seen)}.`;
  return { state: 'degraded', sentence: ['Degraded:', ...cause, working, ...effects, ...outlook].join(' '), ...facts };
}
