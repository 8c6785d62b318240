/**
 * Compares a copy with its source, version by version in the order of revisions, and drops from the copy what the source has
 * purged or expired. It holds one page of each side.
 *
 * Invariant: a version is dropped only if the source has passed its revision without having it. A version that the source
 * has is never dropped with it.
 */
import { bytesToMapKey } from '../../base/index.js';
import { KeyChange, Mark, type OrderedKeyVersion } from '../../protocol/wire/index.js';
import type { MoveBuckets } from './move-buckets.js';
import type { SourceVersion } from './source-versions.js';

/** `missing`: only the source has the version. `extraVersions`: only the copy has it. The others name the part that differs. */
export type VersionDifference = {
  readonly revision: number;
  readonly key: string;
  readonly what: 'missing' | 'extra' | 'key' | 'operation' | 'value' | 'time' | 'expiry';
};

export type VersionComparisonResult = {
  equal: number;
  /** The versions that the source has delivered. */
  delivered: number;
  /** The versions whose messages have more than a version can hold. */
  withExtras: number;
  differenceCount: number;
  /** The first few. */
  readonly differences: VersionDifference[];
};

export type VersionComparisonDeps = {
  readonly buckets: MoveBuckets;
  /** Asked before versions are dropped. If it returns false, the comparison ends early. */
  readonly mayDrop: () => Promise<boolean>;
  readonly onDropped: (count: number) => void;
  readonly onProgress: (revision: number) => void;
  /** If given, it gets the keys with missing or extra versions at the end, and returns the `bytesToMapKey` of those it has repaired. */
  readonly repair?: ((keys: readonly Buffer[]) => Promise<ReadonlySet<string>>) | undefined;
  readonly onCopied: (count: number) => void;
};

type VersionRef = Pick<OrderedKeyVersion, 'revision' | 'key'>;

const maxListedDifferences = 20;
/** Any further ones are differences, which the next run repairs. */
const maxRepairableVersions = 500_000;

function differenceOf(source: SourceVersion, copy: OrderedKeyVersion): VersionDifference['what'] | undefined {
  if (!source.key.equals(copy.key)) return 'key';
  if (source.kind !== copy.kind || (source.mark === Mark.Plain) !== (copy.mark === Mark.Plain)) return 'operation';
  if (!source.value.equals(copy.value)) return 'value';
  if (source.writtenAtMs !== copy.writtenAtMs) return 'time';
  // Only the current value of a key has an expiry time.
  return copy.kind === KeyChange.Put && !copy.isSuperseded && source.endMs !== copy.expiresAtMs ? 'expiry' : undefined;
}

export class VersionComparison {
  private readonly result: VersionComparisonResult = {
    equal: 0,
    delivered: 0,
    withExtras: 0,
    differenceCount: 0,
    differences: [],
  };
  private source: readonly SourceVersion[] = [];
  private sourceIndex = 0;
  private sourceUpTo = 0;
  private readonly repairableVersions: (VersionRef & { readonly what: 'missing' | 'extra' })[] = [];
  /** A revision means something else in each bucket, so a repair could give it to two keys. */
  private haveHistoriesForked = false;

  /** Both sides must have reached the revision `lastRevision`. */
  constructor(
    private readonly deps: VersionComparisonDeps,
    private readonly lastRevision: number,
  ) {}

  /** Undefined if the comparison ended early. */
  async run(): Promise<VersionComparisonResult | undefined> {
    for (let after = 0; after < this.lastRevision;) {
      const page = await this.deps.buckets.readTarget(after);
      const { versions, upTo } = page;
      // If the source's clock is ahead, a copied marker removes a value that has not expired by the cluster's clock.
      const wallMs = Math.max(page.wallMs, page.head.writtenAtMs);
      after = Math.min(upTo, this.lastRevision);
      const extraVersions: OrderedKeyVersion[] = [];
      for (const copy of versions) {
        if (copy.revision > after) break;
        const source = await this.advanceSourceTo(copy.revision, wallMs);
        if (source === undefined) extraVersions.push(copy);
        else this.compare(source, copy);
      }
      const lastVersion = await this.advanceSourceTo(after, wallMs);
      if (lastVersion !== undefined) this.recordMissing(lastVersion, wallMs);
      if (extraVersions.length > 0 && !(await this.dropExtraVersions(extraVersions))) return undefined;
      this.deps.onProgress(after);
    }
    if (this.repairableVersions.length > 0 && !(await this.repair())) return undefined;
    this.result.differences.sort((a, b) => a.revision - b.revision);
    return this.result;
  }

  /** Takes the source's versions up to a revision. Those below it are missing, and the one that has it is returned. */
  private async advanceSourceTo(revision: number, wallMs: number): Promise<SourceVersion | undefined> {
    for (;;) {
      const nextVersion = this.source[this.sourceIndex];
      if (nextVersion === undefined ? this.sourceUpTo >= revision : nextVersion.revision > revision) return undefined;
      if (nextVersion === undefined) {
        ({ versions: this.source, upTo: this.sourceUpTo } = await this.deps.buckets.readSource(this.sourceUpTo));
        this.sourceIndex = 0;
        continue;
      }
      this.sourceIndex++;
      this.result.delivered++;
      if (nextVersion.hasExtras) this.result.withExtras++;
      if (nextVersion.revision === revision) return nextVersion;
      this.recordMissing(nextVersion, wallMs);
    }
  }

  /** The two sides remove an expired version at slightly different times. */
  private recordMissing(source: SourceVersion, wallMs: number): void {
    if (source.endMs === 0 || source.endMs > wallMs) this.recordUnmatchedVersion(source, 'missing');
  }

  private compare(source: SourceVersion, copy: OrderedKeyVersion): void {
    const difference = differenceOf(source, copy);
    this.haveHistoriesForked ||= difference !== undefined && difference !== 'expiry';
    if (difference !== undefined) this.recordDifference(source, difference);
    else this.result.equal++;
  }

  private recordUnmatchedVersion({ revision, key }: VersionRef, what: 'missing' | 'extra'): void {
    if (this.deps.repair === undefined || this.repairableVersions.length >= maxRepairableVersions)
      this.recordDifference({ revision, key }, what);
    else this.repairableVersions.push({ revision, key: Buffer.from(key), what });
  }

  private async repair(): Promise<boolean> {
    const { mayDrop, repair, onCopied, onDropped } = this.deps;
    if (!(await mayDrop())) return false;
    const repairedKeys = this.haveHistoriesForked
      ? undefined
      : await repair?.(this.repairableVersions.map(({ key }) => key));
    for (const version of this.repairableVersions) {
      if (!repairedKeys?.has(bytesToMapKey(version.key))) this.recordDifference(version, version.what);
      else if (version.what === 'extra') onDropped(1);
      else {
        onCopied(1);
        this.result.equal++;
      }
    }
    return true;
  }

  private recordDifference({ revision, key }: VersionRef, what: VersionDifference['what']): void {
    if (this.result.differenceCount++ < maxListedDifferences)
      this.result.differences.push({ revision, key: key.toString(), what });
  }

  /** Only the oldest versions of a key can be dropped. Others are left to the repair, or remain as differences. */
  private async dropExtraVersions(extraVersions: readonly OrderedKeyVersion[]): Promise<boolean> {
    const { buckets, mayDrop, onDropped } = this.deps;
    if (!(await mayDrop())) return false;
    const byKey = new Map<string, OrderedKeyVersion[]>();
    for (const version of extraVersions)
      byKey.set(bytesToMapKey(version.key), [...(byKey.get(bytesToMapKey(version.key)) ?? []), version]);
    // A key has one trim at a time, since a retry may change their order. The first round tries all its versions at once.
    let groups = [...byKey.values()];
    while (groups.length > 0) {
      const outcomes = await buckets.trim(
        groups.map((group) => {
          const { key, revision } = group.at(-1) as OrderedKeyVersion;
          return { key, below: revision + 1, maxCount: group.length };
        }),
      );
      groups = groups.filter((group, index) => {
        const outcome = outcomes[index];
        if (outcome?.ok) onDropped(outcome.result);
        else this.recordUnmatchedVersion(group.pop() as OrderedKeyVersion, 'extra');
        return !outcome?.ok && group.length > 0;
      });
    }
    return true;
  }
}
