/** The choice of additional workloads in runs with shard splits, and the admin commands that split. */
import { type ClusterMap, defaultSplitPosition, type ManagerRequest } from '../../../src/protocol/wire/index.js';
import { drawFaults, type FaultPlan, type SimFault, splitFaultKinds } from '../world/faults/faults.js';
import type { SimClusterOptions } from '../world/sim-cluster.js';
import type { SimWorld } from '../world/world.js';
import { bankBucket } from './transaction-load.js';
import { emailIndex } from './unique-members.js';
import { watchedBucket } from './watch-load.js';

const splitWorkloadKinds = ['nobody', 'watchers', 'transactions', 'leaderless'] as const;
export type SplitWorkloadKind = (typeof splitWorkloadKinds)[number];

export const splitWorkloadOf = (seed: number): SplitWorkloadKind =>
  splitWorkloadKinds[seed % splitWorkloadKinds.length] as SplitWorkloadKind;

/** Run time grows with the number of shards. */
const maxShards = 9;

/** Returns undefined if there are enough shards. */
export function splitRequestFor({ kind, strength }: SimFault, { shards }: ClusterMap): ManagerRequest | undefined {
  if (shards.length >= maxShards) return undefined;
  if (kind === 'grow')
    return { op: 'settings', set: { minShards: Math.min(maxShards, shards.length + 1 + Math.floor(3 * strength)) } };
  const shard = shards[Math.floor(strength * shards.length)];
  return shard && { op: 'split', shard: shard.id, at: defaultSplitPosition(shard) };
}

/** Adds splits to the faults, mostly right before or after another fault. */
export function withSplits(
  world: SimWorld,
  otherFaults: readonly SimFault[],
  plan: Pick<FaultPlan, 'untilMs' | 'nodes' | 'isDense'>,
): readonly SimFault[] {
  const timeNearFaultMs = (): number =>
    world.pick(otherFaults).atMs + world.pick([-60, -20, 0, 30, 300]) + world.between(-15, 15);
  const splits = drawFaults(world, { ...plan, maxFaults: 6, kinds: splitFaultKinds }).map((split) =>
    otherFaults.length > 0 && world.chance(0.7) ? { ...split, atMs: Math.max(0, timeNearFaultMs()) } : split,
  );
  // With responses lost, clients retry at a half what the parent shard has already applied.
  const lostResponses = splits
    .filter(({ atLeader }) => atLeader)
    .map((split) => ({ ...split, kind: 'lost-answers', forMs: 200 }) as const);
  return [...otherFaults, ...splits, ...lostResponses].sort((a, b) => a.atMs - b.atMs);
}

export function splitBucketsOf(workloadKind: SplitWorkloadKind | undefined): NonNullable<SimClusterOptions['buckets']> {
  if (workloadKind === 'watchers') return [{ id: watchedBucket.id, name: watchedBucket.name }];
  return workloadKind === 'transactions' ? [{ id: bankBucket.id, name: bankBucket.name }] : [];
}

/** The admin command that declares the unique index of the transactions, or undefined once it is declared. */
export function nextIndexCommand({ buckets }: ClusterMap): ManagerRequest | undefined {
  const [index] = buckets.find(({ id }) => id === bankBucket.id)?.indexes ?? [];
  const names = { name: bankBucket.name, index: emailIndex.name };
  if (index?.unique !== undefined) return undefined;
  return { op: 'createIndex', ...names, on: emailIndex.on, unique: true, onDuplicates: 'withdraw' };
}
