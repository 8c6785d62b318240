/** The state that the parts of one whole-store run share. */
import {
  lowestServedLevel,
  newestFeatureLevel,
  parseExactJson,
  stringifyExactJson,
  supports,
} from '../../../src/base/index.js';
import type { SimWorld } from '../world/world.js';
import type { FeatureEffects, StoreFeature } from './features.js';
import type { BucketEra } from './oracle/eras.js';
import type { SimSite } from './site.js';

/** Buckets with leaders, which all workloads use. A restore beside one of them makes `a-copy`. */
export const mainBuckets = ['a', 'b'] as const;
/** A leaderless bucket in which each key is a set. */
export const setBucket = 'tags';

export const isUsedByWorkloads = ({ bucket }: BucketEra): boolean => /^[ab](-copy)?$/.test(bucket.name);

export class StoreRun {
  /** The feature level at which the clusters are founded. */
  readonly firstLevel: number;
  /** Whether the first cluster has a small `max_payload`, and a map that exceeds it. */
  readonly hasLargeMap: boolean;
  /** False once the workloads must start no new operation. */
  isLoadRunning = true;
  readonly counts = { ok: 0, refused: 0, failed: 0, unknown: 0 };
  /** How often each mistake of the operator, and each of its variants, has happened. */
  readonly mistakeCounts = new Map<string, number>();
  /** World time at which each value was made, right before a client sent it. */
  readonly issuedAtMs = new Map<string, number>();
  /** The values of transactions on unrelated keys. Those of pairs and of unique writes are known by their fields. */
  readonly transactedValues = new Set<string | undefined>();
  /** Trims, and expiries after a replay, reset the watchers of an ordered bucket, which would hide what they miss. */
  readonly hasTrims: boolean;
  readonly hasReplays: boolean;
  /** Whether the bucket that is mirrored is ordered. It keeps its kind, or its mirror could not follow it. */
  readonly isMirrorOrdered: boolean;

  constructor(
    readonly world: SimWorld,
    readonly features: ReadonlySet<StoreFeature>,
    readonly effects: FeatureEffects,
    /** How long nodes remember request ids and removals. */
    readonly retentionMs: number,
  ) {
    this.firstLevel = this.has('upgrade') ? lowestServedLevel : newestFeatureLevel;
    this.hasLargeMap = world.seed % 8 === 7;
    this.hasTrims = this.has('ordered') && world.chance(0.5);
    this.hasReplays = this.has('ordered') && world.chance(0.3);
    this.isMirrorOrdered = this.has('ordered') && this.has('mirror') && world.chance(0.8);
  }

  countMistake(mistake: string): void {
    this.mistakeCounts.set(mistake, (this.mistakeCounts.get(mistake) ?? 0) + 1);
  }

  has(feature: StoreFeature): boolean {
    return this.features.has(feature);
  }

  /** The bucket names that a site's clients use, including buckets that are briefly gone. */
  bucketsAt(site: SimSite): readonly string[] {
    const existingNames = site.eras.all.filter(isUsedByWorkloads).map(({ bucket }) => bucket.name);
    return [...new Set([...(site.source === undefined ? mainBuckets : ['a']), ...existingNames])];
  }

  /** A unique JSON value. Its `group` field is for the non-unique index. */
  newValue(fields: Readonly<Record<string, unknown>> = {}): string {
    const { world } = this;
    const id = this.issuedAtMs.size + 1;
    const pad = 'x'.repeat(world.chance(0.05) ? 1200 : world.between(0, 60));
    const group = world.between(1, 2);
    const groups = [group, largeGroupOf(group)];
    // Level 18 indexes only the first elements of a list.
    const list = supports(this.firstLevel, 'wholeLists') ? [...otherGroups, ...groups] : [...groups, ...otherGroups];
    const value = stringifyExactJson({
      id,
      group: id % 200 === 0 ? list : groups[id % 10 === 0 ? 1 : 0],
      ...fields,
      pad,
    });
    this.issuedAtMs.set(value, world.nowMs);
    return value;
  }
}

/** These integers round to one number, so they share an entry of the index. */
export const largeGroupOf = (group: number): bigint => 2n ** 60n + BigInt(group);

const otherGroups = Array.from({ length: 290 }, (_, index) => 100 + index);

export function fieldOf(value: string | undefined, name: 'group' | 'email' | 'pair'): unknown {
  if (value?.startsWith('{') !== true) return undefined;
  return ((name === 'group' ? parseExactJson : JSON.parse)(value) as Record<string, unknown>)[name];
}
