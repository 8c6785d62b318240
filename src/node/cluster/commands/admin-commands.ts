/**
 * Turns admin commands for nodes, shards and settings into drafts of cluster map changes. The functions are pure. Each
 * throws if its command is invalid, and returns undefined if there is nothing to change.
 */

import {
  isNodeId,
  lowestServedLevel,
  type NodeId,
  newestFeatureLevel,
  notInClusterError,
  RingraftError,
} from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import { regionsOf } from '../../../protocol/ring/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterSettings,
  featureLevelOf,
  isDrainingOrDrained,
  isMoving,
  leadersSettings,
  type ManagerRequest,
  type MapNode,
  type MapShard,
  maxShardCount,
  receiversSettings,
  type ShardReport,
  splittingShards,
} from '../../../protocol/wire/index.js';
import type { ChangeDraft } from '../map/map-keeper.js';
import { holdsNoReplicas, isFormerReplica, replicaNodesOf, upNodesOf, withTargetNodes } from '../placement/planning.js';
import { maxMembers } from '../swim/index.js';

const namePattern = /^[a-z0-9][a-z0-9_-]{0,62}$/;

export const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

function nodeOf(map: ClusterMap, id: string): MapNode {
  const node = map.nodes.find((candidate) => candidate.id === id);
  if (node !== undefined) return node;
  throw notInClusterError(map.cluster, 'node', id);
}

export function shardOf(map: ClusterMap, id: number): MapShard {
  const shard = allShards(map).find((candidate) => candidate.id === id);
  if (shard?.isLost === true)
    throw badRequest(
      `shard ${id} lost all its replicas. Run \`kvctl cluster recover --empty\` to recreate it without data`,
    );
  if (shard !== undefined) return shard;
  throw notInClusterError(map.cluster, 'shard', id);
}

const nameRuleMessage = 'use up to 63 lower-case letters, digits, - and _, starting with a letter or digit';
const isValidName = (name: unknown): boolean => typeof name === 'string' && namePattern.test(name);

const checkName = (kind: 'zone' | 'host' | 'region', name: unknown): void => {
  if (!isValidName(name)) throw badRequest(`invalid ${kind} ${JSON.stringify(name)}: ${nameRuleMessage}`);
};

type NodeLocation = Pick<MapNode, 'host' | 'region'>;

/** Validates and returns the host and region. An empty name counts as absent. */
function validatedLocation(host = '', region = ''): NodeLocation {
  if (host !== '') checkName('host', host);
  if (region !== '') checkName('region', region);
  return { ...(host === '' ? {} : { host }), ...(region === '' ? {} : { region }) };
}

const formatLocation = (location: NodeLocation): string =>
  Object.entries(location)
    .map(([kind, name]) => `, ${kind} ${name}`)
    .join('');

const checkWeight = (weight: unknown): void => {
  if (typeof weight !== 'number' || !(weight > 0 && weight <= 1000))
    throw badRequest(`the weight must be a number above 0 and at most 1000, not ${JSON.stringify(weight)}`);
};

/**
 * Returns undefined if the node is already in the map. `minLevel` is the feature level that the nodes' data directories
 * are marked for, which may exceed the map's level during an upgrade.
 */
export function joinNode(
  map: ClusterMap,
  { node }: Extract<ManagerRequest, { op: 'join' }>,
  minLevel = lowestServedLevel,
): ChangeDraft | undefined {
  if (!isNodeId(node.id)) throw badRequest(`invalid node id ${JSON.stringify(node.id)}: ${nameRuleMessage}`);
  checkName('zone', node.zone);
  checkWeight(node.weight);
  const requiredLevel = Math.max(featureLevelOf(map), minLevel);
  if (node.level < requiredLevel) {
    const message = `cluster ${map.cluster} needs feature level ${requiredLevel}, but this kvd supports only ${node.level}: upgrade kvd`;
    throw new RingraftError('CONFIG', message);
  }
  if (map.nodes.some(({ id }) => id === node.id)) return undefined;
  if (map.nodes.length >= maxMembers)
    throw badRequest(`the cluster already has the maximum of ${maxMembers} nodes. Decommission one first`);
  const location = validatedLocation(node.host, node.region);
  const regions = regionsOf(upNodesOf(map));
  // A single node without a region would disable spreading over regions for the whole cluster.
  if (regions.length > 0 && location.region === undefined) {
    throw badRequest(
      `the nodes of cluster ${map.cluster} are in the regions ${regions.join(', ')}: start ${node.id} with --region`,
    );
  }
  const joinedNode: MapNode = { id: node.id, zone: node.zone, weight: node.weight, condition: 'up', ...location };
  return {
    kind: 'nodeJoined',
    summary: `${node.id} joined, zone ${node.zone}, weight ${node.weight}${formatLocation(location)}`,
    nodes: [joinedNode],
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

export function drainNode(map: ClusterMap, id: string): ChangeDraft | undefined {
  const node = nodeOf(map, id);
  if (isDrainingOrDrained(node.condition)) return undefined;
  checkEnoughNodesWithout(map, node);
  return { kind: 'nodeChanged', summary: `${id} is being drained`, nodes: [{ ...node, condition: 'draining' }] };
}

function checkEnoughNodesWithout(map: ClusterMap, node: MapNode): void {
  const remainingNodeCount = upNodesOf(map).filter(({ id }) => id !== node.id).length;
  if (remainingNodeCount >= map.replication || holdsNoReplicas(map, node.id)) return;
  const message = `that would leave ${pluralize(remainingNodeCount, 'node')} up, fewer than the replication factor of ${map.replication}`;
  throw badRequest(`cannot drain ${node.id}: ${message}. Add a node first`);
}

export function recommission(map: ClusterMap, id: string): ChangeDraft | undefined {
  const node = nodeOf(map, id);
  if (node.condition === 'up') return undefined;
  if (node.condition === 'down')
    throw badRequest(`cannot recommission ${id}: it is down. Start it, and it rejoins automatically`);
  return { kind: 'nodeChanged', summary: `${id} was recommissioned`, nodes: [{ ...node, condition: 'up' }] };
}

/**
 * Removes the node if it holds nothing. Otherwise starts draining it, and the caller responds with BUSY. If the operator
 * has declared that the node `isLost`, its leaderless data is not waited for.
 */
export function decommission(map: ClusterMap, id: string, isLost = false): ChangeDraft | undefined {
  const node = nodeOf(map, id);
  if (!holdsNoReplicas(map, node.id) || (!isLost && isFormerReplica(map, node.id))) return drainNode(map, id);
  if (upNodesOf(map).every((otherNode) => otherNode.id === node.id))
    throw badRequest(`cannot decommission ${id}: no other node is up. Add or start a node first`);
  return { kind: 'nodeRemoved', summary: `${id} was decommissioned`, removedNodes: [node.id] };
}

export function setNodeAttributes(
  map: ClusterMap,
  command: Extract<ManagerRequest, { op: 'setNode' }>,
): ChangeDraft | undefined {
  const node = nodeOf(map, command.node);
  const { zone = node.zone, weight = node.weight, host = node.host, region = node.region } = command;
  checkName('zone', zone);
  checkWeight(weight);
  const location = validatedLocation(host, region);
  const { host: hostBefore, region: regionBefore, isHostDetected, ...otherFields } = node;
  const staysDetected = isHostDetected && command.host === undefined;
  const isSameLocation = zone === node.zone && location.host === hostBefore && location.region === regionBefore;
  if (isSameLocation && weight === node.weight && (staysDetected || !isHostDetected)) return undefined;
  return {
    kind: 'nodeChanged',
    summary: `${node.id} has zone ${zone} and weight ${weight}${formatLocation(location)}`,
    nodes: [{ ...otherFields, zone, weight, ...location, ...(staysDetected && { isHostDetected }) }],
  };
}

/** A shard that is moving can be redirected only if its move `isStuck`. */
export function moveReplica(
  map: ClusterMap,
  command: Extract<ManagerRequest, { op: 'move' }>,
  isStuck = false,
): ChangeDraft | undefined {
  const shard = shardOf(map, command.shard);
  const [from, to] = [nodeOf(map, command.from), nodeOf(map, command.to)];
  const replicaNodes = replicaNodesOf(shard);
  if (replicaNodes.includes(to.id) && !replicaNodes.includes(from.id)) return undefined;
  if (!replicaNodes.includes(from.id))
    throw badRequest(`shard ${shard.id} has no replica on ${from.id}; its replicas are on ${replicaNodes.join(', ')}`);
  if (replicaNodes.includes(to.id))
    throw badRequest(`shard ${shard.id} already has a replica on ${to.id}. Choose another node`);
  if (to.condition !== 'up')
    throw badRequest(`cannot move a replica to ${to.id}: it is ${to.condition}. Choose a node that is up`);
  if (isMoving(shard) && !isStuck)
    throw new RingraftError('BUSY', `shard ${shard.id} is already being moved. Retry when that move has finished`);
  if (splittingShards(map).has(shard.id))
    throw new RingraftError('BUSY', `shard ${shard.id} is being split. Retry when the split has finished`);
  const movedShard = withTargetNodes(
    shard,
    replicaNodes.map((id) => (id === from.id ? to.id : id)),
  );
  return { kind: 'moveBegan', summary: `shard ${shard.id}: ${from.id} -> ${to.id}, on request`, shards: [movedShard] };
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
  const isCancellable = report !== undefined && report.epoch === shard.epoch && report.missing.length > 0;
  if (!isCancellable || report.phase === 'swapping' || report.phase === 'settled') {
    throw new RingraftError(
      'CONFLICT',
      `cannot cancel the move of shard ${id} now: it is almost complete, or its leader has not reported its progress. Retry shortly, or let the move finish`,
    );
  }
  const upNodes = new Set(upNodesOf(map).map((node) => node.id as string));
  // The targets that a redirected move has given up are listed before its sources.
  const sourceNodes = shard.leaving.slice(-report.missing.length).filter((node) => upNodes.has(node));
  const replicaNodes: NodeId[] = [];
  for (const replicaNode of replicaNodesOf(shard)) {
    const originalNode = report.missing.includes(replicaNode) ? sourceNodes.shift() : replicaNode;
    replicaNodes.push(originalNode ?? replicaNode);
  }
  const cancelledTargets = report.missing.filter((node) => !replicaNodes.includes(node));
  if (cancelledTargets.length === 0)
    throw new RingraftError(
      'CONFLICT',
      `cannot cancel the move of shard ${id}: its source node is down or being drained. Let the move finish`,
    );
  return {
    kind: 'moveCancelled',
    summary: `shard ${id}: cancelled the move to ${cancelledTargets.join(', ')}`,
    shards: [withTargetNodes(shard, replicaNodes)],
  };
}

const isIntegerAtLeast = (min: number) => (value: unknown) =>
  typeof value === 'number' && Number.isSafeInteger(value) && value >= min;

const settingChecks: Readonly<Record<keyof ClusterSettings, (value: unknown) => boolean>> = {
  downAfterMs: isIntegerAtLeast(1000),
  maxMoves: isIntegerAtLeast(1),
  snapshotBytesPerSecond: isIntegerAtLeast(65_536),
  leaderZones: (value) =>
    Array.isArray(value) && value.every((zone) => typeof zone === 'string' && namePattern.test(zone)),
  leaderRegions: (value) => Array.isArray(value) && value.every(isValidName),
  rebalance: (value) => typeof value === 'boolean',
  replication: (value) => validReplicationFactors.includes(value),
  leadersByLoad: (value) => typeof value === 'boolean',
  level: isIntegerAtLeast(0),
  minShards: (value) => isIntegerAtLeast(0)(value) && (value as number) <= maxShardCount,
  autoSplit: (value) => typeof value === 'boolean',
  leaders: (value) => leadersSettings.some((allowedValue) => allowedValue === value),
  receivers: (value) => receiversSettings.some((allowedValue) => allowedValue === value),
};

export function changeSettings(map: ClusterMap, updates: Partial<ClusterSettings>): ChangeDraft | undefined {
  for (const [name, value] of Object.entries(updates)) {
    if (!Object.hasOwn(settingChecks, name))
      throw badRequest(`unknown setting ${name}; valid settings: ${Object.keys(settingChecks).join(', ')}`);
    if (name === 'replication' && !settingChecks.replication(value))
      throw badRequest(`replication must be 1, 3 or 5, not ${JSON.stringify(value)}`);
    if (name === 'minShards' && Number(value) > maxShardCount)
      throw badRequest(`a cluster can have at most ${maxShardCount} shards, not ${value}`);
    if (!settingChecks[name as keyof ClusterSettings](value))
      throw badRequest(`invalid value ${JSON.stringify(value)} for ${name}. See \`kvctl cluster set --help\``);
  }
  if (updates.level !== undefined) checkLevelCap(map, updates.level);
  if (updates.replication !== undefined) checkReplication(map, updates.replication);
  const nextSettings = { ...map.settings, ...updates };
  if (JSON.stringify(nextSettings) === JSON.stringify(map.settings)) return undefined;
  const descriptions = Object.entries(updates).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  return { kind: 'settingsChanged', summary: descriptions.join(', '), settings: nextSettings };
}

function checkLevelCap(map: ClusterMap, level: number): void {
  const currentLevel = featureLevelOf(map);
  if (level !== 0 && level < currentLevel) {
    throw badRequest(
      `cannot hold the feature level at ${level}: the cluster is already at ${currentLevel}, and the level cannot be lowered`,
    );
  }
  if (level > newestFeatureLevel) {
    throw badRequest(
      `level must be at most ${newestFeatureLevel}, the highest feature level of this version, not ${level}`,
    );
  }
}

/** An even count tolerates no more failures than the odd count below it. */
const validReplicationFactors: readonly unknown[] = [1, 3, 5];

/** Throws BAD_REQUEST with the reason if the replication factor cannot be changed to this one. */
function checkReplication(map: ClusterMap, replication: number): void {
  if (replication === map.replication) return;
  const refusal = (reason: string): RingraftError =>
    new RingraftError('BAD_REQUEST', `cannot change the replication factor to ${replication}: ${reason}`);
  const upNodeCount = upNodesOf(map).length;
  if (upNodeCount < replication) {
    throw refusal(`the cluster has only ${pluralize(upNodeCount, 'node')} up. Add nodes first`);
  }
  for (const { name, merging, isRemoved } of map.buckets) {
    if (isRemoved || merging === undefined) continue;
    const { writeQuorum, readQuorum } = merging;
    const quorumSum = writeQuorum + readQuorum;
    // A cluster with one replica is exempt, because its quorums cannot be raised beforehand.
    if (merging.isStrict && map.replication > 1 && quorumSum > map.replication && quorumSum <= replication) {
      throw refusal(
        `strict bucket ${name} has write quorum ${writeQuorum} and read quorum ${readQuorum}, so a read could miss a write. ` +
          'Raise its quorums first, with kvctl bucket config',
      );
    }
    if (Math.max(writeQuorum, readQuorum) <= replication) continue;
    throw refusal(
      `leaderless bucket ${name} has write quorum ${writeQuorum} and read quorum ${readQuorum}, and neither may exceed the factor. ` +
        'Lower its quorums first, with kvctl bucket config',
    );
  }
}
