/**
 * Continuous archiving for point-in-time recovery: writes a sequence of points on top of a backup, and renews that
 * backup periodically.
 *
 * Invariants:
 * 1. A point holds the changes of all shards, at one consistent cut, since the previous point or its backup. If a point
 *    fails, the next one includes its changes, so only the ability to restore to the time in between is lost.
 * 2. While a new backup is being made, new points still build on the old one.
 * 3. Once a file that the last point depends on is found missing or truncated, no point is taken until there is a new
 *    backup.
 * 4. If another cluster takes over the name, the archive reports that and begins a new chain. The old one is untouched.
 */
import { append, isRingraftError, pauseUnlessAborted, RingraftError } from '../../base/index.js';
import { MemoryStorage, type Storage } from '../backup-targets/index.js';
import { ArchiveCheck } from './archive-check.js';
import { Catalog } from './catalog.js';
import { openPoint } from './chain.js';
import { canBuildOn, findSoundBase } from './choose-base.js';
import { ClusterReplaced, isAnotherCluster } from './cluster-identity.js';
import { copyContents } from './contents.js';
import { type CreateParts, createBackup } from './create.js';
import { type Cut, mapWithFeature } from './cut.js';
import { foldPoints } from './fold-points.js';
import type { Manifest } from './manifest.js';
import { type Base, fetchSource, releaseCut, takeMoment } from './moment.js';
import { movePoints, type TakenPoint } from './moved-points.js';
import { refusePlaintext } from './plaintext.js';
import { encodePoint, type Point, pointName, pointsIn, readPoint, timeInName } from './points.js';
import { ignoreDenied, Unfinished } from './unfinished.js';

/** The default interval between backups. It bounds the number of points that a restore has to read. */
const defaultRenewMs = 3_600_000;
/** The maximum size of a point, which is one file and is assembled in memory. Larger changes trigger a new backup. */
const maxPointBytes = 48 * 1024 * 1024;
const retryMs = 2000;
/** The timeout for an unresponsive node. It is short, because the next point includes the changes of a failed one. */
const retryTimeoutMs = 3000;
/**
 * After a failure, the archive looks up its last recovery point in the storage again if the point is older than this,
 * because `prune` spares only the points of the last hour.
 */
const staleMs = 1_800_000;
/** The error codes that stop the archive, because a retry cannot help. */
const permanentErrors = ['CONFIG', 'DENIED', 'BAD_REQUEST'] as const;

export type ArchiveParts = Omit<CreateParts, 'onProgress' | 'isFull' | 'over'> & {
  readonly everyMs: number;
  /** The age at which the archive's backup is renewed. The default is an hour. */
  readonly renewMs?: number;
  readonly onPoint: (point: ArchivedPoint) => void;
  readonly onBackup: (manifest: Manifest) => void;
  /**
   * Called for an error that will be retried. `sinceMs` is the wall-clock time of the last point, or undefined if there
   * is none.
   */
  readonly onTrouble: (error: RingraftError, sinceMs: number | undefined) => void;
};

export type ArchivedPoint = {
  readonly takenAtMs: number;
  /** The time from the moment that the recovery point captures until its file was stored. */
  readonly lagMs: number;
  readonly records: number;
  readonly bytes: number;
};

/** The head of the archive: its current backup, and the last point (or that backup), which the next point builds on. */
type Head = { readonly backup: Manifest; readonly last: Base & Pick<Manifest, 'takenAtMs'> };

/**
 * Whether the error calls for a new backup: a shard has lost track of its changes, or they are too large for a point.
 */
const needsNewBackup = (error: unknown): boolean => isRingraftError(error, 'TOO_LARGE') || error instanceof LostTrack;

class LostTrack extends RingraftError {
  constructor() {
    super(
      'CONFLICT',
      'some shards no longer have the changes since the last restore point, so the archive continues with a new backup',
    );
  }
}

export class Archive {
  private head: Head | undefined;
  private renewing: Promise<void> | undefined;
  private needsRenewal = false;
  /**
   * The cuts (named points in time) of superseded backups and recovery points, which the shards still remember and will
   * be told to forget.
   */
  private over: string[] = [];
  /**
   * The cut (named point in time) of the backup that is being merged from recovery points. The shards must not forget
   * it.
   */
  private pinned: string | undefined;
  /**
   * The points taken since the new backup was started. Undefined if no backup is in progress, or if not all of those
   * points are known.
   */
  private taken: TakenPoint[] | undefined;
  /** The cut (named point in time) of the new backup. Undefined if that backup is merged from recovery points. */
  private newCut: Cut | undefined;
  private failure: unknown;
  private readonly check: ArchiveCheck;

  constructor(private readonly parts: ArchiveParts) {
    this.check = new ArchiveCheck(parts.store);
  }

  /** Runs until the signal is aborted. Rejects on an error that a retry cannot fix. */
  async run(): Promise<void> {
    const { clock, signal, everyMs } = this.parts;
    await mapWithFeature(this.parts, 'incrementalBackups', 'archiving requires');
    while (!signal.aborted) {
      const beganMs = clock.nowMs();
      const isDone = await this.attempt(() => this.step());
      const restMs = isDone ? beganMs + everyMs - clock.nowMs() : Math.min(retryMs, everyMs);
      await pauseUnlessAborted(clock, Math.max(0, restMs), signal);
      if (this.failure !== undefined) throw this.failure;
    }
    await this.renewing;
  }

  /** Returns false if the work failed with an error that may be transient. */
  private async attempt(work: () => Promise<void>): Promise<boolean> {
    const { clock, signal, onTrouble } = this.parts;
    try {
      await work();
      return true;
    } catch (error) {
      if (signal.aborted) return false;
      if (!isRingraftError(error) || permanentErrors.some((code) => isRingraftError(error, code))) throw error;
      const sinceMs = this.head?.last.takenAtMs;
      onTrouble(error, sinceMs);
      // `prune` may have removed the last point by now.
      if (sinceMs !== undefined && clock.wallMs() - sinceMs > staleMs) {
        this.head = undefined;
        this.taken = undefined;
      }
      return false;
    }
  }

  private async step(): Promise<void> {
    const { clock, renewMs = defaultRenewMs } = this.parts;
    this.head ??= await this.find();
    if (this.head === undefined) return this.renew();
    if (!this.needsRenewal) await this.checkFiles(this.head);
    const isOld = clock.wallMs() - this.head.backup.takenAtMs >= renewMs;
    if (isOld || this.needsRenewal) this.renewInBackground();
    try {
      if (!this.needsRenewal) await this.take(this.head);
    } catch (error) {
      if (!needsNewBackup(error)) throw error;
      this.needsRenewal = true;
      this.renewInBackground();
    }
  }

  private async checkFiles(head: Head): Promise<void> {
    const fault = await this.check.faultBelow(head.backup, head.last.takenAtMs);
    // If a new backup was finished during the check, the next step checks that one.
    if (fault === undefined || this.head !== head) return;
    this.needsRenewal = true;
    this.reportDamage(fault, head.last.takenAtMs);
  }

  private reportDamage(fault: string, sinceMs: number | undefined): void {
    const message = `${fault}; the archive continues with a new backup. The restore points that depend on it cannot be restored, but the cluster's data is not affected. Find out what deletes or changes files in the directory`;
    this.parts.onTrouble(new RingraftError('CORRUPT', message), sinceMs);
  }

  /**
   * Finds where an earlier run of the archive ended. Returns undefined if the archive has to start with a new backup.
   */
  private async find(): Promise<Head | undefined> {
    const { store } = this.parts;
    await refusePlaintext(this.parts);
    const catalog = await Catalog.open(store);
    const { base: backup } = await findSoundBase(catalog, await fetchSource(this.parts));
    if (backup === undefined) return undefined;
    const point = pointsIn(catalog.names).findLast((one) => one.backup === backup.id);
    if (point === undefined) return { backup, last: backup };
    const fault = await this.check.faultBelow(backup, point.takenAtMs);
    if (fault === undefined) return { backup, last: await manifestOfPoint(store, point) };
    this.reportDamage(fault, undefined);
    return undefined;
  }

  private renewInBackground(): void {
    this.renewing ??= this.attempt(() => this.renew())
      .then(() => {})
      .catch((error: unknown) => {
        this.failure = error;
      })
      .finally(() => {
        this.renewing = undefined;
      });
  }

  private async renew(): Promise<void> {
    const { store, onBackup } = this.parts;
    const { head } = this;
    const mayFold = head !== undefined && !this.needsRenewal && head.last.id !== head.backup.id;
    // The cut is pinned before the first await. Otherwise the next point could tell the shards to forget it.
    this.pinned = mayFold ? head.last.cut : undefined;
    this.taken = [];
    this.newCut = undefined;
    const backup =
      mayFold && (await canBuildOn(store, head.backup)) ? await this.fold(head) : await this.copyFromNodes();
    const last = (await movePoints(store, backup, this.newCut, this.taken ?? [])) ?? backup;
    if (this.head !== undefined) append(this.over, [this.head.last, this.head.backup].flatMap(cutsOf));
    this.head = { backup, last };
    this.taken = undefined;
    this.needsRenewal = false;
    this.pinned = undefined;
    onBackup(backup);
  }

  /** The superseded cuts that the shards may forget: all but those that the next point or backup may build on. */
  private get forgettableCuts(): readonly string[] {
    const needed = new Set([this.pinned, this.head?.last.cut, this.head?.backup.cut]);
    return this.over.filter((cut) => !needed.has(cut));
  }

  /** Takes a new backup from the nodes. It is incremental if the shards know their changes since the last one. */
  private async copyFromNodes(): Promise<Manifest> {
    const over = this.forgettableCuts;
    const onCut = (cut: Cut): void => {
      this.newCut = cut;
    };
    const backup = await createBackup({ ...this.parts, over, onCut, onProgress: () => {} });
    this.over = this.over.filter((name) => !over.includes(name));
    return backup;
  }

  private async fold({ backup, last }: Head): Promise<Manifest> {
    const { store } = this.parts;
    const points = pointsIn(await store.list(`${backup.id}/`));
    const newest = points.find(({ takenAtMs }) => takenAtMs === last.takenAtMs);
    const folded = await unlessCorrupt(async () => {
      const chain = newest === undefined ? undefined : await openPoint(store, newest, points);
      return chain === undefined ? undefined : foldPoints(this.parts, chain, backup);
    });
    return folded ?? this.copyFromNodes();
  }

  private async take({ backup, last }: Head): Promise<void> {
    const { client, clock, signal, store, onPoint } = this.parts;
    const over = this.forgettableCuts;
    const moment = await takeMoment({ ...this.parts }, { base: last, over, fullBecause: undefined });
    const { cut } = moment;
    // A point is identified by its time, so the times must strictly increase.
    const takenAtMs = Math.max(moment.manifest.takenAtMs, last.takenAtMs + 1);
    const { bases, whole } = moment.manifest;
    if (bases === undefined || (whole?.arcs.length ?? 0) > 0) {
      releaseCut(client, cut);
      if (isAnotherCluster(last, moment.manifest)) {
        this.parts.onTrouble(new ClusterReplaced(last, moment.manifest), last.takenAtMs);
      }
      throw new LostTrack();
    }
    const id = timeInName(takenAtMs);
    const memory = new MemoryStorage(maxPointBytes);
    const about = { ...moment.manifest, id, takenAtMs, bases: [last.id], isLedAlone: true };
    const unfinished = await Unfinished.begin(memory, about, cut);
    const contents = {
      client,
      clock,
      signal,
      store: memory,
      retryTimeoutMs,
      isLedAlone: true,
      onRecords: () => {},
      onShard: () => {},
    };
    await copyContents(contents, unfinished).finally(() => releaseCut(client, cut));
    const { manifest } = unfinished;
    const bytes = await encodePoint(memory, manifest);
    const name = pointName({ backup: backup.id, takenAtMs, afterMs: last.takenAtMs });
    await store.put(name, bytes);
    this.check.noteWritten(name, bytes.length);
    this.over = this.over.filter((one) => !over.includes(one));
    if (last.id !== backup.id) append(this.over, cutsOf(last));
    if (this.head?.backup === backup) {
      this.head = { backup, last: manifest };
      this.taken?.push({ name, manifest, copies: cut.copies });
    } else {
      // A new backup was finished meanwhile. The next point builds on that backup and covers this point's changes.
      append(this.over, cutsOf(manifest));
      await store.delete(name).catch(ignoreDenied);
      return;
    }
    const records = manifest.files.reduce((sum, file) => sum + file.records, 0);
    onPoint({ takenAtMs, lagMs: clock.wallMs() - takenAtMs, records, bytes: bytes.length });
  }
}

/** The time in the file name overrides the one in the manifest, because points are looked up by name. */
const manifestOfPoint = async (store: Storage, point: Point): Promise<Manifest> => ({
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

const cutsOf = ({ cut }: Base): readonly string[] => (cut === undefined ? [] : [cut]);
