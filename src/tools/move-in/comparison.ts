/**
 * Compares a copy with its source, version by version in the order of revisions, and drops from the copy what the source has
 * purged or expired. It holds one page of each side.
 *
 * Invariant: a version is dropped only if the source has passed its revision without having it. A version that the source
 * has is never dropped with it.
 */
import { mapKey } from '../../base/index.js';
import { KeyChange, type KeyVersion, Mark } from '../../protocol/wire/index.js';
import type { Sides } from './sides.js';
import type { SourceVersion } from './source-versions.js';

/** `missing`: only the source has the version. `extra`: only the copy has it. The others name the part that differs. */
export type Difference = {
  readonly revision: number;
  readonly key: string;
  readonly what: 'missing' | 'extra' | 'key' | 'operation' | 'value' | 'time' | 'expiry';
};

export type Compared = {
  equal: number;
  /** The versions that the source has delivered. */
  delivered: number;
  /** The versions whose messages have more than a version can hold. */
  withExtras: number;
  differenceCount: number;
  /** The first few. */
  readonly differences: Difference[];
};

export type ComparisonParts = {
  readonly sides: Sides;
  /** Asked before versions are dropped. If it returns false, the comparison ends early. */
  readonly mayDrop: () => Promise<boolean>;
  readonly onDropped: (count: number) => void;
  readonly onProgress: (revision: number) => void;
  /** If given, it gets the keys with missing or extra versions at the end, and returns the `mapKey` of those it has repaired. */
  readonly repair?: ((keys: readonly Buffer[]) => Promise<ReadonlySet<string>>) | undefined;
  readonly onCopied: (count: number) => void;
};

type Located = Pick<KeyVersion, 'revision' | 'key'>;

const maxListed = 20;
/** Any further ones are differences, which the next run repairs. */
const maxRepairable = 500_000;

function differenceOf(source: SourceVersion, copy: KeyVersion): Difference['what'] | undefined {
  if (!source.key.equals(copy.key)) return 'key';
  if (source.kind !== copy.kind || (source.mark === Mark.Plain) !== (copy.mark === Mark.Plain)) return 'operation';
  if (!source.value.equals(copy.value)) return 'value';
  if (source.writtenAtMs !== copy.writtenAtMs) return 'time';
  // Only the current value of a key has an expiry time.
  return copy.kind === KeyChange.Put && !copy.isSuperseded && source.endMs !== copy.expiresAtMs ? 'expiry' : undefined;
}

export class Comparison {
  private readonly found: Compared = { equal: 0, delivered: 0, withExtras: 0, differenceCount: 0, differences: [] };
  private source: readonly SourceVersion[] = [];
  private sourceAt = 0;
  private sourceUpTo = 0;
  private readonly repairable: (Located & { readonly what: 'missing' | 'extra' })[] = [];
  /** A revision means something else in each bucket, so a repair could give it to two keys. */
  private isForked = false;

  /** Both sides must have reached the revision `last`. */
  constructor(
    private readonly parts: ComparisonParts,
    private readonly last: number,
  ) {}

  /** Undefined if the comparison ended early. */
  async run(): Promise<Compared | undefined> {
    for (let after = 0; after < this.last; ) {
      const page = await this.parts.sides.readTarget(after);
      const { versions, upTo } = page;
      // If the source's clock is ahead, a copied marker removes a value that has not expired by the cluster's clock.
      const wallMs = Math.max(page.wallMs, page.head.writtenAtMs);
      after = Math.min(upTo, this.last);
      const extra: KeyVersion[] = [];
      for (const copy of versions) {
        if (copy.revision > after) break;
        const source = await this.passTo(copy.revision, wallMs);
        if (source === undefined) extra.push(copy);
        else this.compare(source, copy);
      }
      const last = await this.passTo(after, wallMs);
      if (last !== undefined) this.noteMissing(last, wallMs);
      if (extra.length > 0 && !(await this.drop(extra))) return undefined;
      this.parts.onProgress(after);
    }
    if (this.repairable.length > 0 && !(await this.repair())) return undefined;
    this.found.differences.sort((one, other) => one.revision - other.revision);
    return this.found;
  }

  /** Takes the source's versions up to a revision. Those below it are missing, and the one that has it is returned. */
  private async passTo(revision: number, wallMs: number): Promise<SourceVersion | undefined> {
    for (;;) {
      const next = this.source[this.sourceAt];
      if (next === undefined ? this.sourceUpTo >= revision : next.revision > revision) return undefined;
      if (next === undefined) {
        ({ versions: this.source, upTo: this.sourceUpTo } = await this.parts.sides.readSource(this.sourceUpTo));
        this.sourceAt = 0;
        continue;
      }
      this.sourceAt++;
      this.found.delivered++;
      if (next.hasExtras) this.found.withExtras++;
      if (next.revision === revision) return next;
      this.noteMissing(next, wallMs);
    }
  }

  /** The two sides remove an expired version at slightly different times. */
  private noteMissing(source: SourceVersion, wallMs: number): void {
    if (source.endMs === 0 || source.endMs > wallMs) this.noteOneSided(source, 'missing');
  }

  private compare(source: SourceVersion, copy: KeyVersion): void {
    const what = differenceOf(source, copy);
    this.isForked ||= what !== undefined && what !== 'expiry';
    if (what !== undefined) this.note(source, what);
    else this.found.equal++;
  }

  private noteOneSided({ revision, key }: Located, what: 'missing' | 'extra'): void {
    if (this.parts.repair === undefined || this.repairable.length >= maxRepairable) this.note({ revision, key }, what);
    else this.repairable.push({ revision, key: Buffer.from(key), what });
  }

  private async repair(): Promise<boolean> {
    const { mayDrop, repair, onCopied, onDropped } = this.parts;
    if (!(await mayDrop())) return false;
    const repaired = this.isForked ? undefined : await repair?.(this.repairable.map(({ key }) => key));
    for (const version of this.repairable) {
      if (!repaired?.has(mapKey(version.key))) this.note(version, version.what);
      else if (version.what === 'extra') onDropped(1);
      else {
        onCopied(1);
        this.found.equal++;
      }
    }
    return true;
  }

  private note({ revision, key }: Located, what: Difference['what']): void {
    if (this.found.differenceCount++ < maxListed) this.found.differences.push({ revision, key: key.toString(), what });
  }

  /** Only the oldest versions of a key can be dropped. Others are left to the repair, or remain as differences. */
  private async drop(extra: readonly KeyVersion[]): Promise<boolean> {
    const { sides, mayDrop, onDropped } = this.parts;
    if (!(await mayDrop())) return false;
    const byKey = new Map<string, KeyVersion[]>();
    for (const version of extra) byKey.set(mapKey(version.key), [...(byKey.get(mapKey(version.key)) ?? []), version]);
    // A key has one trim at a time, since a retry may change their order. The first round tries all its versions at once.
    let groups = [...byKey.values()];
    while (groups.length > 0) {
      const outcomes = await sides.trim(
        groups.map((group) => {
          const { key, revision } = group.at(-1) as KeyVersion;
          return { key, below: revision + 1, maxCount: group.length };
        }),
      );
      groups = groups.filter((group, at) => {
        const outcome = outcomes[at];
        if (outcome?.ok) onDropped(outcome.result);
        else this.noteOneSided(group.pop() as KeyVersion, 'extra');
        return !outcome?.ok && group.length > 0;
      });
    }
    return true;
  }
}
