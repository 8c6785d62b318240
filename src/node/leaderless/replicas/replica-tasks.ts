/**
 * The task queue of one replica. It orders the tasks, and loads their keys from the engine.
 *
 * Invariants:
 * 1. Tasks run in call order, each once the objects of all its keys are in memory.
 * 2. No key is read from the engine for a request that has timed out, or that has to queue for admission first.
 */
import type { ReadValue, StateMachine } from '../../../storage/state-machine/index.js';
import { nameOf, type ObjectKey } from './object-key.js';
import type { ReadBatcher } from './read-batcher.js';

/** The request that a task serves. */
export type Caller = {
  /**
   * Called when the task is next. If it returns a function, that runs in place of the task, and the task's keys are not
   * read.
   */
  readonly instead: () => (() => void) | undefined;
};

type Task = { readonly keys: readonly ObjectKey[]; readonly run: () => void; readonly caller?: Caller | undefined };

export type ReplicaTasksParts = { readonly store: StateMachine; readonly lookUps: ReadBatcher };

/** Thrown when a key's object is not in memory. It is not an Error, so throwing it is cheap. */
const unknownKey = Object.freeze({ isUnknownKey: true });

const maxTasksTogether = 512;
const nothingLookedUp: ReadonlyMap<string, ReadValue> = new Map();

export class ReplicaTasks {
  isHeld = false;
  /** The values that the engine returned for the running tasks, by key name. */
  lookedUp = nothingLookedUp;
  private waiting: Task[] = [];
  private isLooking = false;

  constructor(
    private readonly parts: ReplicaTasksParts,
    private readonly owner: { readonly isGone: boolean },
  ) {}

  get isIdle(): boolean {
    return !this.isLooking && this.waiting.length === 0;
  }

  /**
   * Runs or queues a task. `run` must read all its keys before it changes anything, because it is restarted if one is
   * not in memory.
   */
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
    // Cached keys are included, because they may be evicted before the lookup returns.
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

  /** Returns the value from the cache or from this task's lookup. Throws `unknownKey` if neither has it. */
  storedValueOf(key: ObjectKey): ReadValue {
    const found = this.parts.store.getNow(key.bucketId, key.key, 0);
    if (typeof found === 'object') return found.value;
    const name = nameOf(key);
    if (!this.lookedUp.has(name)) throw unknownKey;
    return this.lookedUp.get(name);
  }

  /**
   * Takes exclusive access, and resolves once the earlier tasks have finished. Until `release` is called, only `alone`
   * changes the replica, and other tasks wait.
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
