/**
 * Batches the engine reads of all replicas. One engine call costs as much as dozens of keys, and many replicas each
 * need a key or two per event loop turn. One call is in flight at a time, while the next one accumulates.
 *
 * The size of a value is known only after it is read. So a call takes as many keys as would fit into `maxCallBytes` if
 * each were as large as the largest value of the previous call, and that number at most doubles per call.
 */
import type { Clock } from '../../../base/index.js';
import type { LeaderlessStore, PointReadResult } from '../../../storage/state-machine/index.js';
import type { ObjectKey } from './object-key.js';

type QueuedRead = {
  /**
   * Called just before the engine call, so that it can include keys that arrived meanwhile. Only a single task may
   * exceed `maxKeys`.
   */
  readonly collectKeys: (maxKeys: number) => readonly ObjectKey[];
  readonly done: (values: readonly PointReadResult[]) => void;
};

const maxCallBytes = 2 * 1024 * 1024;
const minCallKeys = 4;
const maxCallKeys = 128;

export class ReadBatcher {
  private maxKeys = 2 * minCallKeys;
  private queuedReads: QueuedRead[] = [];
  private isScheduled = false;
  private isStopped = false;

  constructor(private readonly deps: { readonly clock: Clock; readonly store: Pick<LeaderlessStore, 'getMany'> }) {}

  /** An unreadable value is returned as absent. Its replica has already been marked as damaged. */
  enqueue(collectKeys: QueuedRead['collectKeys'], done: QueuedRead['done']): void {
    this.queuedReads.push({ collectKeys, done });
    if (this.isScheduled) return;
    this.isScheduled = true;
    this.deps.clock.defer(() => this.readBatch());
  }

  /** Abandons all reads, because the tasks that wait for them would write to a log that is about to close. */
  stop(): void {
    this.isStopped = true;
  }

  private adaptBatchSize(values: readonly PointReadResult[]): void {
    const largestBytes = values.reduce((bytes, stored) => Math.max(bytes, stored?.value.length ?? 0), 1);
    const grownLimit = values.length >= this.maxKeys ? 2 * this.maxKeys : this.maxKeys;
    this.maxKeys = Math.max(minCallKeys, Math.min(maxCallKeys, grownLimit, Math.floor(maxCallBytes / largestBytes)));
  }

  private readBatch(): void {
    const keys: (readonly ObjectKey[])[] = [];
    for (let remaining = this.maxKeys; remaining > 0 && keys.length < this.queuedReads.length;) {
      const readKeys = (this.queuedReads[keys.length] as QueuedRead).collectKeys(remaining);
      keys.push(readKeys);
      remaining -= readKeys.length;
    }
    const reads = this.queuedReads.splice(0, keys.length);
    this.deps.store.getMany(keys.flat(), 0, (_, values) => {
      if (this.isStopped) return;
      this.adaptBatchSize(values);
      if (this.queuedReads.length > 0) this.readBatch();
      else this.isScheduled = false;
      let from = 0;
      for (const [index, { done }] of reads.entries()) {
        const to = from + (keys[index]?.length ?? 0);
        done(values.slice(from, to));
        from = to;
      }
    });
  }
}
