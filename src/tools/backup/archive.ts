/**
 * Keeps an archive: points in time, one after the other, on a backup that is renewed now and then.
 *
 * Invariants:
 * 1. A point says what changed since the one before it, or since its backup, of all shards at one moment. Whatever a node or this program
 *    misses is in the next one: nothing is left out, but for moments in between.
 * 2. While a new backup is made, points go on to stand on the old one.
 * 3. Once a file below the last point is found missing or short, no point is taken until a new backup is there.
 */
import { append, isRingraftError, pauseUnlessAborted, RingraftError } from '../../base/index.js';
import { MemoryStorage, type Storage } from '../backup-targets/index.js';
import { ArchiveCheck } from './archive-check.js';
import { Catalog } from './catalog.js';
import { openPoint } from './chain.js';
import { canBuildOn, findSoundBase } from './choose-base.js';
import { copyContents } from './contents.js';
import { type CreateParts, createBackup } from './create.js';
import { type Cut, mapWithFeature } from './cut.js';
import { foldPoints } from './fold-points.js';
import type { Manifest } from './manifest.js';
import { type Base, letGo, takeMoment } from './moment.js';
import { movePoints, type TakenPoint } from './moved-points.js';
import { refusePlaintext } from './plaintext.js';
import { encodePoint, type Point, pointName, pointsIn, readPoint, timeInName } from './points.js';
import { ignoreDenied, Unfinished } from './unfinished.js';

/** Whoever restores reads all points that stand on a backup. */
const usualRenewMs = 3_600_000;
/** A point is one file, and is gathered in memory. What is more becomes a backup. */
const maxPointBytes = 48 * 1024 * 1024;
const retryMs = 2000;
/** The next point has what this one lacks. */
const patienceMs = 3000;
/** `prune` leaves alone what is younger than an hour. */
const staleMs = 1_800_000;
/** Ended by these, since nothing gets better by itself. */
const lasting = ['CONFIG', 'DENIED', 'BAD_REQUEST'] as const;

export type ArchiveParts = Omit<CreateParts, 'onProgress' | 'isFull' | 'over'> & {
  readonly everyMs: number;
  /** How old a backup gets that points stand on; absent: an hour. */
  readonly renewMs?: number;
  readonly onPoint: (point: ArchivedPoint) => void;
  readonly onBackup: (manifest: Manifest) => void;
  /** It is tried again. `sinceMs`: when the last point was taken, by the wall clock; undefined: there is none. */
  readonly onTrouble: (error: RingraftError, sinceMs: number | undefined) => void;
};

export type ArchivedPoint = {
  readonly takenAtMs: number;
  /** From that moment until it was stored. */
  readonly lagMs: number;
  readonly records: number;
  readonly bytes: number;
};

/** What the next point builds on. */
type Standing = { readonly backup: Manifest; readonly last: Base & Pick<Manifest, 'takenAtMs'> };

/** Some shard does not know any more what has changed, or it is too much. */
const isTooMuch = (error: unknown): boolean => isRingraftError(error, 'TOO_LARGE') || error instanceof LostTrack;

class LostTrack extends RingraftError {
  constructor() {
    super('CONFLICT', 'some shards do not know any more what has changed since the last point');
  }
}

export class Archive {
  private standing: Standing | undefined;
  private renewing: Promise<void> | undefined;
  private needsRenewal = false;
  /** Cuts that were built on, and shards remember still. */
  private over: string[] = [];
  /** A new backup is going to be of this moment. */
  private pinned: string | undefined;
  /** Since a new backup was begun. undefined: there is none, or not all are known. */
  private taken: TakenPoint[] | undefined;
  /** Of the new backup; undefined: it is made of points. */
  private newCut: Cut | undefined;
  private failure: unknown;
  private readonly check: ArchiveCheck;

  constructor(private readonly parts: ArchiveParts) {
    this.check = new ArchiveCheck(parts.store);
  }

  /** Until the signal. Rejects with what no other try would change. */
  async run(): Promise<void> {
    const { clock, signal, everyMs } = this.parts;
    await mapWithFeature(this.parts, 'incrementalBackups', 'an archive needs');
    while (!signal.aborted) {
      const beganMs = clock.nowMs();
      const isDone = await this.attempt(() => this.step());
      const restMs = isDone ? beganMs + everyMs - clock.nowMs() : Math.min(retryMs, everyMs);
      await pauseUnlessAborted(clock, Math.max(0, restMs), signal);
      if (this.failure !== undefined) throw this.failure;
    }
    await this.renewing;
  }

  /** False: it failed, and may go well later. */
  private async attempt(work: () => Promise<void>): Promise<boolean> {
    const { clock, signal, onTrouble } = this.parts;
    try {
      await work();
      return true;
    } catch (error) {
      if (signal.aborted) return false;
      if (!isRingraftError(error) || lasting.some((code) => isRingraftError(error, code))) throw error;
      const sinceMs = this.standing?.last.takenAtMs;
      onTrouble(error, sinceMs);
      // Old points may have been removed by now.
      if (sinceMs !== undefined && clock.wallMs() - sinceMs > staleMs) {
        this.standing = undefined;
        this.taken = undefined;
      }
      return false;
    }
  }

  private async step(): Promise<void> {
    const { clock, renewMs = usualRenewMs } = this.parts;
    this.standing ??= await this.find();
    if (this.standing === undefined) return this.renew();
    if (!this.needsRenewal) await this.checkFiles(this.standing);
    const isOld = clock.wallMs() - this.standing.backup.takenAtMs >= renewMs;
    if (isOld || this.needsRenewal) this.renewBeside();
    try {
      if (!this.needsRenewal) await this.take(this.standing);
    } catch (error) {
      if (!isTooMuch(error)) throw error;
      this.needsRenewal = true;
      this.renewBeside();
    }
  }

  private async checkFiles(standing: Standing): Promise<void> {
    const fault = await this.check.faultBelow(standing.backup, standing.last.takenAtMs);
    // A backup that was finished meanwhile has its own check.
    if (fault === undefined || this.standing !== standing) return;
    this.needsRenewal = true;
    this.reportDamage(fault, standing.last.takenAtMs);
  }

  private reportDamage(fault: string, sinceMs: number | undefined): void {
    this.parts.onTrouble(new RingraftError('CORRUPT', `${fault}; the archive goes on with a new backup`), sinceMs);
  }

  /** Where an earlier run has ended. undefined: the archive begins with a backup. */
  private async find(): Promise<Standing | undefined> {
    const { store, cluster } = this.parts;
    await refusePlaintext(this.parts);
    const catalog = await Catalog.open(store);
    const { base: backup } = await findSoundBase(catalog, cluster);
    if (backup === undefined) return undefined;
    const point = pointsIn(catalog.names).findLast((one) => one.backup === backup.id);
    if (point === undefined) return { backup, last: backup };
    const fault = await this.check.faultBelow(backup, point.takenAtMs);
    if (fault === undefined) return { backup, last: await manifestOfPoint(store, point) };
    this.reportDamage(fault, undefined);
    return undefined;
  }

  private renewBeside(): void {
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
    const { standing } = this;
    const mayFold = standing !== undefined && !this.needsRenewal && standing.last.id !== standing.backup.id;
    // Before anything is waited for: the next point may say that nobody needs it.
    this.pinned = mayFold ? standing.last.cut : undefined;
    this.taken = [];
    this.newCut = undefined;
    const backup =
      mayFold && (await canBuildOn(store, standing.backup)) ? await this.fold(standing) : await this.copyAnew();
    const last = (await movePoints(store, backup, this.newCut, this.taken ?? [])) ?? backup;
    if (this.standing !== undefined) append(this.over, [this.standing.last, this.standing.backup].flatMap(cutsOf));
    this.standing = { backup, last };
    this.taken = undefined;
    this.needsRenewal = false;
    this.pinned = undefined;
    onBackup(backup);
  }

  /** What is next may build on the others. */
  private get notNeeded(): readonly string[] {
    const needed = new Set([this.pinned, this.standing?.last.cut, this.standing?.backup.cut]);
    return this.over.filter((cut) => !needed.has(cut));
  }

  /** From what changed since the last one where that is known. */
  private async copyAnew(): Promise<Manifest> {
    const over = this.notNeeded;
    const onCut = (cut: Cut): void => {
      this.newCut = cut;
    };
    const backup = await createBackup({ ...this.parts, over, onCut, onProgress: () => {} });
    this.over = this.over.filter((name) => !over.includes(name));
    return backup;
  }

  private async fold({ backup, last }: Standing): Promise<Manifest> {
    const { store } = this.parts;
    const points = pointsIn(await store.list(`${backup.id}/`));
    const newest = points.find(({ takenAtMs }) => takenAtMs === last.takenAtMs);
    const folded = await soundOrNone(async () => {
      const chain = newest === undefined ? undefined : await openPoint(store, newest, points);
      return chain === undefined ? undefined : foldPoints(this.parts, chain, backup);
    });
    return folded ?? this.copyAnew();
  }

  private async take({ backup, last }: Standing): Promise<void> {
    const { client, clock, signal, store, onPoint } = this.parts;
    const over = this.notNeeded;
    const moment = await takeMoment({ ...this.parts }, { base: last, over, fullBecause: undefined });
    const { cut } = moment;
    // By this it is found again, so it rises.
    const takenAtMs = Math.max(moment.manifest.takenAtMs, last.takenAtMs + 1);
    const { bases, whole } = moment.manifest;
    if (bases === undefined || (whole?.arcs.length ?? 0) > 0) {
      letGo(client, cut);
      throw new LostTrack();
    }
    const id = timeInName(takenAtMs);
    const memory = new MemoryStorage(maxPointBytes);
    const about = { ...moment.manifest, id, takenAtMs, bases: [last.id], isLedAlone: true };
    const unfinished = await Unfinished.begin(memory, about, cut);
    const contents = {
      ...{ client, clock, signal, store: memory, patienceMs, isLedAlone: true },
      onRecords: () => {},
      onShard: () => {},
    };
    await copyContents(contents, unfinished).finally(() => letGo(client, cut));
    const { manifest } = unfinished;
    const bytes = await encodePoint(memory, manifest);
    const name = pointName({ backup: backup.id, takenAtMs, afterMs: last.takenAtMs });
    await store.put(name, bytes);
    this.check.noteWritten(name, bytes.length);
    this.over = this.over.filter((one) => !over.includes(one));
    if (last.id !== backup.id) append(this.over, cutsOf(last));
    if (this.standing?.backup === backup) {
      this.standing = { backup, last: manifest };
      this.taken?.push({ name, manifest, copies: cut.copies });
    } else {
      // A new backup was finished meanwhile. The next point stands on that, and has what this one had.
      append(this.over, cutsOf(manifest));
      await store.delete(name).catch(ignoreDenied);
      return;
    }
    const records = manifest.files.reduce((sum, file) => sum + file.records, 0);
    onPoint({ takenAtMs, lagMs: clock.wallMs() - takenAtMs, records, bytes: bytes.length });
  }
}

/** The name says when it is found. */
const manifestOfPoint = async (store: Storage, point: Point): Promise<Manifest> => ({
  ...(await readPoint(store, point)).manifest,
  takenAtMs: point.takenAtMs,
});

/** undefined: a file is damaged, or gone. What comes next does without. */
async function soundOrNone<Kind>(read: () => Promise<Kind>): Promise<Kind | undefined> {
  try {
    return await read();
  } catch (error) {
    if (isRingraftError(error, 'CORRUPT')) return undefined;
    throw error;
  }
}

const cutsOf = ({ cut }: Base): readonly string[] => (cut === undefined ? [] : [cut]);
