/**
 * The task queue of one replica. It orders the tasks, and loads their keys from the engine.
 *
 * Invariants:
 * 1. Tasks run in call order, each once the objects that it reads are in memory.
 * 2. No key is read from the engine for a request that has timed out, or that has to queue for admission first.
 */
import type { LeaderlessStore, PointReadResult } from '../../../storage/state-machine/index.js';
import { keyNameOf, type ObjectKey } from './object-key.js';
import type { ReadBatcher } from './read-batcher.js';

/** The request that a task serves. */
export type TaskCaller = {
  /**
   * Called when the task is next. If it returns a function, that runs in place of the task, and the task's keys are not
   * read. Otherwise it may be called again.
   */
  readonly preempt: () => (() => void) | undefined;
};

type Task = { readonly keys: readonly ObjectKey[]; readonly run: () => void; readonly caller?: TaskCaller | undefined };

export type ReplicaTasksDeps = { readonly store: LeaderlessStore; readonly readBatcher: ReadBatcher };

/** Thrown when a key's object is not in memory. It is not an Error, so throwing it is cheap. */
const keyNotLoaded = Object.freeze({ isUnknownKey: true });

const maxTasksPerBatch = 512;
const noLoadedValues: ReadonlyMap<string, PointReadResult> = new Map();

/** Returns false if the task needs a key that is not in memory. */
function tryRun(run: Task['run']): boolean {
  try {
    run();
    return true;
  } catch (error) {
    if (error !== keyNotLoaded) throw error;
    return false;
  }
}

export class ReplicaTasks {
  isLocked = false;
  /** The values that the engine returned for the running tasks, by key name. */
  loadedValues = noLoadedValues;
  private queuedTasks: Task[] = [];
  private isLoading = false;

  constructor(
    private readonly deps: ReplicaTasksDeps,
    private readonly owner: { readonly isRemoved: boolean },
  ) {}

  get isIdle(): boolean {
    return !this.isLoading && this.queuedTasks.length === 0;
  }

  /**
   * Runs or queues a task. `run` must read all its keys before it changes anything, because it is restarted if one is
   * not in memory.
   */
  schedule(keys: readonly ObjectKey[], run: () => void, caller?: TaskCaller): void {
    if (this.owner.isRemoved) return;
    const { isIdle } = this;
    if (isIdle && tryRun(run)) return;
    this.queuedTasks.push({ keys, run, caller });
    if (isIdle) this.loadKeys();
  }

  private loadKeys(): void {
    const tasks: Task[] = [];
    // Cached keys are included, because they may be evicted before the lookup returns.
    const keysToLoad = new Map<string, ObjectKey>();
    const collectKeys = (maxKeys: number): readonly ObjectKey[] => {
      for (const task of this.queuedTasks) {
        if (keysToLoad.size >= maxKeys || tasks.length >= maxTasksPerBatch) break;
        const substitute = task.caller?.preempt();
        tasks.push(substitute === undefined ? task : { keys: [], run: substitute });
        if (substitute === undefined) for (const key of task.keys) keysToLoad.set(keyNameOf(key), key);
      }
      this.queuedTasks.splice(0, tasks.length);
      return [...keysToLoad.values()];
    };
    this.isLoading = true;
    this.deps.readBatcher.enqueue(collectKeys, (values) => {
      this.loadedValues = new Map([...keysToLoad.keys()].map((name, index) => [name, values[index]]));
      this.runAll(tasks);
      this.loadedValues = noLoadedValues;
      this.runUntilLookup();
      if (!this.isLocked) this.unlock();
    });
  }

  private runAll(tasks: readonly Task[]): void {
    for (const [index, { run }] of tasks.entries()) {
      if (this.owner.isRemoved) return;
      if (this.isLocked) {
        this.queuedTasks = [...tasks.slice(index), ...this.queuedTasks];
        return;
      }
      run();
    }
  }

  /** An overwrite needs no lookup. If each queued one had one, the queue would never drain under load. */
  private runUntilLookup(): void {
    const maxCount = Math.min(this.queuedTasks.length, maxTasksPerBatch);
    let count = 0;
    for (; count < maxCount && !this.isLocked && !this.owner.isRemoved; count++) {
      const { run, caller } = this.queuedTasks[count] as Task;
      if (!tryRun(caller?.preempt() ?? run)) break;
    }
    this.queuedTasks.splice(0, count);
  }

  /** Returns the value from the cache or from this task's lookup. Throws `keyNotLoaded` if neither has it. */
  storedValueOf(key: ObjectKey): PointReadResult {
    const cached = this.deps.store.getCached(key.bucketId, key.key, 0);
    if (typeof cached === 'object') return cached.value;
    const name = keyNameOf(key);
    if (!this.loadedValues.has(name)) throw keyNotLoaded;
    return this.loadedValues.get(name);
  }

  /**
   * Takes exclusive access, and resolves once the earlier tasks have finished. Until `unlock` is called, only `runExclusive`
   * changes the replica, and other tasks wait.
   */
  lock(): Promise<void> {
    if (this.owner.isRemoved) return Promise.resolve();
    return new Promise((resolve) => {
      this.queuedTasks.push({
        keys: [],
        run: () => {
          this.isLocked = true;
          resolve();
        },
      });
      if (!this.isLoading) this.loadKeys();
    });
  }

  runExclusive(keys: readonly ObjectKey[], run: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const names = keys.map(keyNameOf);
      const collectKeys = (): readonly ObjectKey[] => keys;
      this.deps.readBatcher.enqueue(collectKeys, (values) => {
        this.loadedValues = new Map(names.map((name, index) => [name, values[index]]));
        try {
          if (!this.owner.isRemoved) run();
          resolve();
        } catch (error) {
          reject(error as Error);
        } finally {
          this.loadedValues = noLoadedValues;
        }
      });
    });
  }

  unlock(): void {
    this.isLocked = false;
    this.isLoading = false;
    if (this.queuedTasks.length > 0 && !this.owner.isRemoved) this.loadKeys();
  }
}
