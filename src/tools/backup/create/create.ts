/**
 * Takes a full or incremental backup of a whole cluster.
 *
 * Invariants:
 * 1. All Raft buckets are captured at one consistent cut, including the effects of cross-shard transactions.
 * 2. The manifest is written last. Files without a manifest do not count as a backup.
 * 3. A shard is copied incrementally only if it reports that it remembers the base's cut and every change since
 *    (`Checkpoint`). The other shards, and buckets that the base lacks, are copied in full, and the manifest records
 *    that.
 * 4. The manifest is written only if every file of the backup and of its bases exists with the right size.
 */
import { isRingraftError, pause, RingraftError, TokenBucket } from '../../../base/index.js';
import type { ClusterClient } from '../../../protocol/calls/index.js';
import { Catalog } from '../catalog.js';
import { isAnotherCluster } from '../cluster-identity.js';
import { backupIdsIn, encodeJson, type Manifest, manifestPathOf, unfinishedIdsIn } from '../manifest.js';
import { chooseBase, noBase } from './choose-base.js';
import { type ContentsDeps, copyContents } from './copy-contents.js';
import type { BackupCut } from './cut.js';
import { fetchSourceCluster, type ManifestCutDeps, releaseCut, takeCutWithManifest } from './cut-manifest.js';
import { type PlaintextDeps, refuseAccidentalPlaintext } from './plaintext-guard.js';
import { ignoreDenied, ProgressFile, removeBackup } from './progress-file.js';
import { DamagedCheckpointError, LostCheckpointError } from './stream-copier.js';

/** The maximum number of attempts, when checkpoints or files are lost or damaged. */
const maxAttempts = 3;
/** The time allowed for a concurrent backup to go from choosing its id to writing its progress file. */
const idClaimWaitMs = 200;

export type BackupProgress = {
  readonly shards: number;
  readonly shardsDone: number;
  readonly records: number;
  readonly isResumed: boolean;
};

export type CreateDeps = ManifestCutDeps &
  PlaintextDeps & {
    readonly onProgress: (progress: BackupProgress) => void;
    /** If true, a full backup is taken even if there is a base. */
    readonly isFull?: boolean;
    /** If false, an interrupted backup is removed instead of resumed. */
    readonly mayResume?: boolean;
    /** The rate limit, in uncompressed bytes. */
    readonly maxBytesPerSecond?: number | undefined;
    /** Called with each chunk of lines that is copied. */
    readonly onLines?: (lines: Buffer) => void;
    /** Called with the backup's cut before copying starts. */
    readonly onCut?: (cut: BackupCut) => void;
  };

export async function createBackup(deps: CreateDeps): Promise<Manifest> {
  await refuseAccidentalPlaintext(deps);
  let isResumed = true;
  let progressFile = await findResumableBackup(deps);
  for (let attempts = 1; ; attempts++) {
    if (progressFile === undefined) {
      isResumed = false;
      progressFile = await beginBackup(deps);
    }
    progressFile.startHeartbeats(deps.clock);
    deps.onCut?.(progressFile.cut);
    try {
      return await copyAndCommitBackup(deps, progressFile, isResumed);
    } catch (error) {
      await progressFile.markAbandoned();
      if (attempts >= maxAttempts || !(await isWorthRestarting(deps, error))) throw error;
      releaseCut(deps.client, progressFile.cut);
      await removeBackup(deps.store, progressFile.id).catch(ignoreDenied);
      progressFile = undefined;
    }
  }
}

async function isWorthRestarting({ client }: CreateDeps, error: unknown): Promise<boolean> {
  if (error instanceof LostCheckpointError || error instanceof LostFileError) return true;
  if (!(error instanceof DamagedCheckpointError)) return false;
  return client.map().then(
    ({ map }) => map.replication > 1,
    () => false,
  );
}

/**
 * Finds an interrupted backup that can be resumed because the nodes still have its checkpoints. On the way, it removes
 * this cluster's interrupted backups that cannot or may not be resumed, or that are incremental although a full backup
 * is wanted.
 */
async function findResumableBackup({
  store,
  client,
  cluster,
  clock,
  isFull = false,
  mayResume = true,
}: CreateDeps): Promise<ProgressFile | undefined> {
  for (const id of unfinishedIdsIn(await store.list(''))) {
    // A backup left by another user may not be readable.
    const progressFile = await ProgressFile.find(store, id).catch((error: unknown) => void ignoreDenied(error));
    // A backup of another cluster is left alone: it may be in progress.
    if (progressFile?.manifest.cluster !== cluster) continue;
    if (isAnotherCluster(progressFile.manifest, await fetchSourceCluster({ client, cluster }))) continue;
    if (!(await progressFile.isAbandoned(clock))) continue;
    const isUsable = mayResume && (!isFull || progressFile.manifest.bases === undefined);
    if (isUsable && (await hasCheckpoints(client, progressFile.cut)))
      return (await ProgressFile.find(store, id)) ?? progressFile;
    await removeBackup(store, id).catch(ignoreDenied);
  }
  return undefined;
}

async function hasCheckpoints(client: ClusterClient, { name: cut, copies }: BackupCut): Promise<boolean> {
  const nodes = [...new Set(copies.map(({ nodeId }) => nodeId))];
  const checkpointsByNode = await Promise.all(
    nodes.map(async (node) => {
      try {
        const response = await client.admin.askForBackup(node, { op: 'copies', cut });
        return 'copies' in response ? response.copies.map(({ shardId }) => `${node} ${shardId}`) : [];
      } catch (error) {
        if (isRingraftError(error)) return [];
        throw error;
      }
    }),
  );
  const availableCheckpoints = new Set(checkpointsByNode.flat());
  return copies.every(({ nodeId, shardId }) => availableCheckpoints.has(`${nodeId} ${shardId}`));
}

/** Returns an id such as `2026-12-23T04-05-06Z`, with a numeric suffix if that id is taken. */
export async function newBackupId(
  { store, clock }: Pick<CreateDeps, 'store' | 'clock'>,
  takenAtMs: number,
): Promise<string> {
  const time = `${new Date(takenAtMs).toISOString().slice(0, 19).replaceAll(':', '-')}Z`;
  const usedIds = new Set(backupIdsIn(await store.list('')));
  for (let number = 1; ; number++) {
    const id = number === 1 ? time : `${time}-${number}`;
    if (!usedIds.has(id)) return id;
    if (number > 1000) return `${time}-${clock.wallMs()}`;
  }
}

/** A file of the backup or of one of its bases was removed or damaged while the backup was being taken. */
class LostFileError extends RingraftError {
  constructor(id: string, reason: string) {
    super(
      'CONFLICT',
      `backup ${id} was abandoned, because it would not be restorable: ${reason}. It must be taken again`,
    );
  }
}

async function beginBackup(deps: CreateDeps): Promise<ProgressFile> {
  const { store, isFull = false, obsoleteCuts = [] } = deps;
  const chosenBase = isFull ? noBase : await chooseBase(store, await fetchSourceCluster(deps));
  const { manifest, cut } = await takeCutWithManifest(deps, {
    ...chosenBase,
    obsoleteCuts: [...chosenBase.obsoleteCuts, ...obsoleteCuts],
  });
  return claimBackupId(deps, manifest, cut);
}

/**
 * Claims an id. A backup started in the same second may have chosen the same one; the last writer keeps it, and the
 * other chooses again.
 */
async function claimBackupId(
  deps: CreateDeps,
  manifest: Omit<Manifest, 'files' | 'id'>,
  cut: BackupCut,
): Promise<ProgressFile> {
  const { store, clock } = deps;
  for (;;) {
    const id = await newBackupId(deps, cut.takenAtMs);
    const progressFile = await ProgressFile.begin(store, { ...manifest, id }, cut);
    await pause(clock, idClaimWaitMs);
    if ((await ProgressFile.find(store, id))?.cut.name === cut.name) return progressFile;
  }
}

async function copyAndCommitBackup(
  deps: CreateDeps,
  progressFile: ProgressFile,
  isResumed: boolean,
): Promise<Manifest> {
  const { client, clock, signal, store, onProgress, maxBytesPerSecond } = deps;
  const rateLimiter = maxBytesPerSecond === undefined ? undefined : new TokenBucket(clock, maxBytesPerSecond);
  if (rateLimiter !== undefined) signal.addEventListener('abort', () => rateLimiter.close(), { once: true });
  const progress = { shards: progressFile.cut.copies.length, shardsDone: 0, records: 0, isResumed };
  const copyDeps: ContentsDeps = {
    client,
    clock,
    signal,
    store,
    rateLimiter,
    onRecords(records, lines) {
      deps.onLines?.(lines);
      progress.records += records;
      onProgress({ ...progress });
    },
    onShardCopied() {
      progress.shardsDone++;
      onProgress({ ...progress });
    },
  };
  const silentNodes = await copyContents(copyDeps, progressFile);
  releaseCut(client, progressFile.cut);
  const manifest = { ...progressFile.manifest, ...(silentNodes.length === 0 ? {} : { silentNodes }) };
  // A resumed backup is checked more thoroughly, because the files of the interrupted run may have changed since.
  const depth = isResumed ? 'contents-if-small' : 'sizes';
  const problem = await (await Catalog.open(store)).validateChain(manifest, depth);
  if (problem !== undefined) throw new LostFileError(manifest.id, problem);
  await store.put(manifestPathOf(manifest.id), encodeJson(manifest));
  await progressFile.remove();
  return manifest;
}
