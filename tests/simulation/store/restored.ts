/** Checks a restored bucket: each key has a value from the time of the backup, transactions are atomic, and an ordered bucket is a prefix of its sequence. */
import { Violation } from '../checks.js';
import type { Era } from './eras.js';
import { isLeased } from './keys.js';
import { type Moment, mayHaveExpired } from './reads.js';
import { fieldOf, type Run } from './run.js';
import type { Entry } from './sequence.js';
import { describe, shown, type Version } from './truth.js';

/** `revision` is that of an ordered bucket when the backup began. */
export type Backup = Moment & { readonly untilMs: number; readonly revision: number };

/**
 * An ordered bucket is in one shard, so its backup has the retained versions at one point of its sequence. Only the
 * writes of transactions that were half done have revisions that the original may have used otherwise.
 */
function wrongSequence(
  { site, truth: original, revision: atLeast }: Backup,
  { truth, bucket }: Era,
): string | undefined {
  if (bucket.ordered !== original.settings[0]?.ordered) return 'only one of the two buckets is ordered';
  const restored = truth.sequence.all.filter(({ origin }) => origin === 'restore');
  const isCopy = ({ key, revision, kind, mark, value, writtenAtMs }: Entry): boolean => {
    const entry = original.sequence.at(revision);
    const isAlike = entry?.kind === kind && entry.mark === mark && entry.writtenAtMs === writtenAtMs;
    return isAlike && entry.key === key && entry.value === value;
  };
  const stray = restored.find((entry) => !isCopy(entry) && !/^(pair|member|hot)-/.test(entry.key));
  if (stray !== undefined) return `the original never had ${JSON.stringify(stray)}`;
  const settled = new Set(restored.filter((entry) => !isCopy(entry)).map(({ key }) => key));
  const upTo = Math.max(atLeast, ...restored.filter(({ key }) => !settled.has(key)).map(({ revision }) => revision));
  const missing = original.sequence.retained.find(({ key, revision }) => {
    if (revision > upTo || settled.has(key) || isLeased(key) || truth.sequence.at(revision)?.key === key) return false;
    return !mayHaveExpired(site, original.before(key, upTo + 1));
  });
  if (missing !== undefined) return `it has the revisions up to ${upTo}, but lacks ${JSON.stringify(missing)}`;
  const { floor } = truth.sequence;
  return bucket.ordered === true && floor < upTo ? `it goes on after ${floor}, and had ${upTo}` : undefined;
}

export function judgeRestored({ issuedMs }: Run, backup: Backup, era: Era): void {
  const { site, truth: original, fromMs, untilMs } = backup;
  const { truth, bucket } = era;
  const fail = (what: string): never => {
    throw new Violation('restore', `${bucket.name}: ${what}`);
  };
  const wrong = wrongSequence(backup, era);
  if (wrong !== undefined) fail(wrong);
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
