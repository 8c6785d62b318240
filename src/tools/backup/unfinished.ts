/**
 * The progress file of a backup (`unfinished.json`). It lets an interrupted backup resume for as long as the nodes keep
 * their checkpoints. Its heartbeat shows whether a process is still writing the backup.
 */
import { type Clock, isRingraftError, pause, RingraftError, type Timer } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import type { Cut } from './cut.js';
import { type BackupFile, encodeJson, fileOf, type Manifest, manifestOf, unfinishedOf } from './manifest.js';

/** Identifies a stream of lines: a part of a shard's checkpoint, or a leaderless bucket. */
export type StreamName = string;

type State = {
  readonly manifest: Omit<Manifest, 'files'>;
  readonly cut: Cut;
  readonly files: readonly BackupFile[];
  /** The cursor at which each stream resumes, or null if the stream is done. */
  readonly places: Readonly<Record<StreamName, string | null>>;
  /** A heartbeat counter that increases while a process is writing the backup. Absent if that process has stopped. */
  readonly beat?: number;
};

const heartbeatMs = 3000;
/** A writer whose heartbeat does not change for this long is considered dead. */
const heartbeatTimeoutMs = 4 * heartbeatMs;
const lookEveryMs = 500;

export type Places = ReadonlyMap<StreamName, string | null>;

/** Returns undefined if the progress file is missing, damaged, or has another encryption key. */
async function stateOf(store: Storage, id: string): Promise<Partial<State> | undefined> {
  try {
    const bytes = await store.get(unfinishedOf(id));
    return bytes && ((JSON.parse(bytes.toString()) as Partial<State> | null) ?? undefined);
  } catch (error) {
    if (error instanceof SyntaxError || isRingraftError(error, 'CORRUPT')) return undefined;
    throw error;
  }
}

/** Reads the progress file of a backup that has no manifest. An interrupted removal leaves an empty object in it. */
export async function readMark(store: Storage, id: string): Promise<{ isRemoval: boolean; bases: readonly string[] }> {
  const state = await stateOf(store, id);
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

export class Unfinished {
  private saving: Promise<void> = Promise.resolve();
  private timer: Timer | undefined;

  private constructor(
    private readonly store: Storage,
    private state: State,
  ) {}

  static async begin(store: Storage, manifest: Omit<Manifest, 'files'>, cut: Cut): Promise<Unfinished> {
    // The first write already has a heartbeat, so that the backup never looks abandoned.
    const unfinished = new Unfinished(store, { manifest, cut, files: [], places: {}, beat: 0 });
    await unfinished.note(undefined, new Map());
    return unfinished;
  }

  /** Returns undefined if the backup has no valid progress file. */
  static async find(store: Storage, id: string): Promise<Unfinished | undefined> {
    const state = await stateOf(store, id);
    const isWhole = state?.manifest?.id === id && Array.isArray(state.cut?.copies) && Array.isArray(state.files);
    return isWhole && state.places !== undefined ? new Unfinished(store, state as State) : undefined;
  }

  /** Writes a heartbeat every few seconds, until `leave` or `forget`. */
  keep(clock: Clock): void {
    const beat = (): void => {
      this.state = { ...this.state, beat: (this.state.beat ?? 0) + 1 };
      // A failed write is ignored: the next heartbeat or `note` saves the state.
      this.save().catch(() => {});
      this.timer = clock.after(heartbeatMs, beat);
    };
    beat();
  }

  /** Stops and clears the heartbeat, so that another process can resume the backup at once. */
  async leave(): Promise<void> {
    this.timer?.cancel();
    const { beat: _, ...state } = this.state;
    this.state = state;
    await this.save().catch(() => {});
  }

  private save(): Promise<void> {
    const saved = this.saving.then(() => this.store.put(unfinishedOf(this.id), encodeJson(this.state)));
    this.saving = saved.catch(() => {});
    return saved;
  }

  /**
   * Waits to see whether the backup was abandoned. Returns true if so, and false if its progress file disappears.
   * Throws BUSY if its heartbeat advances.
   */
  async isLeft(clock: Clock): Promise<boolean> {
    const { beat } = this.state;
    if (beat === undefined) return true;
    for (const fromMs = clock.nowMs(); clock.nowMs() - fromMs < heartbeatTimeoutMs; await pause(clock, lookEveryMs)) {
      const now = await Unfinished.find(this.store, this.id);
      if (now === undefined) return false;
      if (now.state.beat === undefined) return true;
      if (now.state.beat === beat) continue;
      throw new RingraftError(
        'BUSY',
        `another kvctl is writing backup ${this.id} to this directory. Wait until it has finished`,
      );
    }
    return true;
  }

  get cut(): Cut {
    return this.state.cut;
  }

  get manifest(): Manifest {
    const { manifest, files } = this.state;
    return { ...manifest, files: [...files].sort((one, other) => (one.name < other.name ? -1 : 1)) };
  }

  get id(): string {
    return this.state.manifest.id;
  }

  placeOf(stream: StreamName): string | null | undefined {
    return this.state.places[stream];
  }

  /** Records a stored file and the new stream cursors, so that a resumed backup does not copy those lines again. */
  async note(file: BackupFile | undefined, places: Places): Promise<void> {
    const { state } = this;
    const files = file === undefined ? state.files : [...state.files, file];
    this.state = { ...state, files, places: { ...state.places, ...Object.fromEntries(places) } };
    await this.save();
  }

  /** Deletes the progress file, when the backup is complete or given up. */
  async forget(): Promise<void> {
    this.timer?.cancel();
    await this.saving;
    await this.store.delete(unfinishedOf(this.id)).catch(ignoreDenied);
  }
}

/** Writes a progress file with only a heartbeat, for a backup that cannot be resumed. */
export async function startHeartbeat(store: Storage, id: string, clock: Clock): Promise<{ stop(): Promise<void> }> {
  let timer: Timer | undefined;
  let saving: Promise<void> = Promise.resolve();
  const beat = (number: number): void => {
    saving = store.put(unfinishedOf(id), encodeJson({ beat: number }));
    // A failed write is ignored: the next heartbeat replaces it.
    saving.catch(() => {});
    timer = clock.after(heartbeatMs, () => beat(number + 1));
  };
  beat(0);
  await saving;
  return {
    async stop() {
      timer?.cancel();
      await saving.catch(() => {});
      await store.delete(unfinishedOf(id)).catch(ignoreDenied);
    },
  };
}

const beatOf = async (store: Storage, id: string): Promise<number | undefined> => (await stateOf(store, id))?.beat;

/** Whether a process is writing the backup, or has just finished it. */
export async function isBeingWritten(store: Storage, id: string, clock: Clock): Promise<boolean> {
  const beat = await beatOf(store, id);
  if (beat === undefined) return false;
  for (const fromMs = clock.nowMs(); clock.nowMs() - fromMs < heartbeatTimeoutMs; await pause(clock, lookEveryMs)) {
    if ((await beatOf(store, id)) !== beat) return true;
  }
  return false;
}

/**
 * Deletes the manifest first. If the removal is interrupted, the backup counts as unfinished, and the next `prune`
 * removes the rest.
 */
export async function removeBackup(store: Storage, id: string): Promise<void> {
  const [mark, manifest] = [unfinishedOf(id), manifestOf(id)];
  const others = (await store.list(fileOf(id, ''))).filter((name) => name !== mark && name !== manifest);
  await store.put(mark, encodeJson({})).catch((error: unknown) => {
    // A failed write is ignored: removing backups is the remedy for a full disk or quota, which S3 servers report in
    // many ways. Files without a progress file are still listed and pruned.
    if (!isRingraftError(error)) throw error;
  });
  for (const name of [manifest, ...others, mark]) await store.delete(name);
}
