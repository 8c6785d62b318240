/**
 * Convergence checks: whether a cluster has fully recovered and its replicas agree, and the steps that get it there
 * after the faults end.
 */
import { crc32 } from 'node:zlib';
import { bytesToMapKey, type NodeId, newestFeatureLevel, type ShardId } from '../../../src/base/index.js';
import { isPlacedOn } from '../../../src/node/multiraft/index.js';
import { allShards } from '../../../src/protocol/wire/index.js';
import type { EnginePair } from '../../../src/storage/engine/index.js';
import { encodeOrderedIndexEntry } from '../../../src/storage/state-machine/records/index-entries.js';
import {
  bucketOfDataKey,
  orderedIndexKey,
  placeholderValue,
  userKeyOfDataKey,
} from '../../../src/storage/state-machine/records/keys.js';
import { checkHistory, type OperationRecord } from '../../../src/tools/linearizability/index.js';
import type { SimNode } from '../world/sim-node.js';
import type { SimWorld } from '../world/world.js';
import { Violation } from './raft-checks.js';

/** Applied entries are in the engine after this delay: a batch gathers for 250 ms. */
export const engineDelayMs = 300;
const dataTag = 0x64;
const indexTag = 0x69;
/** The key tag of remembered requests. */
const requestTag = 0x71;
/** The key tag of the records of cross-shard transactions. */
const transactionTag = 0x74;
const comparedTags: readonly unknown[] = [dataTag, indexTag, requestTag, transactionTag];

/** Runs the world until the condition holds. If it does not by `endMs`, that is a liveness violation. */
export async function runUntilMet(
  world: SimWorld,
  endMs: number,
  condition: () => boolean,
  describe: () => string,
  checkEveryMs = 0,
): Promise<void> {
  await world.runUntil(endMs, world.throttle(checkEveryMs, condition));
  if (!condition()) throw new Violation('liveness', describe());
}

/** Whether each shard that the map places on this node has a running voter on it. */
export function hasAllVoters(node: SimNode): boolean {
  if (node.host === undefined) return false;
  const replicas = [...node.host.replicas()];
  const placedShardCount = allShards(node.host.localMap.current).filter((shard) => isPlacedOn(shard, node.id)).length;
  return (
    replicas.length === placedShardCount &&
    replicas.every(({ raft, replicaId }) => {
      const { voters, outgoing } = raft.configuration;
      return raft.isConfigurationCommitted && outgoing.length === 0 && voters.includes(replicaId);
    })
  );
}

/** Keeps promoting learners back to voters, so that the run ends with its initial membership. */
export function restoreMembership(world: SimWorld, nodes: readonly SimNode[]): void {
  for (const node of nodes) {
    for (const group of node.host?.replicas() ?? []) {
      const { raft } = group;
      const { voters, learners } = raft.configuration;
      if (!raft.isLeader || learners.length === 0) continue;
      const promotable = learners.filter((id) => group.voterOn(group.nodes.get(id) ?? node.id) === 0);
      if (promotable.length === 0) continue;
      const target = {
        voters: [...voters, ...promotable],
        learners: learners.filter((id) => !promotable.includes(id)),
      };
      node.process?.run(() => {
        if (typeof raft.proposeConfiguration(target) !== 'string') node.host?.markGroupForTurn(group);
      });
    }
  }
  world.schedule(200, () => restoreMembership(world, nodes));
}

/** Whether every replica is a voter and has applied its shard's whole log. */
export function hasConverged(nodes: readonly SimNode[]): boolean {
  const indexesByShard = new Map<number, Set<number>>();
  for (const node of nodes) {
    if (!hasAllVoters(node) || node.host === undefined) return false;
    for (const { shardId, raft } of node.host.replicas()) {
      let indexes = indexesByShard.get(shardId);
      if (indexes === undefined) {
        indexes = new Set();
        indexesByShard.set(shardId, indexes);
      }
      indexes.add(raft.appliedIndex).add(raft.lastIndex);
    }
  }
  for (const indexes of indexesByShard.values()) if (indexes.size !== 1) return false;
  return true;
}

/** A readable description of every replica's state. */
export function describeNodes(nodes: readonly SimNode[]): string {
  return nodes
    .map((node) => {
      const groups = [...(node.host?.replicas() ?? [])].map(
        ({ shardId, raft }) =>
          `${shardId}:${raft.role}@${raft.currentTerm} leader=${raft.leader} last=${raft.lastIndex} applied=${raft.appliedIndex}`,
      );
      return `${node.id} ${node.exitReason ?? (node.isServing ? groups.join(' ') : 'down')}`;
    })
    .join('; ');
}

/**
 * An entry of the ordered index either describes its value correctly or is the plain marker, depending on the feature
 * level at which it was written.
 */
function checkIndexEntries(nodeId: NodeId, pairs: readonly EnginePair[]): void {
  const entries = new Map(
    pairs.filter(([key]) => key[0] === indexTag).map(([key, entry]) => [bytesToMapKey(key), entry]),
  );
  for (const [key, value] of pairs.filter(([key]) => key[0] === dataTag)) {
    const entry =
      entries.get(bytesToMapKey(orderedIndexKey(bucketOfDataKey(key), userKeyOfDataKey(key)))) ?? placeholderValue;
    if (entry.equals(placeholderValue) || entry.equals(encodeOrderedIndexEntry(value, newestFeatureLevel))) continue;
    throw new Violation('convergence', `the ordered index of ${nodeId} is wrong about ${userKeyOfDataKey(key)}`);
  }
}

/** Checks that replicas which applied the same entries hold the same bytes. */
export function compareStates(nodes: readonly SimNode[]): void {
  const nodeByChecksum = new Map<string, NodeId>();
  const [firstNode] = nodes;
  const checksumOf = (node: SimNode): string => {
    const pairs = node.machine.engine.dump().filter(([key]) => comparedTags.includes(key[0]));
    checkIndexEntries(node.id, pairs);
    const data = pairs.map(([key, value]) => [key, key[0] === indexTag ? placeholderValue : value] as const);
    return crc32(
      Buffer.concat(data.flatMap(([key, value]) => [key, Buffer.from([0]), value, Buffer.from([1])])),
    ).toString();
  };
  for (const node of nodes) {
    nodeByChecksum.set(checksumOf(node), node.id);
    if (nodeByChecksum.size > 1)
      throw new Violation('convergence', `${firstNode?.id} and ${node.id} hold different data`);
  }
}

/** Throws if the clients' history is not linearizable. */
export function assertLinearizable(history: readonly OperationRecord[]): void {
  const verdict = checkHistory(history);
  if (verdict.ok === true) return;
  if (verdict.ok === 'unknown') throw new Violation('linearizability', `undecided for ${verdict.key}`);
  const operations = verdict.operations.map((operation) => JSON.stringify(operation)).join('\n  ');
  throw new Violation('linearizability', `${verdict.key}:\n  ${operations}`);
}

/**
 * No leader may be elected while the lease of an earlier leader is valid, even if that leader serves no read (thesis
 * §6.4.1).
 */
export function checkLeases(nodes: readonly SimNode[], electedNode: string, shardId: ShardId, term: number): void {
  for (const { id, host, process } of nodes) {
    for (const { raft, shardId: replicaShardId } of host?.replicas() ?? []) {
      if (replicaShardId !== shardId || !raft.isLeader || raft.currentTerm >= term || process === undefined) continue;
      if (!raft.isLeaseValid(process.clock.nowMs())) continue;
      throw new Violation(
        'lease',
        `${electedNode} leads shard ${shardId} in term ${term}, and the lease of ${id} holds`,
      );
    }
  }
}
