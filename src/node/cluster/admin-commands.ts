/**
 * Turns admin commands for nodes, shards and settings into drafts of cluster map changes. The functions are pure. Each
 * throws if its command is invalid, and returns undefined if there is nothing to change.
 */

import {
  type Feature,
  firstFeatureLevel,
  isNodeId,
  type NodeId,
  newestFeatureLevel,
  notInCluster,
  RingraftError,
  supports,
} from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { regionsOf } from '../../protocol/ring/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterSettings,
  leadersSettings,
  levelOf,
  type ManagerRequest,
  type MapNode,
  type MapShard,
  maxShardCount,
  receiversSettings,
  type ShardReport,
  splittingShards,
} from '../../protocol/wire/index.js';
import { levelTooLow } from './level-refusal.js';
import type { ChangeDraft } from './map-keeper.js';
import { holdsNothing, isMoving, receivers, redirected, replicaNodesOf } from './planning.js';
import { checkReplication, replicaCounts } from './replication-factor.js';
import { maxMembers } from './swim/index.js';

export const tokenPattern = /^[a-z0-9][a-z0-9_-]{0,62}$/;

export const bad = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

export function nodeOf(map: ClusterMap, id: string): MapNode {
  const node = map.nodes.find((known) => known.id === id);
  if (node !== undefined) return node;
  throw notInCluster(map.cluster, 'node', id);
}

export function shardOf(map: ClusterMap, id: number): MapShard {
  const shard = allShards(map).find((known) => known.id === id);
  if (shard?.isLost === true)
    throw bad(`shard ${id} lost all its replicas. Run \`kvctl cluster recover --empty\` to recreate it without data`);
  if (shard !== undefined) return shard;
  throw notInCluster(map.cluster, 'shard', id);
}

const nameRule = 'use up to 63 lower-case letters, digits, - and _, starting with a letter or digit';
const isToken = (name: unknown): boolean => typeof name === 'string' && tokenPattern.test(name);

const checkName = (kind: 'zone' | 'host' | 'region', name: unknown): void => {
  if (!isToken(name)) throw bad(`invalid ${kind} ${JSON.stringify(name)}: ${nameRule}`);
};

type NodeLocation = Pick<MapNode, 'host' | 'region'>;

/** Validates and returns the host and region. An empty name counts as absent. */
function whereaboutsOf(map: ClusterMap, host = '', region = ''): NodeLocation {
  if (host !== '') checkName('host', host);
  if (region !== '') checkName('region', region);
  if (host !== '' || region !== '') checkFeature(map, 'hostsAndRegions', 'a host or region requires');
  return { ...(host === '' ? {} : { host }), ...(region === '' ? {} : { region }) };
}

const wordsOf = (whereabouts: NodeLocation): string =>
  Object.entries(whereabouts)
    .map(([kind, name]) => `, ${kind} ${name}`)
    .join('');

const checkWeight = (weight: unknown): void => {
  if (typeof weight !== 'number' || !(weight > 0 && weight <= 1000))
    throw bad(`the weight must be a number above 0 and at most 1000, not ${JSON.stringify(weight)}`);
};

/** The feature that these settings or node attributes require, if any. */
export const featureOfCommand = ({
  replication,
  leaderRegions,
  host,
  region,
}: Partial<ClusterSettings> & NodeLocation): Feature | undefined => {
  if (replication !== undefined) return 'replicationChanges';
  return (leaderRegions ?? host ?? region) === undefined ? undefined : 'hostsAndRegions';
};

function checkFeature(map: ClusterMap, feature: Feature, need: string): void {
  if (supports(levelOf(map), feature)) return;
  throw levelTooLow(map, feature, need);
}

/**
 * Returns undefined if the node is already in the map. `minLevel` is the feature level that the nodes' data directories
 * are marked for, which may exceed the map's level during an upgrade.
 */
export function join(
  map: ClusterMap,
  { node }: Extract<ManagerRequest, { op: 'join' }>,
  minLevel = firstFeatureLevel,
): ChangeDraft | undefined {
  if (!isNodeId(node.id)) throw bad(`invalid node id ${JSON.stringify(node.id)}: ${nameRule}`);
  checkName('zone', node.zone);
  checkWeight(node.weight);
  const [speaks, needed] = [node.level ?? firstFeatureLevel, Math.max(levelOf(map), minLevel)];
  if (speaks < needed) {
    const message = `cluster ${map.cluster} needs feature level ${needed}, but this kvd supports only ${speaks}: upgrade kvd, or unset RINGRAFT_MAX_LEVEL`;
    throw new RingraftError('CONFIG', message);
  }
  if (map.nodes.some(({ id }) => id === node.id)) return undefined;
  if (map.nodes.length >= maxMembers)
    throw bad(`the cluster already has the maximum of ${maxMembers} nodes. Decommission one first`);
  const whereabouts = whereaboutsOf(map, node.host, node.region);
  const regions = regionsOf(receivers(map));
  // A single node without a region would disable spreading over regions for the whole cluster.
  if (regions.length > 0 && whereabouts.region === undefined) {
    throw bad(
      `the nodes of cluster ${map.cluster} are in the regions ${regions.join(', ')}: start ${node.id} with --region`,
    );
  }
  const joined: MapNode = { id: node.id, zone: node.zone, weight: node.weight, condition: 'up', ...whereabouts };
  return {
    kind: 'nodeJoined',
    summary: `${node.id} joined, zone ${node.zone}, weight ${node.weight}${wordsOf(whereabouts)}`,
    nodes: [joined],
  };
}

/**
 * Allows locks to be granted again, which a forced recovery suspends. Returns undefined if there is no such suspension.
 */
export function releaseLocks({ recovery }: ClusterMap): ChangeDraft | undefined {
  if (recovery === undefined || recovery.locksHeldUntilMs === 0) return undefined;
  return {
    kind: 'settingsChanged',
    summary: 'locks are granted again',
    recovery: { ...recovery, locksHeldUntilMs: 0 },
  };
}

export function drain(map: ClusterMap, id: string): ChangeDraft | undefined {
  const node = nodeOf(map, id);
  if (node.condition === 'draining' || node.condition === 'drained') return undefined;
  checkCapacityWithout(map, node);
  return { kind: 'nodeChanged', summary: `${id} is being drained`, nodes: [{ ...node, condition: 'draining' }] };
}

function checkCapacityWithout(map: ClusterMap, node: MapNode): void {
  const left = receivers(map).filter(({ id }) => id !== node.id).length;
  if (left >= map.replication || holdsNothing(map, node.id)) return;
  const message = `that would leave ${counted(left, 'node')} up, fewer than the replication factor of ${map.replication}`;
  throw bad(`cannot drain ${node.id}: ${message}. Add a node first`);
}

export function recommission(map: ClusterMap, id: string): ChangeDraft | undefined {
  const node = nodeOf(map, id);
  if (node.condition === 'up') return undefined;
  if (node.condition === 'down')
    throw bad(`cannot recommission ${id}: it is down. Start it, and it rejoins automatically`);
  return { kind: 'nodeChanged', summary: `${id} was recommissioned`, nodes: [{ ...node, condition: 'up' }] };
}

/** Removes the node if it holds nothing. Otherwise starts draining it, and the caller responds with BUSY. */
export function decommission(map: ClusterMap, id: string): ChangeDraft | undefined {
  const node = nodeOf(map, id);
  if (!holdsNothing(map, node.id)) return drain(map, id);
  if (receivers(map).every((other) => other.id === node.id))
    throw bad(`cannot decommission ${id}: no other node is up. Add or start a node first`);
  return { kind: 'nodeRemoved', summary: `${id} was decommissioned`, removedNodes: [node.id] };
}

export function setNode(map: ClusterMap, order: Extract<ManagerRequest, { op: 'setNode' }>): ChangeDraft | undefined {
  const node = nodeOf(map, order.node);
  const { zone = node.zone, weight = node.weight, host = node.host, region = node.region } = order;
  checkName('zone', zone);
  checkWeight(weight);
  const whereabouts = whereaboutsOf(map, host, region);
  const { host: hostBefore, region: regionBefore, ...rest } = node;
  const isThere = zone === node.zone && whereabouts.host === hostBefore && whereabouts.region === regionBefore;
  if (isThere && weight === node.weight) return undefined;
  return {
    kind: 'nodeChanged',
    summary: `${node.id} has zone ${zone} and weight ${weight}${wordsOf(whereabouts)}`,
    nodes: [{ ...rest, zone, weight, ...whereabouts }],
  };
}

/** A shard that is moving can be redirected only if its move `isStuck`. */
export function move(
  map: ClusterMap,
  order: Extract<ManagerRequest, { op: 'move' }>,
  isStuck = false,
): ChangeDraft | undefined {
  const shard = shardOf(map, order.shard);
  const [from, to] = [nodeOf(map, order.from), nodeOf(map, order.to)];
  const homes = replicaNodesOf(shard);
  if (homes.includes(to.id) && !homes.includes(from.id)) return undefined;
  if (!homes.includes(from.id))
    throw bad(`shard ${shard.id} has no replica on ${from.id}; its replicas are on ${homes.join(', ')}`);
  if (homes.includes(to.id)) throw bad(`shard ${shard.id} already has a replica on ${to.id}. Choose another node`);
  if (to.condition !== 'up')
    throw bad(`cannot move a replica to ${to.id}: it is ${to.condition}. Choose a node that is up`);
  if (isMoving(shard) && !isStuck)
    throw new RingraftError('BUSY', `shard ${shard.id} is already being moved. Retry when that move has finished`);
  if (splittingShards(map).has(shard.id))
    throw new RingraftError('BUSY', `shard ${shard.id} is being split. Retry when the split has finished`);
  const moved = redirected(
    shard,
    homes.map((id) => (id === from.id ? to.id : id)),
  );
  return { kind: 'moveBegan', summary: `shard ${shard.id}: ${from.id} -> ${to.id}, on request`, shards: [moved] };
}

/** Returns the replicas to the nodes they were on. Throws CONFLICT once the shard has begun to change its voters. */
export function cancelMove(map: ClusterMap, id: number, report: ShardReport | undefined): ChangeDraft | undefined {
  const shard = shardOf(map, id);
  if (!isMoving(shard)) return undefined;
  if (shard.adding !== undefined) {
    throw new RingraftError(
      'CONFLICT',
      `cannot cancel the move of shard ${id}: it is part of the change to replication factor ${shard.replicas.length}. Let the move finish`,
    );
  }
  const isEarly = report !== undefined && report.epoch === shard.epoch && report.missing.length > 0;
  if (!isEarly || report.phase === 'swapping' || report.phase === 'settled') {
    throw new RingraftError(
      'CONFLICT',
      `cannot cancel the move of shard ${id} now: it is almost complete, or its leader has not reported its progress. Retry shortly, or let the move finish`,
    );
  }
  const up = new Set(receivers(map).map((node) => node.id as string));
  // The targets that a redirected move has given up are listed before its sources.
  const stays = shard.leaving.slice(-report.missing.length).filter((node) => up.has(node));
  const homes: NodeId[] = [];
  for (const home of replicaNodesOf(shard)) {
    const old = report.missing.includes(home) ? stays.shift() : home;
    homes.push(old ?? home);
  }
  const given = report.missing.filter((node) => !homes.includes(node));
  if (given.length === 0)
    throw new RingraftError(
      'CONFLICT',
      `cannot cancel the move of shard ${id}: its source node is down or being drained. Let the move finish`,
    );
  return {
    kind: 'moveCancelled',
    summary: `shard ${id}: cancelled the move to ${given.join(', ')}`,
    shards: [redirected(shard, homes)],
  };
}

const positive = (least: number) => (value: unknown) =>
  typeof value === 'number' && Number.isSafeInteger(value) && value >= least;

const settingChecks: Readonly<Record<keyof ClusterSettings, (value: unknown) => boolean>> = {
  downAfterMs: positive(1000),
  maxMoves: positive(1),
  snapshotBytesPerSecond: positive(65_536),
  leaderZones: (value) =>
    Array.isArray(value) && value.every((zone) => typeof zone === 'string' && tokenPattern.test(zone)),
  leaderRegions: (value) => Array.isArray(value) && value.every(isToken),
  rebalance: (value) => typeof value === 'boolean',
  replication: (value) => replicaCounts.includes(value),
  leadersByLoad: (value) => typeof value === 'boolean',
  level: positive(0),
  minShards: (value) => positive(0)(value) && (value as number) <= maxShardCount,
  autoSplit: (value) => typeof value === 'boolean',
  leaders: (value) => leadersSettings.some((word) => word === value),
  receivers: (value) => receiversSettings.some((word) => word === value),
};

export function settings(map: ClusterMap, set: Partial<ClusterSettings>): ChangeDraft | undefined {
  for (const [name, value] of Object.entries(set)) {
    if (!Object.hasOwn(settingChecks, name))
      throw bad(`unknown setting ${name}; valid settings: ${Object.keys(settingChecks).join(', ')}`);
    if (name === 'replication' && !settingChecks.replication(value))
      throw bad(`replication must be 1, 3 or 5, not ${JSON.stringify(value)}`);
    if (name === 'minShards' && Number(value) > maxShardCount)
      throw bad(`a cluster can have at most ${maxShardCount} shards, not ${value}`);
    if (!settingChecks[name as keyof ClusterSettings](value))
      throw bad(`invalid value ${JSON.stringify(value)} for ${name}. See \`kvctl cluster set --help\``);
  }
  if (set.level !== undefined) checkHold(map, set.level);
  if (set.leaderRegions !== undefined) checkFeature(map, 'hostsAndRegions', 'leaderRegions requires');
  if (set.replication !== undefined) {
    checkFeature(map, 'replicationChanges', 'changing the replication factor requires');
    checkReplication(map, set.replication);
  }
  const next = { ...map.settings, ...set };
  if (JSON.stringify(next) === JSON.stringify(map.settings)) return undefined;
  const changed = Object.entries(set).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  return { kind: 'settingsChanged', summary: changed.join(', '), settings: next };
}

function checkHold(map: ClusterMap, level: number): void {
  const current = levelOf(map);
  if (level !== 0 && level < current) {
    throw bad(
      `cannot hold the feature level at ${level}: the cluster is already at ${current}, and the level cannot be lowered`,
    );
  }
  if (level > newestFeatureLevel) {
    throw bad(`level must be at most ${newestFeatureLevel}, the highest feature level of this version, not ${level}`);
  }
}
