/**
 * The order of work on one copy, and the look-ups that it needs.
 *
 * Invariants:
 * 1. Tasks run in the order of the calls, each once all that its keys hold is known.
 * 2. No key is read from the engine for a caller that has given up, or that would rather wait elsewhere.
 */
import type { ReadValue, StateMachine } from '../../../storage/state-machine/index.js';
import type { LookUps } from './look-ups.js';
import { nameOf, type ObjectKey } from './object-key.js';

/** The request that a task is for. */
export type Caller = {
  /** Asked when the task is next. A function that it returns is run in place of the task, and the task's keys are not read. */
  readonly instead: () => (() => void) | undefined;
};

type Task = { readonly keys: readonly ObjectKey[]; readonly run: () => void; readonly caller?: Caller | undefined };

export type CopyTasksParts = { readonly store: StateMachine; readonly lookUps: LookUps };

/** Thrown where memory does not know what a key holds. It has nothing to tell, and is cheap. */
const unknownKey = Object.freeze({ isUnknownKey: true });

const maxTasksTogether = 512;
const nothingLookedUp: ReadonlyMap<string, ReadValue> = new Map();

export class CopyTasks {
  isHeld = false;
  /** What the engine had of the keys of the running tasks, by name. */
  lookedUp = nothingLookedUp;
  private waiting: Task[] = [];
  private isLooking = false;

  constructor(
    private readonly parts: CopyTasksParts,
    private readonly owner: { readonly isGone: boolean },
  ) {}

  get isIdle(): boolean {
    return !this.isLooking && this.waiting.length === 0;
  }

  /** `run` finds all its keys before it changes anything, and may be called a second time where one was not known. */
  do(keys: readonly ObjectKey[], run: () => void, caller?: Caller): void {
    if (this.owner.isGone) return;
    if (!this.isIdle) {
      this.waiting.push({ keys, run, caller });
      return;
    }
    try {
      run();
    } catch (error) {
      if (error !== unknownKey) throw error;
      this.waiting.push({ keys, run, caller });
      this.lookUp();
    }
  }

  private lookUp(): void {
    const tasks: Task[] = [];
    // Those that memory knows as well: it may have let go of them when the others are there.
    const wanted = new Map<string, ObjectKey>();
    const keysNow = (maxKeys: number): readonly ObjectKey[] => {
      for (const task of this.waiting) {
        if (wanted.size >= maxKeys || tasks.length >= maxTasksTogether) break;
        const instead = task.caller?.instead();
        tasks.push(instead === undefined ? task : { keys: [], run: instead });
        if (instead === undefined) for (const key of task.keys) wanted.set(nameOf(key), key);
      }
      this.waiting.splice(0, tasks.length);
      return [...wanted.values()];
    };
    this.isLooking = true;
    this.parts.lookUps.find(keysNow, (values) => {
      this.lookedUp = new Map([...wanted.keys()].map((name, at) => [name, values[at]]));
      this.runAll(tasks);
      this.lookedUp = nothingLookedUp;
      if (!this.isHeld) this.release();
    });
  }

  private runAll(tasks: readonly Task[]): void {
    for (const [at, { run }] of tasks.entries()) {
      if (this.owner.isGone) return;
      if (this.isHeld) {
        this.waiting = [...tasks.slice(at), ...this.waiting];
        return;
      }
      run();
    }
  }

  /** What memory, or the look-up of this task, says; throws `unknownKey`. */
  storedValueOf(key: ObjectKey): ReadValue {
    const found = this.parts.store.getNow(key.bucketId, key.key, 0);
    if (typeof found === 'object') return found.value;
    const name = nameOf(key);
    if (!this.lookedUp.has(name)) throw unknownKey;
    return this.lookedUp.get(name);
  }

  /**
   * Resolves once nothing is under way. Until `release` is called nothing changes the copy but what is done within `alone`; everything else
   * waits.
   */
  hold(): Promise<void> {
    if (this.owner.isGone) return Promise.resolve();
    return new Promise((resolve) => {
      this.waiting.push({
        keys: [],
        run: () => {
          this.isHeld = true;
          resolve();
        },
      });
      if (!this.isLooking) this.lookUp();
    });
  }

  alone(keys: readonly ObjectKey[], run: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const names = keys.map(nameOf);
      const keysNow = (): readonly ObjectKey[] => keys;
      this.parts.lookUps.find(keysNow, (values) => {
        this.lookedUp = new Map(names.map((name, at) => [name, values[at]]));
        try {
          if (!this.owner.isGone) run();
          resolve();
        } catch (bug) {
          reject(bug as Error);
        } finally {
          this.lookedUp = nothingLookedUp;
        }
      });
    });
  }

  release(): void {
    this.isHeld = false;
    this.isLooking = false;
    if (this.waiting.length > 0 && !this.owner.isGone) this.lookUp();
  }
}
