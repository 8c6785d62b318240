/** Checks a restored bucket: each key has a value from the time of the backup, and transactions are atomic. */
import { Violation } from '../checks.js';
import type { Era } from './eras.js';
import { type Moment, mayHaveExpired } from './reads.js';
import { fieldOf, type Run } from './run.js';
import { describe, isLeased, shown, type Version } from './truth.js';

export type Backup = Moment & { readonly untilMs: number };

export function judgeRestored(
  { issuedMs }: Run,
  { site, truth: original, fromMs, untilMs }: Backup,
  { truth, bucket }: Era,
): void {
  const fail = (what: string): never => {
    throw new Violation('restore', `${bucket.name}: ${what}`);
  };
  const restored = (key: string): string | undefined =>
    truth.versionsOf(key).find(({ isRestored }) => isRestored)?.value;
  for (const key of new Set([...original.keys.keys(), ...truth.keys.keys()])) {
    const found = restored(key);
    const later = original.since(key, fromMs);
    const versions = later.filter(({ appliedMs }) => appliedMs <= untilMs);
    const explains = (version: Version): boolean =>
      version.value === found || (found === undefined && (isLeased(key) || mayHaveExpired(site, version)));
    // A backup has a transaction once it is decided; the other shards may apply it later, or be destroyed first.
    const mayBeDecided =
      found !== undefined &&
      /^(pair|member|hot)-/.test(key) &&
      (issuedMs.get(found) ?? Number.POSITIVE_INFINITY) <= untilMs &&
      !original.versionsOf(key).some(({ value, appliedMs }) => value === found && appliedMs <= untilMs);
    if (!versions.some(explains) && !mayBeDecided)
      fail(`${key} has ${shown(found)}, but had ${versions.map(describe).join(', ')}`);
    if (!key.endsWith('-left')) continue;
    const [left, right] = [found, restored(key.replace('-left', '-right'))].map((value) => fieldOf(value, 'pair'));
    if (left !== undefined && right !== undefined && left !== right)
      fail(`${key} and its other half are of transactions ${left} and ${right}`);
  }
}
