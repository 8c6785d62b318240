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
import { isRingraftError, messageOf, type Random, RingraftError, randomId } from '../../base/index.js';
import { createUniqueIndex, fetchBuckets, runBucketCommand, type ShownBucket } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import {
  checkNewBucketName,
  liveBucket,
  type MapBucket,
  mirrorsBucket,
  type RequestedBucketSettings,
  storedSettings,
} from '../../protocol/wire/index.js';
import type { Chain } from './chain.js';
import { type BackupFile, interimName, isInterim } from './manifest.js';
import { checkFiles, countLeased, keyLines, mergingLines } from './reading.js';
import { putRecords } from './restored-records.js';
import { continueAbove, RestoringKeys, type RestoringParts } from './restoring-keys.js';

const managerMs = 10_000;

export type RestoreOptions = {
  /** The bucket to restore. The default is all user buckets in the backup. */
  readonly bucket: string | undefined;
  /** A new name for the restored bucket. */
  readonly as: string | undefined;
  /** If set, only keys with this prefix are restored, as new writes to an existing bucket. */
  readonly prefix: Buffer | undefined;
  /** Whether an existing bucket of the same name is replaced even if it has keys. */
  readonly replaces: boolean;
};

export type Restored = {
  readonly bucket: string;
  readonly keys: number;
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

type Wanted = {
  readonly bucket: ShownBucket;
  /** The bucket's final name. `interim` is its name during the restore. */
  readonly name: string;
  readonly interim: string;
};

/**
 * Whether a bucket holds user data. Temporary buckets do not. Nor does the bucket with the mirrors' positions, because
 * those are valid only for the original buckets.
 */
export const isOfUsers = (name: string): boolean => !isInterim(name) && name !== mirrorsBucket;

const isLeaderless = ({ bucket }: Wanted): boolean => bucket.mode === 'leaderless';

const leftOutOf = (leasedLeftOut: number) => leasedLeftOut > 0 && { leasedLeftOut };

type IndexFlaws = Pick<Restored, 'indexesWithDuplicates' | 'indexesWithLongLists'>;

export type PlanParts = Pick<RestoringParts, 'client' | 'signal'> & {
  /** Called for each file that passes its checksum. */
  readonly onChecked?: (file: BackupFile) => void;
};

export type RestoreParts = RestoringParts &
  PlanParts & {
    readonly random: Random;
    /** Called after the checks, before the first change. */
    readonly onBegin?: () => void;
  };

export type PlannedBucket = {
  /** The name of the restored bucket. */
  readonly bucket: string;
  /** `write` means that keys are written into an existing bucket. */
  readonly action: 'create' | 'replace' | 'write';
};

function chosenIn({ newest: { manifest } }: Chain, { bucket }: RestoreOptions): readonly ShownBucket[] {
  const chosen = manifest.buckets.filter(({ name }) => (bucket === undefined ? isOfUsers(name) : name === bucket));
  if (chosen.length === 0)
    throw new RingraftError(
      'NOT_FOUND',
      `backup ${manifest.id} has no bucket ${bucket}. \`kvctl backup ls -o json\` lists the buckets of each backup`,
    );
  return chosen;
}

/** Makes the checks that precede a restore, and changes nothing. */
export async function planRestore(
  { client, signal, onChecked }: PlanParts,
  chain: Chain,
  options: RestoreOptions,
): Promise<readonly PlannedBucket[]> {
  const chosen = chosenIn(chain, options);
  const targets = chosen.map((bucket) => ({ bucket, name: options.as ?? bucket.name }));
  const isPartial = options.prefix !== undefined;
  if (isPartial) for (const { name } of targets) await client.bucketNamed(name);
  else if (options.as !== undefined) checkNewBucketName(options.as);
  const known = isPartial ? [] : await checkNames(client, targets, options.replaces);
  await checkFiles(chain, new Set(chosen.map(({ id }) => id)), (file) => {
    if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    onChecked?.(file);
  });
  return targets.map(({ name }) => {
    if (isPartial) return { bucket: name, action: 'write' };
    return { bucket: name, action: liveBucket(known, name) === undefined ? 'create' : 'replace' };
  });
}

export async function restoreBackup(
  parts: RestoreParts,
  chain: Chain,
  options: RestoreOptions,
): Promise<readonly Restored[]> {
  const { as, prefix } = options;
  await planRestore(parts, chain, options);
  parts.onBegin?.();
  const chosen = chosenIn(chain, options);
  const run = randomId(parts.random).toString('hex');
  const wanted = chosen.map(
    (one): Wanted => ({ bucket: one, name: as ?? one.name, interim: interimName(one.id, run) }),
  );
  if (prefix !== undefined) return [await restoreKeys(parts, chain, wanted[0] as Wanted, prefix)];
  const known = await checkNames(parts.client, wanted, options.replaces);
  try {
    for (const one of wanted) await createInterim(parts.client, one, known);
    const { counts, leftOut } = await fill(parts, chain, wanted).catch(async (error: unknown) => {
      if (isRingraftError(error, 'NOT_FOUND')) await checkInterims(parts.client, wanted);
      throw error;
    });
    const flaws = new Map<number, IndexFlaws>();
    for (const one of wanted) flaws.set(one.bucket.id, await addIndexes(parts, one));
    if (parts.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    // The check is repeated: a client may have written to an empty bucket meanwhile.
    const current = await checkNames(parts.client, wanted, options.replaces);
    await checkInterims(parts.client, wanted);
    for (const { bucket, name, interim } of wanted) {
      const replaced = liveBucket(current, name);
      if (bucket.ordered === true && replaced?.ordered === true) await continueAbove(parts.client, replaced, interim);
    }
    await renameInterims(parts.client, wanted);
    return wanted.map(({ name, bucket: { id, mirror } }) => ({
      bucket: name,
      keys: counts.get(id) ?? 0,
      ...leftOutOf(leftOut.get(id) ?? 0),
      ...(mirror && { followed: mirror.from }),
      ...flaws.get(id),
    }));
  } catch (error) {
    for (const { interim } of wanted) await removeIfThere(parts.client, interim).catch(() => {});
    throw error;
  }
}

async function checkInterims(client: RingraftClient, wanted: readonly Wanted[]): Promise<void> {
  const { buckets } = await fetchBuckets(client, managerMs);
  const gone = wanted.find(({ interim }) => liveBucket(buckets, interim) === undefined);
  if (gone === undefined) return;
  throw new RingraftError(
    'CONFLICT',
    `nothing was restored: another restore or an administrator removed the temporary bucket ${gone.interim}. Make sure that no other restore is running, and try again`,
  );
}

/** Renames the buckets one at a time. An error lists those that were already restored. */
async function renameInterims(client: RingraftClient, wanted: readonly Wanted[]): Promise<void> {
  const named: string[] = [];
  for (const { name, interim } of wanted) {
    try {
      await runBucketCommand(client, { op: 'renameBucket', name: interim, to: name, replace: true }, managerMs);
    } catch (cause) {
      if (!isRingraftError(cause)) throw cause;
      // The rename may have succeeded: if its response is lost, the retry no longer finds the temporary bucket.
      const message = `${messageOf(cause)}; buckets restored so far: ${[...named, `perhaps ${name}`].join(', ')}. Check that bucket, and restore the remaining ones by name`;
      throw new RingraftError(cause.code, message, { happened: 'unknown', cause });
    }
    named.push(name);
  }
}

async function restoreKeys(parts: RestoringParts, chain: Chain, wanted: Wanted, prefix: Buffer): Promise<Restored> {
  const { bucket, name } = wanted;
  const { merging } = await parts.client.bucketNamed(name);
  const lines = isLeaderless(wanted)
    ? mergingLines(chain, bucket.id, parts.onFile)
    : keyLines(chain, bucket.id, parts.onFile);
  const leftOut = await countLeased(chain, bucket.id, prefix);
  const keys = await putRecords(parts, name, { lines, prefix, merge: merging?.kind });
  return { bucket: name, keys, ...leftOutOf(leftOut) };
}

/**
 * Throws CONFLICT if a target bucket has keys and `replaces` is false, or only one of the two buckets is ordered. Locks
 * would then move to other shards, which do not know who still holds them. Returns the cluster's buckets.
 */
async function checkNames(
  client: RingraftClient,
  wanted: readonly Pick<Wanted, 'name' | 'bucket'>[],
  replaces: boolean,
): Promise<readonly MapBucket[]> {
  const { buckets } = await fetchBuckets(client, managerMs);
  for (const { name, bucket } of wanted) {
    const known = liveBucket(buckets, name);
    const isAlike = known?.ordered === bucket.ordered;
    if (known === undefined || (replaces && isAlike)) continue;
    for await (const _ of client.scan(name, { keysOnly: true, limit: 1 })) {
      const how = isAlike
        ? 'Use --replace, which deletes its keys'
        : 'It cannot be replaced, because only one of the two buckets is ordered. Remove it first, which deletes its keys';
      const message = `bucket ${name} already exists and has keys. ${how}, or restore under another name with --as`;
      throw new RingraftError('CONFLICT', message);
    }
  }
  return buckets;
}

async function removeIfThere(client: RingraftClient, name: string): Promise<void> {
  try {
    await runBucketCommand(client, { op: 'removeBucket', name }, managerMs);
  } catch (error) {
    if (!isRingraftError(error, 'NOT_FOUND')) throw error;
  }
}

async function createInterim(
  client: RingraftClient,
  { bucket, name: finalName, interim }: Wanted,
  known: readonly MapBucket[],
): Promise<void> {
  // These temporary buckets were left by an interrupted restore.
  const left = known.filter(({ name }) => isInterim(name) && name.startsWith(interimName(bucket.id, '')));
  for (const { name } of left) await removeIfThere(client, name);
  const { map } = await client.map();
  const ringTag = bucket.ordered === true ? liveBucket(known, finalName)?.ringTag : undefined;
  await runBucketCommand(
    client,
    { op: 'createBucket', name: interim, ...settingsOf(bucket, map.replication), ...(ringTag && { ringTag }) },
    managerMs,
  );
}

/**
 * The settings for creating the bucket. A leaderless bucket omits those that need a leader, and its quorums are capped,
 * because this cluster may have fewer replicas.
 */
function settingsOf(bucket: ShownBucket, replication: number): RequestedBucketSettings {
  const { defaultLevel, history = 1, announce = false, ...common } = storedSettings(bucket);
  if (common.mode !== 'leaderless') return { ...common, defaultLevel, history, announce };
  const { merge, strict } = bucket;
  const writeQuorum = Math.min(bucket.writeQuorum ?? replication, replication);
  const readQuorum = Math.min(bucket.readQuorum ?? replication, replication);
  return {
    ...common,
    writeQuorum,
    readQuorum,
    ...(merge === undefined ? {} : { merge }),
    ...(strict === undefined ? {} : { strict }),
  };
}

/** Writes the keys, and returns how many were restored and left out in each bucket. */
async function fill(
  parts: RestoringParts,
  chain: Chain,
  wanted: readonly Wanted[],
): Promise<Pick<RestoringKeys, 'counts' | 'leftOut'>> {
  const led = wanted.filter((one) => !isLeaderless(one));
  const targets = new Map(led.map(({ bucket, interim }) => [bucket.id, interim]));
  const restoring = new RestoringKeys(parts, chain, targets);
  await restoring.raiseFloors();
  await restoring.restore();
  const counts = new Map(restoring.counts);
  for (const { bucket, interim } of wanted.filter(isLeaderless)) {
    const lines = mergingLines(chain, bucket.id, parts.onFile);
    counts.set(bucket.id, await putRecords(parts, interim, { lines, prefix: Buffer.alloc(0), merge: bucket.merge }));
  }
  // Leases come last, because their TTLs start to run when they are restored.
  await restoring.restoreLeases();
  for (const [id, count] of restoring.counts) counts.set(id, count);
  return { counts, leftOut: restoring.leftOut };
}

/**
 * Recreates the indexes. The restored data may violate a unique index: a mirror may have duplicates, as may a former
 * mirror that was promoted by force, and any bucket of release 0.2 may have an indexed list with too many elements.
 */
async function addIndexes(
  { client, clock, signal }: RestoringParts,
  { bucket, interim: name }: Wanted,
): Promise<IndexFlaws> {
  const duplicated: string[] = [];
  const overfilled: string[] = [];
  for (const { name: index, on, unique } of bucket.indexes ?? []) {
    const order = { name, index, on };
    try {
      if (unique === undefined) await runBucketCommand(client, { op: 'createIndex', ...order }, managerMs);
      else await createUniqueIndex(client, order, { clock, signal, timeoutMs: managerMs });
    } catch (error) {
      if (!isRingraftError(error, 'NOT_UNIQUE')) throw error;
      const hasDuplicates = (error.fields.keys as readonly unknown[]).length > 0;
      if (hasDuplicates && unique === true && bucket.mirror === undefined) throw error;
      await runBucketCommand(client, { op: 'createIndex', ...order, unique: true }, managerMs);
      await runBucketCommand(client, { op: 'setUnique', name, index, unique: 'checking' }, managerMs);
      (hasDuplicates ? duplicated : overfilled).push(index);
    }
  }
  return {
    ...(duplicated.length > 0 && { indexesWithDuplicates: duplicated }),
    ...(overfilled.length > 0 && { indexesWithLongLists: overfilled }),
  };
}
