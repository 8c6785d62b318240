/** How far a backup has come, kept beside its files: so it can be gone on with for as long as the nodes have the copies. */
import { type Clock, isRingraftError, pause, RingraftError, type Timer } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import type { Cut } from './cut.js';
import { type BackupFile, encodeJson, fileOf, type Manifest, manifestOf, unfinishedOf } from './manifest.js';

/** What is copied, from one end to the other. */
export type StreamName = string;

type State = {
  readonly manifest: Omit<Manifest, 'files'>;
  readonly cut: Cut;
  readonly files: readonly BackupFile[];
  /** Where to go on; null: it is done. */
  readonly places: Readonly<Record<StreamName, string | null>>;
  /** Rises while somebody is at it; absent: nobody is. */
  readonly beat?: number;
};

const beatEveryMs = 3000;
/** Whose beat is the same for so long has died. */
const silentMs = 4 * beatEveryMs;
const lookEveryMs = 500;

export type Places = ReadonlyMap<StreamName, string | null>;

/** undefined: there is no mark, or it is damaged or has another key. */
async function stateOf(store: Storage, id: string): Promise<Partial<State> | undefined> {
  try {
    const bytes = await store.get(unfinishedOf(id));
    return bytes && ((JSON.parse(bytes.toString()) as Partial<State> | null) ?? undefined);
  } catch (error) {
    if (error instanceof SyntaxError || isRingraftError(error, 'CORRUPT')) return undefined;
    throw error;
  }
}

/** What the mark of a backup without a manifest says. A removal leaves an empty object. */
export async function readMark(store: Storage, id: string): Promise<{ isRemoval: boolean; bases: readonly string[] }> {
  const state = await stateOf(store, id);
  const bases = state?.manifest?.bases;
  return { isRemoval: JSON.stringify(state) === '{}', bases: Array.isArray(bases) ? bases : [] };
}

/** For deletes that only tidy up: a storage that refuses deletes still takes backups. What is left is harmless, and `prune` finds it. */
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
    // Somebody is at it from the first moment on.
    const unfinished = new Unfinished(store, { manifest, cut, files: [], places: {}, beat: 0 });
    await unfinished.note(undefined, new Map());
    return unfinished;
  }

  /** undefined: there is none of this name, or it does not read. */
  static async find(store: Storage, id: string): Promise<Unfinished | undefined> {
    const state = await stateOf(store, id);
    const isWhole = state?.manifest?.id === id && Array.isArray(state.cut?.copies) && Array.isArray(state.files);
    return isWhole && state.places !== undefined ? new Unfinished(store, state as State) : undefined;
  }

  /** Says every few seconds that somebody is at it, until `leave`. */
  keep(clock: Clock): void {
    const beat = (): void => {
      this.state = { ...this.state, beat: (this.state.beat ?? 0) + 1 };
      // What a beat could not say the next one does; a file's note says it as well.
      this.save().catch(() => {});
      this.timer = clock.after(beatEveryMs, beat);
    };
    beat();
  }

  /** It can be gone on with at once. */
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

  /** Resolves once nobody is at it: true: it is still there. BUSY: somebody is, and goes on. */
  async isLeft(clock: Clock): Promise<boolean> {
    const { beat } = this.state;
    if (beat === undefined) return true;
    for (const fromMs = clock.nowMs(); clock.nowMs() - fromMs < silentMs; await pause(clock, lookEveryMs)) {
      const now = await Unfinished.find(this.store, this.id);
      if (now === undefined) return false;
      if (now.state.beat === undefined) return true;
      if (now.state.beat === beat) continue;
      throw new RingraftError('BUSY', `backup ${this.id} is being taken at this moment, by another kvctl`);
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

  /** A file is there, and what it has of these streams need not be copied again. */
  async note(file: BackupFile | undefined, places: Places): Promise<void> {
    const { state } = this;
    const files = file === undefined ? state.files : [...state.files, file];
    this.state = { ...state, files, places: { ...state.places, ...Object.fromEntries(places) } };
    await this.save();
  }

  /** It is whole, or given up. */
  async forget(): Promise<void> {
    this.timer?.cancel();
    await this.saving;
    await this.store.delete(unfinishedOf(this.id)).catch(ignoreDenied);
  }
}

/** Says every few seconds that somebody is at a backup that nobody else can go on with. */
export async function markUnderWay(store: Storage, id: string, clock: Clock): Promise<{ stop(): Promise<void> }> {
  let timer: Timer | undefined;
  let saving: Promise<void> = Promise.resolve();
  const beat = (number: number): void => {
    saving = store.put(unfinishedOf(id), encodeJson({ beat: number }));
    // What one beat could not say the next one does.
    saving.catch(() => {});
    timer = clock.after(beatEveryMs, () => beat(number + 1));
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

/** Whether somebody is at it, or has finished it just now. */
export async function isUnderWay(store: Storage, id: string, clock: Clock): Promise<boolean> {
  const beat = await beatOf(store, id);
  if (beat === undefined) return false;
  for (const fromMs = clock.nowMs(); clock.nowMs() - fromMs < silentMs; await pause(clock, lookEveryMs)) {
    if ((await beatOf(store, id)) !== beat) return true;
  }
  return false;
}

/** Where that is broken off, it is not finished from then on, and the next `prune` removes the rest. */
export async function removeBackup(store: Storage, id: string): Promise<void> {
  const [mark, manifest] = [unfinishedOf(id), manifestOf(id)];
  const others = (await store.list(fileOf(id, ''))).filter((name) => name !== mark && name !== manifest);
  await store.put(mark, encodeJson({})).catch((error: unknown) => {
    // Removing backups is the way out of a full disk or quota, which S3 servers report in many ways. Files without a mark are listed and removed too.
    if (!isRingraftError(error)) throw error;
  });
  for (const name of [manifest, ...others, mark]) await store.delete(name);
}
