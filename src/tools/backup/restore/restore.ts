/**
 * Restores from a backup: whole buckets, into a cluster with any number of nodes and shards, or the keys of one bucket
 * that have a given prefix.
 *
 * Invariants:
 * 1. A whole bucket is restored under a temporary name, and renamed when it is complete. Until then, users see no
 *    change.
 * 2. No two restores fill the same bucket. A later restore removes the temporary bucket of an earlier one, which then
 *    fails.
 * 3. The checksum of every file that the restore needs is verified before the cluster is changed.
 */
import { isRingraftError, messageOf, type Random, RingraftError, randomId } from '../../../base/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import {
  checkNewBucketName,
  findLiveBucket,
  type MapBucket,
  mirrorsBucket,
  type RequestedBucketSettings,
  storedSettings,
} from '../../../protocol/wire/index.js';
import {
  enforceUniqueIndex,
  fetchBuckets,
  notUniqueIndexError,
  runBucketCommand,
  type ShownBucket,
} from '../../../router/admin-tasks/index.js';
import type { BackupChain } from '../chain.js';
import { countLeasedKeys, latestKeyLines, leaderlessLines, verifyRequiredFiles } from '../data-files/read-lines.js';
import { type BackupFile, isTemporaryBucket, temporaryBucketName } from '../manifest.js';
import { KeyRestorer, type KeyRestorerDeps, raiseRevisionFloorAbove } from './key-restorer.js';
import { PrefixRestore } from './prefix-restore.js';
import { putRecords, recordsIn } from './put-records.js';

const managerTimeoutMs = 10_000;

export type RestoreOptions = {
  /** The bucket to restore. The default is all user buckets in the backup. */
  readonly bucket: string | undefined;
  /** A new name for the restored bucket. */
  readonly newBucketName: string | undefined;
  /** If set, only keys with this prefix are restored, as new writes to an existing bucket. */
  readonly prefix: Buffer | undefined;
  /** Whether an existing bucket of the same name, or the keys with the prefix, may lose their current values. */
  readonly shouldReplace: boolean;
  /** Whether a restore point may take its leaderless buckets from the backup before it. */
  readonly allowsOlderLeaderless?: boolean;
};

export type RestoredBucket = {
  readonly bucket: string;
  readonly keys: number;
  /** The number of keys with the prefix that were removed because the backup lacks them, if any. */
  readonly removed?: number;
  /** The time that the keys are from, if it is earlier than the restore point. */
  readonly takenAtMs?: number;
  /** The number of leased keys that were not restored, if any. */
  readonly leasedLeftOut?: number;
  /** The cluster that the bucket mirrored when it was backed up. The restored bucket is not a mirror. */
  readonly followed?: string;
  /**
   * Unique indexes that refuse new duplicates, but still contain the duplicates that the original bucket had. Absent if
   * there are none.
   */
  readonly indexesWithDuplicates?: readonly string[];
  /**
   * Unique indexes that refuse new duplicates, but are incomplete: the indexed list of some key has more elements than
   * the index can hold. Absent if there are none.
   */
  readonly indexesWithLongLists?: readonly string[];
};

type RestoreTarget = {
  readonly bucket: ShownBucket;
  /** The bucket's final name. `temporaryName` is its name during the restore. */
  readonly name: string;
  readonly temporaryName: string;
};

/**
 * Whether a bucket holds user data. Temporary buckets do not. Nor does the bucket with the mirrors' positions, because
 * those are valid only for the original buckets.
 */
export const isUserBucket = (name: string): boolean => !isTemporaryBucket(name) && name !== mirrorsBucket;

const isLeaderless = ({ bucket }: RestoreTarget): boolean => bucket.mode === 'leaderless';

const leasedLeftOutField = (leasedLeftOut: number) => leasedLeftOut > 0 && { leasedLeftOut };

const removedField = ({ newerKeyCount }: PrefixRestore) => newerKeyCount > 0 && { removed: newerKeyCount };

const isOlderThanPoint = ({ newestLayer }: BackupChain, { mode }: ShownBucket): boolean =>
  mode === 'leaderless' && newestLayer.manifest.isLedAlone === true;

const takenAtField = (chain: BackupChain, bucket: ShownBucket) =>
  isOlderThanPoint(chain, bucket) && { takenAtMs: chain.backupTakenAtMs };

type IndexProblems = Pick<RestoredBucket, 'indexesWithDuplicates' | 'indexesWithLongLists'>;

export type PlanDeps = Pick<KeyRestorerDeps, 'client' | 'clock' | 'signal'> & {
  /** Called for each file that passes its checksum. */
  readonly onFileChecked?: (file: BackupFile) => void;
};

export type RestoreDeps = KeyRestorerDeps &
  PlanDeps & {
    readonly random: Random;
    /** Called after the checks, before the first change. */
    readonly onBegin?: () => void;
  };

export type PlannedRestore = Partial<Pick<RestoredBucket, 'keys' | 'removed' | 'takenAtMs'>> & {
  /** The name of the restored bucket. */
  readonly bucket: string;
  /** `write` means that keys are written into an existing bucket. */
  readonly action: 'create' | 'replace' | 'write';
};

function selectBuckets({ newestLayer: { manifest } }: BackupChain, { bucket }: RestoreOptions): readonly ShownBucket[] {
  const selectedBuckets = manifest.buckets.filter(({ name }) =>
    bucket === undefined ? isUserBucket(name) : name === bucket,
  );
  if (selectedBuckets.length > 0) return selectedBuckets;
  const names = manifest.buckets.map(({ name }) => name).filter(isUserBucket);
  const problem = names.length === 0 ? 'no buckets' : `no bucket ${bucket}; its buckets are: ${names.join(', ')}`;
  throw new RingraftError('NOT_FOUND', `backup ${manifest.id} has ${problem}`);
}

function refuseOlderLeaderless(chain: BackupChain, buckets: readonly ShownBucket[]): void {
  const names = buckets.filter((bucket) => isOlderThanPoint(chain, bucket)).map(({ name }) => name);
  if (names.length === 0) return;
  const problem = `a restore point does not hold leaderless buckets, so ${names.join(', ')} would lack the writes since ${new Date(chain.backupTakenAtMs).toISOString()}`;
  const advice = `Use --older-leaderless to accept that, or --id ${chain.backupId} to restore everything as of that time`;
  throw new RingraftError('CONFLICT', `nothing was restored: ${problem}. ${advice}`);
}

const linesOf = (chain: BackupChain, { id, mode }: ShownBucket, onFile: (file: BackupFile) => void = () => {}) =>
  (mode === 'leaderless' ? leaderlessLines : latestKeyLines)(chain, id, onFile);

type CheckedRestore = { readonly planned: readonly PlannedRestore[]; readonly prefixRestore?: PrefixRestore };

async function checkRestore(deps: PlanDeps, chain: BackupChain, options: RestoreOptions): Promise<CheckedRestore> {
  const { client, signal, onFileChecked } = deps;
  const { newBucketName, prefix, shouldReplace } = options;
  const selectedBuckets = selectBuckets(chain, options);
  if (options.allowsOlderLeaderless !== true) refuseOlderLeaderless(chain, selectedBuckets);
  const verifyFiles = () =>
    verifyRequiredFiles(chain, new Set(selectedBuckets.map(({ id }) => id)), (file) => {
      if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      onFileChecked?.(file);
    });
  if (prefix !== undefined) {
    const source = selectedBuckets[0] as ShownBucket;
    const bucket = await client.bucketNamed(newBucketName ?? source.name);
    await verifyFiles();
    const prefixRestore = await PrefixRestore.plan(deps, { bucket, prefix, shouldReplace }, () =>
      linesOf(chain, source),
    );
    const counts = { keys: prefixRestore.keyCount, ...removedField(prefixRestore) };
    return {
      planned: [{ bucket: bucket.name, action: 'write', ...counts, ...takenAtField(chain, source) }],
      prefixRestore,
    };
  }
  if (newBucketName !== undefined) checkNewBucketName(newBucketName);
  const targets = selectedBuckets.map((bucket) => ({ bucket, name: newBucketName ?? bucket.name }));
  const existingBuckets = await checkTargetsReplaceable(client, targets, shouldReplace);
  await verifyFiles();
  return {
    planned: targets.map(({ name, bucket }) => ({
      bucket: name,
      action: findLiveBucket(existingBuckets, name) === undefined ? 'create' : 'replace',
      ...takenAtField(chain, bucket),
    })),
  };
}

/** Makes the checks that precede a restore, and changes nothing. */
export const planRestore = async (
  deps: PlanDeps,
  chain: BackupChain,
  options: RestoreOptions,
): Promise<readonly PlannedRestore[]> => (await checkRestore(deps, chain, options)).planned;

export async function restoreBackup(
  deps: RestoreDeps,
  chain: BackupChain,
  options: RestoreOptions,
): Promise<readonly RestoredBucket[]> {
  const { newBucketName } = options;
  const { prefixRestore } = await checkRestore(deps, chain, options);
  deps.onBegin?.();
  const selectedBuckets = selectBuckets(chain, options);
  if (prefixRestore !== undefined)
    return [await restoreKeysWithPrefix(deps, chain, selectedBuckets[0] as ShownBucket, prefixRestore)];
  const runId = randomId(deps.random).toString('hex');
  const targets = selectedBuckets.map(
    (target): RestoreTarget => ({
      bucket: target,
      name: newBucketName ?? target.name,
      temporaryName: temporaryBucketName(target.id, runId),
    }),
  );
  const existingBuckets = await checkTargetsReplaceable(deps.client, targets, options.shouldReplace);
  try {
    for (const target of targets) await createTemporaryBucket(deps.client, target, existingBuckets);
    const { restoredKeyCounts, leasedKeysSkipped } = await fillBuckets(deps, chain, targets).catch(
      async (error: unknown) => {
        if (isRingraftError(error, 'NOT_FOUND')) await checkTemporaryBucketsExist(deps.client, targets);
        throw error;
      },
    );
    const indexProblems = new Map<number, IndexProblems>();
    for (const target of targets) indexProblems.set(target.bucket.id, await addIndexes(deps, target));
    if (deps.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    // The check is repeated: a client may have written to an empty bucket meanwhile.
    const currentBuckets = await checkTargetsReplaceable(deps.client, targets, options.shouldReplace);
    await checkTemporaryBucketsExist(deps.client, targets);
    for (const { bucket, name, temporaryName } of targets) {
      const replacedBucket = findLiveBucket(currentBuckets, name);
      if (bucket.ordered === true && replacedBucket?.ordered === true)
        await raiseRevisionFloorAbove(deps.client, replacedBucket, temporaryName);
    }
    await renameTemporaryBuckets(deps.client, targets);
    return targets.map(({ name, bucket }) => ({
      bucket: name,
      keys: restoredKeyCounts.get(bucket.id) ?? 0,
      ...takenAtField(chain, bucket),
      ...leasedLeftOutField(leasedKeysSkipped.get(bucket.id) ?? 0),
      ...(bucket.mirror && { followed: bucket.mirror.from }),
      ...indexProblems.get(bucket.id),
    }));
  } catch (error) {
    for (const { temporaryName } of targets) await removeBucketIfExists(deps.client, temporaryName).catch(() => {});
    throw error;
  }
}

async function checkTemporaryBucketsExist(client: DirectClient, targets: readonly RestoreTarget[]): Promise<void> {
  const { buckets } = await fetchBuckets(client, managerTimeoutMs);
  const missingTarget = targets.find(({ temporaryName }) => findLiveBucket(buckets, temporaryName) === undefined);
  if (missingTarget === undefined) return;
  throw new RingraftError(
    'CONFLICT',
    `nothing was restored: another restore or an administrator removed the temporary bucket ${missingTarget.temporaryName}. Make sure that no other restore is running, and try again`,
  );
}

/** Renames the buckets one at a time. An error lists those that were already restored. */
async function renameTemporaryBuckets(client: DirectClient, targets: readonly RestoreTarget[]): Promise<void> {
  const restoredNames: string[] = [];
  for (const { name, temporaryName } of targets) {
    try {
      await runBucketCommand(
        client,
        { op: 'renameBucket', name: temporaryName, to: name, replace: true },
        managerTimeoutMs,
      );
    } catch (cause) {
      if (!isRingraftError(cause)) throw cause;
      // The rename may have succeeded: if its response is lost, the retry no longer finds the temporary bucket.
      const message = `${messageOf(cause)}; buckets restored so far: ${[...restoredNames, `perhaps ${name}`].join(', ')}. Check that bucket, and restore the remaining ones by name`;
      throw new RingraftError(cause.code, message, { happened: 'unknown', cause });
    }
    restoredNames.push(name);
  }
}

async function restoreKeysWithPrefix(
  { onFile }: KeyRestorerDeps,
  chain: BackupChain,
  source: ShownBucket,
  restore: PrefixRestore,
): Promise<RestoredBucket> {
  const { bucket, prefix } = restore.selection;
  const skippedLeasedCount = await countLeasedKeys(chain, source.id, prefix);
  await restore.run(() => linesOf(chain, source, onFile));
  return {
    bucket: bucket.name,
    keys: restore.keyCount,
    ...removedField(restore),
    ...takenAtField(chain, source),
    ...leasedLeftOutField(skippedLeasedCount),
  };
}

/**
 * Throws CONFLICT if a target bucket has keys and `shouldReplace` is false, or only one of the two buckets is ordered. Locks
 * would then move to other shards, which do not know who still holds them. Returns the cluster's buckets.
 */
async function checkTargetsReplaceable(
  client: DirectClient,
  targets: readonly Pick<RestoreTarget, 'name' | 'bucket'>[],
  shouldReplace: boolean,
): Promise<readonly MapBucket[]> {
  const { buckets } = await fetchBuckets(client, managerTimeoutMs);
  for (const { name, bucket } of targets) {
    const existingBucket = findLiveBucket(buckets, name);
    const isSameKind = existingBucket?.ordered === bucket.ordered;
    if (existingBucket === undefined || (shouldReplace && isSameKind)) continue;
    for await (const _ of client.scan(name, { keysOnly: true, limit: 1 })) {
      const advice = isSameKind
        ? 'Use --replace, which deletes its keys'
        : 'It cannot be replaced, because only one of the two buckets is ordered. Remove it first, which deletes its keys';
      const message = `bucket ${name} already exists and has keys. ${advice}, or restore under another name with --as`;
      throw new RingraftError('CONFLICT', message);
    }
  }
  return buckets;
}

async function removeBucketIfExists(client: DirectClient, name: string): Promise<void> {
  try {
    await runBucketCommand(client, { op: 'removeBucket', name }, managerTimeoutMs);
  } catch (error) {
    if (!isRingraftError(error, 'NOT_FOUND')) throw error;
  }
}

async function createTemporaryBucket(
  client: DirectClient,
  { bucket, name: finalName, temporaryName }: RestoreTarget,
  existingBuckets: readonly MapBucket[],
): Promise<void> {
  // These temporary buckets were left by an interrupted restore.
  const leftoverBuckets = existingBuckets.filter(
    ({ name }) => isTemporaryBucket(name) && name.startsWith(temporaryBucketName(bucket.id, '')),
  );
  for (const { name } of leftoverBuckets) await removeBucketIfExists(client, name);
  const { map } = await client.map();
  const ringTag = bucket.ordered === true ? findLiveBucket(existingBuckets, finalName)?.ringTag : undefined;
  await runBucketCommand(
    client,
    { op: 'createBucket', name: temporaryName, ...settingsOf(bucket, map.replication), ...(ringTag && { ringTag }) },
    managerTimeoutMs,
  );
}

/**
 * The settings for creating the bucket. A leaderless bucket omits those that need a leader, and its quorums are capped,
 * because this cluster may have fewer replicas. It gets its TTL after its keys, some of which may have none.
 */
function settingsOf(bucket: ShownBucket, replication: number): RequestedBucketSettings {
  const { defaultLevel, history = 1, announce = false, ...commonSettings } = storedSettings(bucket);
  if (commonSettings.mode !== 'leaderless') return { ...commonSettings, defaultLevel, history, announce };
  const { merge, strict } = bucket;
  const writeQuorum = Math.min(bucket.writeQuorum ?? replication, replication);
  const readQuorum = Math.min(bucket.readQuorum ?? replication, replication);
  return {
    ...commonSettings,
    ttlMs: 0,
    writeQuorum,
    readQuorum,
    ...(merge === undefined ? {} : { merge }),
    ...(strict === undefined ? {} : { strict }),
  };
}

/** Writes the keys, and returns how many were restored and left out in each bucket. */
async function fillBuckets(
  deps: KeyRestorerDeps,
  chain: BackupChain,
  targets: readonly RestoreTarget[],
): Promise<Pick<KeyRestorer, 'restoredKeyCounts' | 'leasedKeysSkipped'>> {
  const raftTargets = targets.filter((target) => !isLeaderless(target));
  const targetNames = new Map(raftTargets.map(({ bucket, temporaryName }) => [bucket.id, temporaryName]));
  const restorer = new KeyRestorer(deps, chain, targetNames);
  await restorer.raiseRevisionFloors();
  await restorer.restore();
  const restoredKeyCounts = new Map(restorer.restoredKeyCounts);
  for (const { bucket, temporaryName } of targets.filter(isLeaderless)) {
    const records = recordsIn(linesOf(chain, bucket, deps.onFile));
    restoredKeyCounts.set(bucket.id, await putRecords(deps, await deps.client.bucketNamed(temporaryName), records));
    const { ttlMs } = bucket;
    if (ttlMs > 0)
      await runBucketCommand(deps.client, { op: 'configureBucket', name: temporaryName, ttlMs }, managerTimeoutMs);
  }
  // Leases come last, because their TTLs start to run when they are restored.
  await restorer.restoreLeases();
  for (const [id, count] of restorer.restoredKeyCounts) restoredKeyCounts.set(id, count);
  return { restoredKeyCounts, leasedKeysSkipped: restorer.leasedKeysSkipped };
}

/**
 * Recreates the indexes. The restored data may violate a unique index: a mirror may have duplicates, as may a former
 * mirror that was promoted by force, and a stored value may have an indexed list with too many elements.
 */
async function addIndexes(
  { client, clock, signal }: KeyRestorerDeps,
  { bucket, temporaryName: name }: RestoreTarget,
): Promise<IndexProblems> {
  const indexesHavingDuplicates: string[] = [];
  const overfilledIndexes: string[] = [];
  for (const { name: index, on, unique } of bucket.indexes ?? []) {
    const indexSpec = { name, index, on };
    if (unique === undefined) {
      await runBucketCommand(client, { op: 'createIndex', ...indexSpec }, managerTimeoutMs);
      continue;
    }
    const options = { clock, signal, timeoutMs: managerTimeoutMs };
    const duplicates = (await enforceUniqueIndex(client, indexSpec, options))?.duplicates;
    if (duplicates === undefined) continue;
    if (duplicates.count > 0 && unique && bucket.mirror === undefined) throw notUniqueIndexError(indexSpec, duplicates);
    (duplicates.count > 0 ? indexesHavingDuplicates : overfilledIndexes).push(index);
  }
  return {
    ...(indexesHavingDuplicates.length > 0 && { indexesWithDuplicates: indexesHavingDuplicates }),
    ...(overfilledIndexes.length > 0 && { indexesWithLongLists: overfilledIndexes }),
  };
}
