/** The features that a seed of the whole-store simulation enables, and the table of how often each pair interacted. */
import { mistakeKinds } from '../world/faults/faults.js';
import { SimWorld } from '../world/world.js';

/** These features interact only if they took effect in the same bucket, or in its copies and mirrors. */
const bucketFeatures = [
  'ordered',
  'ttl',
  'history',
  'quota',
  'eviction',
  'index',
  'unique',
  'watch',
  'lock',
  'lease',
  'transaction',
  'cross-bucket',
  'snapshot',
  'filter',
  'size',
  'request-id',
  'jetstream',
  'batching',
  'bulk',
  'configure',
  'recreate',
  'restore-as',
  'restore-replace',
  'restore-keys',
  'mirror',
  'promotion',
] as const;
/** These features interact with every feature that took effect in the same run. */
const clusterFeatures = [
  'leaderless',
  'value-files',
  'split',
  'move',
  'replication',
  'upgrade',
  'new-cluster',
  'rollback',
  'recovery',
  'burst',
] as const;

/** The operator's mistakes, which count as cluster features. */
export const mistakeFeatures = [...mistakeKinds, 'old-machines'] as const;

/** With `servers`, the processes of the first site share three nats-servers. It counts as a cluster feature. */
export const features = [...bucketFeatures, ...clusterFeatures, ...mistakeFeatures, 'servers'] as const;
export type StoreFeature = (typeof features)[number];
type ClusterFeature = (typeof clusterFeatures | typeof mistakeFeatures)[number] | 'servers';

/** The features that require another. */
export const prerequisites: ReadonlyMap<StoreFeature, StoreFeature> = new Map([
  ['promotion', 'mirror'],
  ['old-machines', 'new-cluster'],
]);

export type FeaturePreset = { readonly on?: readonly StoreFeature[]; readonly off?: readonly StoreFeature[] };

/** Swarm testing: a feature that is off in some runs cannot hide the faults of others. */
export function drawFeatures(world: SimWorld, { on = [], off = [] }: FeaturePreset): ReadonlySet<StoreFeature> {
  const share = world.pick([0.3, 0.5, 0.8]);
  // Thousands of keys make a run several times slower.
  const drawnFeatures = [...bucketFeatures, ...clusterFeatures].filter((feature) =>
    world.chance(feature === 'bulk' ? share / 6 : share),
  );
  // Mistakes prolong a run. They have their own random numbers, so that adding one leaves the other draws of a seed alone.
  const mistakeWorld = new SimWorld(~world.seed);
  const drawnMistakes = mistakeFeatures.filter(() => mistakeWorld.chance(0.6 * share));
  const drawnNetwork = mistakeWorld.chance(0.25) ? (['servers'] as const) : [];
  const chosenFeatures = new Set(
    [...drawnFeatures, ...drawnMistakes, ...drawnNetwork, ...on].filter((feature) => !off.includes(feature)),
  );
  for (const [feature, required] of prerequisites) {
    if (off.includes(required)) chosenFeatures.delete(feature);
    if (chosenFeatures.has(feature)) chosenFeatures.add(required);
  }
  return chosenFeatures;
}

const pairOf = (feature: StoreFeature, otherFeature: StoreFeature): string =>
  [feature, otherFeature].sort().join(' + ');

/** No bucket has both. */
const impossiblePair = pairOf('ordered', 'eviction');

/** Notes features when they take effect: a key expires, a quota refuses a write, a mirror is promoted. */
export class FeatureEffects {
  private readonly clusterWide = new Set<StoreFeature>();
  private readonly byBucket = new Map<string, Set<StoreFeature>>();

  recordClusterWide(feature: ClusterFeature): void {
    this.clusterWide.add(feature);
  }

  /** A restored copy, `a-copy`, counts as its original. */
  record(feature: Exclude<StoreFeature, ClusterFeature>, bucket: string): void {
    const [original = bucket] = bucket.split('-');
    this.byBucket.set(original, (this.byBucket.get(original) ?? new Set<StoreFeature>()).add(feature));
  }

  get pairs(): readonly string[] {
    const pairs = new Set<string>();
    for (const inBucket of [[], ...this.byBucket.values()]) {
      const activeFeatures = [...inBucket, ...this.clusterWide];
      for (const feature of activeFeatures)
        for (const otherFeature of activeFeatures)
          if (feature !== otherFeature) pairs.add(pairOf(feature, otherFeature));
    }
    return [...pairs].sort();
  }
}

/** Counts the runs in which each pair interacted. */
export class PairTable {
  private readonly runs = new Map<string, number>();

  add(pairs: readonly string[]): void {
    for (const pair of pairs) this.runs.set(pair, (this.runs.get(pair) ?? 0) + 1);
  }

  get counts(): Readonly<Record<string, number>> {
    const pairs = features.flatMap((feature, index) =>
      features.slice(0, index).map((otherFeature) => pairOf(feature, otherFeature)),
    );
    return Object.fromEntries(pairs.map((pair) => [pair, this.runs.get(pair) ?? 0]));
  }

  get uncoveredPairs(): readonly string[] {
    return Object.entries(this.counts).flatMap(([pair, runs]) => (runs === 0 && pair !== impossiblePair ? [pair] : []));
  }

  /** A triangular table whose columns are numbered like its rows. */
  get text(): string {
    const width = 1 + Math.max(2, ...[...this.runs.values()].map((runs) => String(runs).length));
    const cell = (value: number): string => String(value).padStart(width);
    const rows = features.map((feature, index) => {
      const cells = features
        .slice(0, index)
        .map((otherFeature) => cell(this.runs.get(pairOf(feature, otherFeature)) ?? 0));
      return `${String(index + 1).padStart(2)} ${feature.padEnd(15)}${cells.join('')}`.trimEnd();
    });
    const heading =
      ''.padEnd(18) +
      features
        .slice(1)
        .map((_, index) => cell(index + 1))
        .join('');
    return `${[...rows, heading].join('\n')}\npairs that never met: ${this.uncoveredPairs.join(', ') || 'none'}\n`;
  }
}
