/** The additional workloads of runs with shard splits, and the admin commands that split. */
import { type ClusterMap, type ManagerRequest, middleOf } from '../../src/protocol/wire/index.js';
import { drawFaults, type Fault, type FaultPlan, splitKinds } from './faults.js';
import { ServingWatches } from './serving-watches.js';
import type { SimCluster, SimClusterOptions } from './sim-cluster.js';
import type { SimNode } from './sim-node.js';
import { bankBucket, TransactionLoad } from './transaction-load.js';
import { emailIndex } from './unique-members.js';
import { WatchLoad, type WatchLoadParts, watchedBucket } from './watch-load.js';
import type { World } from './world.js';

const companies = ['nobody', 'watchers', 'transactions', 'leaderless'] as const;
export type Company = (typeof companies)[number];

export const companyOf = (seed: number): Company => companies[seed % companies.length] as Company;

/** Run time grows with the number of shards. */
const maxShards = 9;

/** Returns undefined if there are enough shards. */
export function splitOrderOf({ kind, strength }: Fault, { shards }: ClusterMap): ManagerRequest | undefined {
  if (shards.length >= maxShards) return undefined;
  if (kind === 'grow')
    return { op: 'settings', set: { minShards: Math.min(maxShards, shards.length + 1 + Math.floor(3 * strength)) } };
  const shard = shards[Math.floor(strength * shards.length)];
  return shard && { op: 'split', shard: shard.id, at: middleOf(shard) };
}

/** Adds splits to the faults, mostly right before or after another fault. */
export function withSplits(
  world: World,
  others: readonly Fault[],
  plan: Pick<FaultPlan, 'untilMs' | 'nodes' | 'isDense'>,
): readonly Fault[] {
  const nearMs = (): number => world.pick(others).atMs + world.pick([-60, -20, 0, 30, 300]) + world.between(-15, 15);
  const splits = drawFaults(world, { ...plan, most: 6, kinds: splitKinds }).map((split) =>
    others.length > 0 && world.chance(0.7) ? { ...split, atMs: Math.max(0, nearMs()) } : split,
  );
  // With responses lost, clients retry at a half what the parent shard has already applied.
  const lost = splits
    .filter(({ atLeader }) => atLeader)
    .map((split) => ({ ...split, kind: 'lost-answers', forMs: 200 }) as const);
  return [...others, ...splits, ...lost].sort((a, b) => a.atMs - b.atMs);
}

export function bucketsOf(company: Company | undefined): NonNullable<SimClusterOptions['buckets']> {
  if (company === 'watchers') return [{ id: watchedBucket.id, name: watchedBucket.name }];
  return company === 'transactions' ? [{ id: bankBucket.id, name: bankBucket.name }] : [];
}

export class SplitLoad {
  readonly watches: WatchLoad | undefined;
  readonly transactions: TransactionLoad | undefined;

  /** `serving` is given if other watchers use it too, because a node can have only one watch service. */
  constructor(
    company: Company,
    world: World,
    cluster: SimCluster,
    trace: WatchLoadParts['trace'],
    private readonly serving?: ServingWatches,
  ) {
    const { network } = cluster;
    if (company === 'transactions')
      this.transactions = new TransactionLoad({ world, network, nodes: () => cluster.members });
    if (company !== 'watchers') return;
    this.serving ??= new ServingWatches(world);
    const watches = new WatchLoad({ world, network, serving: this.serving, map: () => cluster.map, trace });
    this.watches = watches;
    const { afterEvent } = world;
    world.afterEvent = (process) => {
      afterEvent(process);
      const node = cluster.nodes.find(({ id }) => id === process);
      if (node !== undefined) watches.observe(node);
    };
  }

  moveIn(node: SimNode): void {
    this.serving?.moveIn(node);
    this.transactions?.moveIn(node);
  }

  start(): void {
    this.watches?.start();
    this.transactions?.start();
  }

  /** The next admin command that this workload needs, or undefined. */
  orderFor({ buckets }: ClusterMap): ManagerRequest | undefined {
    if (this.transactions === undefined) return undefined;
    const [index] = buckets.find(({ id }) => id === bankBucket.id)?.indexes ?? [];
    const names = { name: bankBucket.name, index: emailIndex.name };
    if (index === undefined) return { op: 'createIndex', ...names, on: emailIndex.on, unique: true };
    return index.unique === 'kept' ? undefined : { op: 'setUnique', ...names, unique: 'kept' };
  }

  async judge(): Promise<void> {
    await this.watches?.judge();
    await this.transactions?.judge();
  }
}
