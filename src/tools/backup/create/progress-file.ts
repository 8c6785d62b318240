/**
 * The progress file of a backup (`unfinished.json`). It lets an interrupted backup resume for as long as the nodes keep
 * their checkpoints. Its heartbeat shows whether a process is still writing the backup.
 */
import { type Clock, isRingraftError, pause, RingraftError, type Timer } from '../../../base/index.js';
import type { Storage } from '../../backup-targets/index.js';
import { type BackupFile, encodeJson, filePathOf, type Manifest, manifestPathOf, progressPathOf } from '../manifest.js';
import type { BackupCut } from './cut.js';

/** Identifies a stream of lines: a part of a shard's checkpoint, or a leaderless bucket. */
export type StreamName = string;

type ProgressFileState = {
  readonly manifest: Omit<Manifest, 'files'>;
  readonly cut: BackupCut;
  readonly files: readonly BackupFile[];
  /** The cursor at which each stream resumes, or null if the stream is done. */
  readonly places: Readonly<Record<StreamName, string | null>>;
  /** A heartbeat counter that increases while a process is writing the backup. Absent if that process has stopped. */
  readonly beat?: number;
};

const heartbeatMs = 3000;
/** A writer whose heartbeat does not change for this long is considered dead. */
const heartbeatTimeoutMs = 4 * heartbeatMs;
const pollIntervalMs = 500;

export type StreamCursors = ReadonlyMap<StreamName, string | null>;

/** Returns undefined if the progress file is missing, damaged, or has another encryption key. */
async function readProgressState(store: Storage, id: string): Promise<Partial<ProgressFileState> | undefined> {
  try {
    const bytes = await store.get(progressPathOf(id));
    return bytes && ((JSON.parse(bytes.toString()) as Partial<ProgressFileState> | null) ?? undefined);
  } catch (error) {
    if (error instanceof SyntaxError || isRingraftError(error, 'CORRUPT')) return undefined;
    throw error;
  }
}

/** Reads the progress file of a backup that has no manifest. An interrupted removal leaves an empty object in it. */
export async function readProgressMarker(
  store: Storage,
  id: string,
): Promise<{ isRemoval: boolean; bases: readonly string[] }> {
  const state = await readProgressState(store, id);
  const bases = state?.manifest?.bases;
  return { isRemoval: JSON.stringify(state) === '{}', bases: Array.isArray(bases) ? bases : [] };
}

/**
 * Ignores DENIED from a cleanup delete, so that backups also work on a storage that refuses deletes. The leftovers are
 * harmless, and `prune` finds them.
 */
export function ignoreDenied(error: unknown): void {
  if (!isRingraftError(error, 'DENIED')) throw error;
}

export class ProgressFile {
  private pendingSave: Promise<void> = Promise.resolve();
  private timer: Timer | undefined;

  private constructor(
    private readonly store: Storage,
    private state: ProgressFileState,
  ) {}

  static async begin(store: Storage, manifest: Omit<Manifest, 'files'>, cut: BackupCut): Promise<ProgressFile> {
    // The first write already has a heartbeat, so that the backup never looks abandoned.
    const progressFile = new ProgressFile(store, { manifest, cut, files: [], places: {}, beat: 0 });
    await progressFile.recordProgress(undefined, new Map());
    return progressFile;
  }

  /** Returns undefined if the backup has no valid progress file. */
  static async find(store: Storage, id: string): Promise<ProgressFile | undefined> {
    const state = await readProgressState(store, id);
    const isValid = state?.manifest?.id === id && Array.isArray(state.cut?.copies) && Array.isArray(state.files);
    return isValid && state.places !== undefined ? new ProgressFile(store, state as ProgressFileState) : undefined;
  }

  /** Writes a heartbeat every few seconds, until `markAbandoned` or `remove`. */
  startHeartbeats(clock: Clock): void {
    const beat = (): void => {
      this.state = { ...this.state, beat: (this.state.beat ?? 0) + 1 };
      // A failed write is ignored: the next heartbeat or `recordProgress` saves the state.
      this.save().catch(() => {});
      this.timer = clock.after(heartbeatMs, beat);
    };
    beat();
  }

  /** Stops and clears the heartbeat, so that another process can resume the backup at once. */
  async markAbandoned(): Promise<void> {
    this.timer?.cancel();
    const { beat: _, ...state } = this.state;
    this.state = state;
    await this.save().catch(() => {});
  }

  private save(): Promise<void> {
    const saved = this.pendingSave.then(() => this.store.put(progressPathOf(this.id), encodeJson(this.state)));
    this.pendingSave = saved.catch(() => {});
    return saved;
  }

  /**
   * Waits to see whether the backup was abandoned. Returns true if so, and false if its progress file disappears.
   * Throws BUSY if its heartbeat advances.
   */
  async isAbandoned(clock: Clock): Promise<boolean> {
    const { beat } = this.state;
    if (beat === undefined) return true;
    for (
      const startedMs = clock.nowMs();
      clock.nowMs() - startedMs < heartbeatTimeoutMs;
      await pause(clock, pollIntervalMs)
    ) {
      const currentFile = await ProgressFile.find(this.store, this.id);
      if (currentFile === undefined) return false;
      if (currentFile.state.beat === undefined) return true;
      if (currentFile.state.beat === beat) continue;
      throw new RingraftError(
        'BUSY',
        `another kvctl is writing backup ${this.id} to this directory. Wait until it has finished`,
      );
    }
    return true;
  }

  get cut(): BackupCut {
    return this.state.cut;
  }

  get manifest(): Manifest {
    const { manifest, files } = this.state;
    return { ...manifest, files: [...files].sort((a, b) => (a.name < b.name ? -1 : 1)) };
  }

  get id(): string {
    return this.state.manifest.id;
  }

  cursorOf(stream: StreamName): string | null | undefined {
    return this.state.places[stream];
  }

  /** Records a stored file and the new stream cursors, so that a resumed backup does not copy those lines again. */
  async recordProgress(file: BackupFile | undefined, cursors: StreamCursors): Promise<void> {
    const { state } = this;
    const files = file === undefined ? state.files : [...state.files, file];
    this.state = { ...state, files, places: { ...state.places, ...Object.fromEntries(cursors) } };
    await this.save();
  }

  /** Deletes the progress file, when the backup is complete or given up. */
  async remove(): Promise<void> {
    this.timer?.cancel();
    await this.pendingSave;
    await this.store.delete(progressPathOf(this.id)).catch(ignoreDenied);
  }
}

/** Writes a progress file with only a heartbeat, for a backup that cannot be resumed. */
export async function startHeartbeat(store: Storage, id: string, clock: Clock): Promise<{ stop(): Promise<void> }> {
  let timer: Timer | undefined;
  let pendingSave: Promise<void> = Promise.resolve();
  const beat = (beatCount: number): void => {
    pendingSave = store.put(progressPathOf(id), encodeJson({ beat: beatCount }));
    // A failed write is ignored: the next heartbeat replaces it.
    pendingSave.catch(() => {});
    timer = clock.after(heartbeatMs, () => beat(beatCount + 1));
  };
  beat(0);
  await pendingSave;
  return {
    async stop() {
      timer?.cancel();
      await pendingSave.catch(() => {});
      await store.delete(progressPathOf(id)).catch(ignoreDenied);
    },
  };
}

const readHeartbeat = async (store: Storage, id: string): Promise<number | undefined> =>
  (await readProgressState(store, id))?.beat;

/** Whether a process is writing the backup, or has just finished it. */
export async function isBeingWritten(store: Storage, id: string, clock: Clock): Promise<boolean> {
  const beat = await readHeartbeat(store, id);
  if (beat === undefined) return false;
  for (
    const startedMs = clock.nowMs();
    clock.nowMs() - startedMs < heartbeatTimeoutMs;
    await pause(clock, pollIntervalMs)
  ) {
    if ((await readHeartbeat(store, id)) !== beat) return true;
  }
  return false;
}

/**
 * Deletes the manifest first. If the removal is interrupted, the backup counts as unfinished, and the next `prune`
 * removes the rest.
 */
export async function removeBackup(store: Storage, id: string): Promise<void> {
  const [progressPath, manifest] = [progressPathOf(id), manifestPathOf(id)];
  const dataFiles = (await store.list(filePathOf(id, ''))).filter((name) => name !== progressPath && name !== manifest);
  await store.put(progressPath, encodeJson({})).catch((error: unknown) => {
    // A failed write is ignored: removing backups is the remedy for a full disk or quota, which S3 servers report in
    // many ways. Files without a progress file are still listed and pruned.
    if (!isRingraftError(error)) throw error;
  });
  for (const name of [manifest, ...dataFiles, progressPath]) await store.delete(name);
}
