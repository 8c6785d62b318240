/** The features that a seed of the whole-store simulation enables, and the table of how often each pair interacted. */
import { mistakeKinds } from '../faults.js';
import { World } from '../world.js';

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
export const mistakes = [...mistakeKinds, 'old-machines'] as const;

export const features = [...bucketFeatures, ...clusterFeatures, ...mistakes] as const;
export type Feature = (typeof features)[number];
type ClusterFeature = (typeof clusterFeatures | typeof mistakes)[number];

/** The features that require another. */
export const prerequisites: ReadonlyMap<Feature, Feature> = new Map([
  ['promotion', 'mirror'],
  ['old-machines', 'new-cluster'],
]);

export type Preset = { readonly on?: readonly Feature[]; readonly off?: readonly Feature[] };

/** Swarm testing: a feature that is off in some runs cannot hide the faults of others. */
export function drawFeatures(world: World, { on = [], off = [] }: Preset): ReadonlySet<Feature> {
  const share = world.pick([0.3, 0.5, 0.8]);
  // Thousands of keys make a run several times slower.
  const drawn = [...bucketFeatures, ...clusterFeatures].filter((feature) =>
    world.chance(feature === 'bulk' ? share / 6 : share),
  );
  // Mistakes prolong a run. They have their own random numbers, so that adding one leaves the other draws of a seed alone.
  const aside = new World(~world.seed);
  const made = mistakes.filter(() => aside.chance(0.6 * share));
  const chosen = new Set([...drawn, ...made, ...on].filter((feature) => !off.includes(feature)));
  for (const [feature, required] of prerequisites) {
    if (off.includes(required)) chosen.delete(feature);
    if (chosen.has(feature)) chosen.add(required);
  }
  return chosen;
}

const pairOf = (one: Feature, other: Feature): string => [one, other].sort().join(' + ');

/** No bucket has both. */
const refusedPair = pairOf('ordered', 'eviction');

/** Notes features when they take effect: a key expires, a quota refuses a write, a mirror is promoted. */
export class Effects {
  private readonly everywhere = new Set<Feature>();
  private readonly byBucket = new Map<string, Set<Feature>>();

  noteForAll(feature: ClusterFeature): void {
    this.everywhere.add(feature);
  }

  /** A restored copy, `a-copy`, counts as its original. */
  note(feature: Exclude<Feature, ClusterFeature>, bucket: string): void {
    const [original = bucket] = bucket.split('-');
    this.byBucket.set(original, (this.byBucket.get(original) ?? new Set<Feature>()).add(feature));
  }

  get pairs(): readonly string[] {
    const pairs = new Set<string>();
    for (const inBucket of [[], ...this.byBucket.values()]) {
      const all = [...inBucket, ...this.everywhere];
      for (const one of all) for (const other of all) if (one !== other) pairs.add(pairOf(one, other));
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
    const pairs = features.flatMap((one, at) => features.slice(0, at).map((other) => pairOf(one, other)));
    return Object.fromEntries(pairs.map((pair) => [pair, this.runs.get(pair) ?? 0]));
  }

  get holes(): readonly string[] {
    return Object.entries(this.counts).flatMap(([pair, runs]) => (runs === 0 && pair !== refusedPair ? [pair] : []));
  }

  /** A triangular table whose columns are numbered like its rows. */
  get text(): string {
    const width = 1 + Math.max(2, ...[...this.runs.values()].map((runs) => String(runs).length));
    const cell = (value: number): string => String(value).padStart(width);
    const rows = features.map((one, at) => {
      const cells = features.slice(0, at).map((other) => cell(this.runs.get(pairOf(one, other)) ?? 0));
      return `${String(at + 1).padStart(2)} ${one.padEnd(15)}${cells.join('')}`.trimEnd();
    });
    const heading =
      ''.padEnd(18) +
      features
        .slice(1)
        .map((_, at) => cell(at + 1))
        .join('');
    return `${[...rows, heading].join('\n')}\npairs that never met: ${this.holes.join(', ') || 'none'}\n`;
  }
}
