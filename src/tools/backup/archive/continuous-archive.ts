/**
 * Continuous archiving for point-in-time recovery: writes a sequence of points on top of a backup, and renews that
 * backup periodically.
 *
 * Invariants:
 * 1. A point holds the changes of all shards, at one consistent cut, since the previous point or its backup. If a point
 *    fails, the next one includes its changes, so only the ability to restore to the time in between is lost.
 * 2. While a new backup is being made, new points still build on the old one. No second backup begins meanwhile,
 *    because it would restart the list of those points.
 * 3. Once a file that the last point depends on is found missing or truncated, no point is taken until there is a new
 *    backup.
 * 4. If another cluster takes over the name, the archive reports that and begins a new chain. The old one is untouched.
 */
import { append, isRingraftError, pauseUnlessAborted, RingraftError } from '../../../base/index.js';
import { MemoryStorage, type Storage } from '../../backup-targets/index.js';
import { Catalog } from '../catalog.js';
import { openPoint } from '../chain.js';
import { ClusterReplacedError, isAnotherCluster } from '../cluster-identity.js';
import { canBuildOn, findIntactBase } from '../create/choose-base.js';
import { copyContents } from '../create/copy-contents.js';
import { type CreateDeps, createBackup } from '../create/create.js';
import type { BackupCut } from '../create/cut.js';
import { type BaseManifest, fetchSourceCluster, releaseCut, takeCutWithManifest } from '../create/cut-manifest.js';
import { refuseAccidentalPlaintext } from '../create/plaintext-guard.js';
import { ignoreDenied, ProgressFile } from '../create/progress-file.js';
import type { Manifest } from '../manifest.js';
import { ArchiveVerifier } from './archive-verifier.js';
import { foldPoints } from './fold-points.js';
import { copyPointsToBackup, type TakenPoint } from './move-points.js';
import {
  encodePoint,
  formatTimeForFileName,
  pointFileName,
  pointsIn,
  type RestorePoint,
  readPoint,
} from './restore-points.js';

/** The default interval between backups. It bounds the number of points that a restore has to read. */
const defaultBackupIntervalMs = 3_600_000;
/** The maximum size of a point, which is one file and is assembled in memory. Larger changes trigger a new backup. */
const maxPointBytes = 48 * 1024 * 1024;
/** The longest time between the moment of a folded backup and the copy of its leaderless buckets. */
const maxFoldDelayMs = 15_000;
const retryMs = 2000;
/** The timeout for an unresponsive node. It is short, because the next point includes the changes of a failed one. */
const retryTimeoutMs = 3000;
/**
 * After a failure, the archive looks up its last restore point in the storage again if the point is older than this,
 * because `prune` spares only the points of the last hour.
 */
const stalePointAgeMs = 1_800_000;
/** The error codes that stop the archive, because a retry cannot help. */
const permanentErrorCodes = ['CONFIG', 'DENIED', 'BAD_REQUEST'] as const;

export type ArchiveDeps = Omit<CreateDeps, 'onProgress' | 'isFull' | 'mayResume' | 'obsoleteCuts'> & {
  readonly intervalMs: number;
  /** The age at which the archive's backup is renewed. The default is an hour. */
  readonly backupIntervalMs?: number;
  readonly onPoint: (point: ArchivedPoint) => void;
  readonly onBackup: (manifest: Manifest) => void;
  /**
   * Called for an error that will be retried. `sinceMs` is the wall-clock time of the last point, or undefined if there
   * is none.
   */
  readonly onRetryableError: (error: RingraftError, sinceMs: number | undefined) => void;
};

export type ArchivedPoint = {
  readonly takenAtMs: number;
  /** The time from the moment that the restore point captures until its file was stored. */
  readonly lagMs: number;
  readonly records: number;
  readonly bytes: number;
};

/** The head of the archive: its current backup, and the last point (or that backup), which the next point builds on. */
type ArchiveHead = { readonly backup: Manifest; readonly last: BaseManifest & Pick<Manifest, 'takenAtMs'> };

/**
 * Whether the error calls for a new backup: a shard has lost track of its changes, or they are too large for a point.
 */
const needsNewBackup = (error: unknown): boolean =>
  isRingraftError(error, 'TOO_LARGE') || error instanceof ChangesLostError;

class ChangesLostError extends RingraftError {
  constructor() {
    super(
      'CONFLICT',
      'some shards no longer have the changes since the last restore point, so the archive continues with a new backup',
    );
  }
}

export class ContinuousArchive {
  private head: ArchiveHead | undefined;
  private pendingRenewal: Promise<void> | undefined;
  private isNewBackupRequired = false;
  /**
   * The cuts (named points in time) of superseded backups and restore points, which the shards still remember and will
   * be told to forget.
   */
  private obsoleteCuts: string[] = [];
  /**
   * The cut of the backup that is being merged from restore points. The shards must not forget
   * it.
   */
  private pinnedCut: string | undefined;
  /**
   * The points taken since the new backup was started. Undefined if no backup is in progress, or if not all of those
   * points are known.
   */
  private pointsSinceRenewal: TakenPoint[] | undefined;
  /** The cut of the new backup. Undefined if that backup is merged from restore points. */
  private newBackupCut: BackupCut | undefined;
  private fatalError: unknown;
  private readonly verifier: ArchiveVerifier;

  constructor(private readonly deps: ArchiveDeps) {
    this.verifier = new ArchiveVerifier(deps.store);
  }

  /** Runs until the signal is aborted. Rejects on an error that a retry cannot fix. */
  async run(): Promise<void> {
    const { clock, signal, intervalMs } = this.deps;
    while (!signal.aborted) {
      const startedMs = clock.nowMs();
      const hasSucceeded = await this.runReportingErrors(() => this.step());
      const waitMs = hasSucceeded ? startedMs + intervalMs - clock.nowMs() : Math.min(retryMs, intervalMs);
      await pauseUnlessAborted(clock, Math.max(0, waitMs), signal);
      if (this.fatalError !== undefined) throw this.fatalError;
    }
    await this.pendingRenewal;
  }

  /** Returns false if the work failed with an error that may be transient. */
  private async runReportingErrors(work: () => Promise<void>): Promise<boolean> {
    const { clock, signal, onRetryableError } = this.deps;
    try {
      await work();
      return true;
    } catch (error) {
      if (signal.aborted) return false;
      if (!isRingraftError(error) || permanentErrorCodes.some((code) => isRingraftError(error, code))) throw error;
      const sinceMs = this.head?.last.takenAtMs;
      onRetryableError(error, sinceMs);
      // `prune` may have removed the last point by now.
      if (sinceMs !== undefined && clock.wallMs() - sinceMs > stalePointAgeMs) {
        this.head = undefined;
        this.pointsSinceRenewal = undefined;
      }
      return false;
    }
  }

  private async step(): Promise<void> {
    const { clock, backupIntervalMs = defaultBackupIntervalMs } = this.deps;
    this.head ??= await this.findHead();
    if (this.head === undefined) return this.pendingRenewal === undefined ? this.renewBackup() : undefined;
    if (!this.isNewBackupRequired) await this.renewIfChainDamaged(this.head);
    // A backup that failed during the check may have cleared the head. The next step looks it up again.
    if (this.head === undefined) return;
    const isRenewalDue = clock.wallMs() - this.head.backup.takenAtMs >= backupIntervalMs;
    if (isRenewalDue || this.isNewBackupRequired) this.renewInBackground();
    try {
      if (!this.isNewBackupRequired) await this.takePoint(this.head);
    } catch (error) {
      if (!needsNewBackup(error)) throw error;
      this.isNewBackupRequired = true;
      this.renewInBackground();
    }
  }

  private async renewIfChainDamaged(head: ArchiveHead): Promise<void> {
    const problem = await this.verifier.findChainProblem(head.backup, head.last.takenAtMs);
    // If a new backup was finished during the check, the next step checks that one.
    if (problem === undefined || this.head !== head) return;
    this.isNewBackupRequired = true;
    this.reportDamage(problem, head.last.takenAtMs);
  }

  private reportDamage(problem: string, sinceMs: number | undefined): void {
    const message = `${problem}; the archive continues with a new backup. The restore points that depend on it cannot be restored, but the cluster's data is not affected. Find out what deletes or changes files in the directory`;
    this.deps.onRetryableError(new RingraftError('CORRUPT', message), sinceMs);
  }

  /**
   * Finds where an earlier run of the archive ended. Returns undefined if the archive has to start with a new backup.
   */
  private async findHead(): Promise<ArchiveHead | undefined> {
    const { store } = this.deps;
    await refuseAccidentalPlaintext(this.deps);
    const catalog = await Catalog.open(store);
    const { base: backup } = await findIntactBase(catalog, await fetchSourceCluster(this.deps));
    if (backup === undefined) return undefined;
    const point = pointsIn(catalog.fileNames).findLast((candidate) => candidate.backup === backup.id);
    if (point === undefined) return { backup, last: backup };
    const problem = await this.verifier.findChainProblem(backup, point.takenAtMs);
    if (problem === undefined) return { backup, last: await manifestOfPoint(store, point) };
    this.reportDamage(problem, undefined);
    return undefined;
  }

  private renewInBackground(): void {
    this.pendingRenewal ??= this.runReportingErrors(() => this.renewBackup())
      .then(() => {})
      .catch((error: unknown) => {
        this.fatalError = error;
      })
      .finally(() => {
        this.pendingRenewal = undefined;
      });
  }

  private async renewBackup(): Promise<void> {
    const { store, onBackup } = this.deps;
    const { head } = this;
    const takesPointsMeanwhile = head !== undefined && !this.isNewBackupRequired;
    const canFold = takesPointsMeanwhile && head.last.id !== head.backup.id && !this.isTooOldToFold(head.last);
    // The cut is pinned before the first await. Otherwise the next point could tell the shards to forget it.
    this.pinnedCut = canFold ? head.last.cut : undefined;
    this.pointsSinceRenewal = [];
    this.newBackupCut = undefined;
    const backup =
      canFold && (await canBuildOn(store, head.backup))
        ? await this.foldIntoBackup(head)
        : await this.takeBackupFromNodes({ mayResume: !takesPointsMeanwhile });
    const last = (await copyPointsToBackup(store, backup, this.newBackupCut, this.pointsSinceRenewal ?? [])) ?? backup;
    if (this.head !== undefined) append(this.obsoleteCuts, [this.head.last, this.head.backup].flatMap(cutsOf));
    this.head = { backup, last };
    this.pointsSinceRenewal = undefined;
    this.isNewBackupRequired = false;
    this.pinnedCut = undefined;
    onBackup(backup);
  }

  /** A folded backup has the time of its last point, but its leaderless buckets are read now. */
  private isTooOldToFold({ buckets, takenAtMs }: ArchiveHead['last']): boolean {
    const isRecent = this.deps.clock.wallMs() - takenAtMs <= maxFoldDelayMs;
    return !isRecent && buckets.some(({ mode }) => mode === 'leaderless');
  }

  /** The superseded cuts that the shards may forget: all but those that the next point or backup may build on. */
  private get forgettableCuts(): readonly string[] {
    const needed = new Set([this.pinnedCut, this.head?.last.cut, this.head?.backup.cut]);
    return this.obsoleteCuts.filter((cut) => !needed.has(cut));
  }

  /**
   * Takes a new backup from the nodes. It is incremental if the shards know their changes since the last one. Points that
   * are taken meanwhile move to it, and would lack the changes since the older cut of a resumed backup.
   */
  private async takeBackupFromNodes({ mayResume }: { readonly mayResume: boolean }): Promise<Manifest> {
    const obsoleteCuts = this.forgettableCuts;
    const onCut = (cut: BackupCut): void => {
      this.newBackupCut = cut;
    };
    const backup = await createBackup({ ...this.deps, obsoleteCuts, mayResume, onCut, onProgress: () => {} });
    this.obsoleteCuts = this.obsoleteCuts.filter((name) => !obsoleteCuts.includes(name));
    return backup;
  }

  private async foldIntoBackup({ backup, last }: ArchiveHead): Promise<Manifest> {
    const { store } = this.deps;
    await refuseAccidentalPlaintext(this.deps);
    const points = pointsIn(await store.list(`${backup.id}/`));
    const newestPoint = points.find(({ takenAtMs }) => takenAtMs === last.takenAtMs);
    const foldedBackup = await unlessCorrupt(async () => {
      const chain = newestPoint === undefined ? undefined : await openPoint(store, newestPoint, points);
      return chain === undefined ? undefined : foldPoints(this.deps, chain, backup);
    });
    return foldedBackup ?? this.takeBackupFromNodes({ mayResume: false });
  }

  private async takePoint({ backup, last }: ArchiveHead): Promise<void> {
    const { client, clock, signal, store, onPoint } = this.deps;
    const obsoleteCuts = this.forgettableCuts;
    const backupCut = await takeCutWithManifest({ ...this.deps }, { base: last, obsoleteCuts, fullBecause: undefined });
    const { cut } = backupCut;
    // A point is identified by its time, so the times must strictly increase.
    const takenAtMs = Math.max(backupCut.manifest.takenAtMs, last.takenAtMs + 1);
    const { bases, whole: fullCopies } = backupCut.manifest;
    if (bases === undefined || (fullCopies?.arcs.length ?? 0) > 0) {
      releaseCut(client, cut);
      if (isAnotherCluster(last, backupCut.manifest)) {
        this.deps.onRetryableError(new ClusterReplacedError(last, backupCut.manifest), last.takenAtMs);
      }
      throw new ChangesLostError();
    }
    const id = formatTimeForFileName(takenAtMs);
    const memoryStorage = new MemoryStorage(maxPointBytes);
    const baseManifest = { ...backupCut.manifest, id, takenAtMs, bases: [last.id], isLedAlone: true };
    const progressFile = await ProgressFile.begin(memoryStorage, baseManifest, cut);
    const copyDeps = {
      client,
      clock,
      signal,
      store: memoryStorage,
      retryTimeoutMs,
      isLedAlone: true,
      onRecords: () => {},
      onShardCopied: () => {},
    };
    await copyContents(copyDeps, progressFile).finally(() => releaseCut(client, cut));
    const { manifest } = progressFile;
    const bytes = await encodePoint(memoryStorage, manifest);
    const name = pointFileName({ backup: backup.id, takenAtMs, afterMs: last.takenAtMs });
    await store.put(name, bytes);
    this.verifier.recordWritten(name, bytes.length);
    this.obsoleteCuts = this.obsoleteCuts.filter((cutName) => !obsoleteCuts.includes(cutName));
    if (last.id !== backup.id) append(this.obsoleteCuts, cutsOf(last));
    if (this.head?.backup === backup) {
      this.head = { backup, last: manifest };
      this.pointsSinceRenewal?.push({ name, manifest, copies: cut.copies });
    } else {
      // A new backup was finished meanwhile. The next point builds on that backup and covers this point's changes.
      append(this.obsoleteCuts, cutsOf(manifest));
      await store.delete(name).catch(ignoreDenied);
      return;
    }
    const records = manifest.files.reduce((sum, file) => sum + file.records, 0);
    onPoint({ takenAtMs, lagMs: clock.wallMs() - takenAtMs, records, bytes: bytes.length });
  }
}

/** The time in the file name overrides the one in the manifest, because points are looked up by name. */
const manifestOfPoint = async (store: Storage, point: RestorePoint): Promise<Manifest> => ({
  ...(await readPoint(store, point)).manifest,
  takenAtMs: point.takenAtMs,
});

/** Returns undefined if a file is damaged or missing, so that the caller can fall back. */
async function unlessCorrupt<Kind>(read: () => Promise<Kind>): Promise<Kind | undefined> {
  try {
    return await read();
  } catch (error) {
    if (isRingraftError(error, 'CORRUPT')) return undefined;
    throw error;
  }
}

const cutsOf = ({ cut }: BaseManifest): readonly string[] => (cut === undefined ? [] : [cut]);
