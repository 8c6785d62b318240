/** Checks a restored bucket: each key has a value from the time of the backup, transactions are atomic, and an ordered bucket is a prefix of its sequence. */
import { Violation } from '../../checkers/raft-checks.js';
import type { BucketEra } from '../oracle/eras.js';
import { describeVersion, formatValue, type OracleVersion } from '../oracle/oracle.js';
import type { SequenceEntry } from '../oracle/sequence.js';
import { fieldOf, type StoreRun } from '../run.js';
import { isLeased } from '../workloads/keys.js';
import { type CallWindow, mayHaveExpired } from './reads.js';

/** The keys that transactions write, within one bucket or across two. */
const transactionKeyPattern = /^(pair|member|hot)-|^web\.\d\.half$/;

/** `revision` is that of an ordered bucket when the backup began. */
export type BackupWindow = CallWindow & { readonly untilMs: number; readonly revision: number };

/**
 * An ordered bucket is in one shard, so its backup has the retained versions at one point of its sequence. Only the
 * writes of transactions that were half done have revisions that the original may have used otherwise.
 */
function validateSequence(
  { site, oracle: original, revision: minRevision }: BackupWindow,
  { oracle, bucket }: BucketEra,
): string | undefined {
  if (bucket.ordered !== original.settingsHistory[0]?.ordered) return 'only one of the two buckets is ordered';
  const restoredEntries = oracle.sequence.all.filter(({ origin }) => origin === 'restore');
  const isCopy = ({ key, revision, kind, mark, value, writtenAtMs }: SequenceEntry): boolean => {
    const entry = original.sequence.entryAt(revision);
    const hasSameMetadata = entry?.kind === kind && entry.mark === mark && entry.writtenAtMs === writtenAtMs;
    return hasSameMetadata && entry.key === key && entry.value === value;
  };
  const unknownEntry = restoredEntries.find((entry) => !isCopy(entry) && !transactionKeyPattern.test(entry.key));
  if (unknownEntry !== undefined) return `the original never had ${JSON.stringify(unknownEntry)}`;
  const settledKeys = new Set(restoredEntries.filter((entry) => !isCopy(entry)).map(({ key }) => key));
  const upTo = Math.max(
    minRevision,
    ...restoredEntries.filter(({ key }) => !settledKeys.has(key)).map(({ revision }) => revision),
  );
  const missingEntry = original.sequence.retained.find(({ key, revision }) => {
    if (revision > upTo || settledKeys.has(key) || isLeased(key) || oracle.sequence.entryAt(revision)?.key === key)
      return false;
    return !mayHaveExpired(site, original.versionBefore(key, upTo + 1));
  });
  if (missingEntry !== undefined)
    return `it has the revisions up to ${upTo}, but lacks ${JSON.stringify(missingEntry)}`;
  const { floor } = oracle.sequence;
  return bucket.ordered === true && floor < upTo ? `it goes on after ${floor}, and had ${upTo}` : undefined;
}

export function checkRestored({ issuedAtMs }: StoreRun, backup: BackupWindow, era: BucketEra): void {
  const { site, oracle: original, fromMs, untilMs } = backup;
  const { oracle, bucket } = era;
  const fail = (description: string): never => {
    throw new Violation('restore', `${bucket.name}: ${description}`);
  };
  const problem = validateSequence(backup, era);
  if (problem !== undefined) fail(problem);
  const restoredValueOf = (key: string): string | undefined =>
    oracle.versionsOf(key).find(({ isRestored }) => isRestored)?.value;
  for (const key of new Set([...original.keys.keys(), ...oracle.keys.keys()])) {
    const restoredValue = restoredValueOf(key);
    const laterVersions = original.versionsSince(key, fromMs);
    const versions = laterVersions.filter(({ appliedMs }) => appliedMs <= untilMs);
    const explains = (version: OracleVersion): boolean =>
      version.value === restoredValue ||
      (restoredValue === undefined && (isLeased(key) || mayHaveExpired(site, version)));
    // A backup has a transaction once it is decided; the other shards may apply it later, or be destroyed first.
    const mayBeDecided =
      restoredValue !== undefined &&
      transactionKeyPattern.test(key) &&
      (issuedAtMs.get(restoredValue) ?? Number.POSITIVE_INFINITY) <= untilMs &&
      !original.versionsOf(key).some(({ value, appliedMs }) => value === restoredValue && appliedMs <= untilMs);
    if (!versions.some(explains) && !mayBeDecided)
      fail(`${key} has ${formatValue(restoredValue)}, but had ${versions.map(describeVersion).join(', ')}`);
    if (!key.endsWith('-left')) continue;
    const [left, right] = [restoredValue, restoredValueOf(key.replace('-left', '-right'))].map((value) =>
      fieldOf(value, 'pair'),
    );
    if (left !== undefined && right !== undefined && left !== right)
      fail(`${key} and its other half are of transactions ${left} and ${right}`);
  }
}
