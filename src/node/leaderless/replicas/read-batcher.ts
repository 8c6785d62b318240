/**
 * Batches the engine reads of all replicas. One engine call costs as much as dozens of keys, and many replicas each
 * need a key or two per event loop turn. One call is in flight at a time, while the next one accumulates.
 *
 * The size of a value is known only after it is read. So a call takes as many keys as would fit into `maxCallBytes` if
 * each were as large as the largest value of the previous call, and that number at most doubles per call.
 */
import type { Clock } from '../../../base/index.js';
import type { ReadValue, StateMachine } from '../../../storage/state-machine/index.js';
import type { ObjectKey } from './object-key.js';

type QueuedRead = {
  /**
   * Called just before the engine call, so that it can include keys that arrived meanwhile. Only a single task may
   * exceed `maxKeys`.
   */
  readonly keysNow: (maxKeys: number) => readonly ObjectKey[];
  readonly done: (values: readonly ReadValue[]) => void;
};

const maxCallBytes = 2 * 1024 * 1024;
const minCallKeys = 4;
const maxCallKeys = 128;

export class ReadBatcher {
  private maxKeys = 2 * minCallKeys;
  private waiting: QueuedRead[] = [];
  private isDue = false;

  constructor(private readonly parts: { readonly clock: Clock; readonly store: Pick<StateMachine, 'getMany'> }) {}

  /** An unreadable value is returned as absent. Its replica has already been marked as damaged. */
  find(keysNow: QueuedRead['keysNow'], done: QueuedRead['done']): void {
    this.waiting.push({ keysNow, done });
    if (this.isDue) return;
    this.isDue = true;
    this.parts.clock.defer(() => this.look());
  }

  private adapt(values: readonly ReadValue[]): void {
    const largest = values.reduce((bytes, found) => Math.max(bytes, found?.value.length ?? 0), 1);
    const grown = values.length >= this.maxKeys ? 2 * this.maxKeys : this.maxKeys;
    this.maxKeys = Math.max(minCallKeys, Math.min(maxCallKeys, grown, Math.floor(maxCallBytes / largest)));
  }

  private look(): void {
    const keys: (readonly ObjectKey[])[] = [];
    for (let left = this.maxKeys; left > 0 && keys.length < this.waiting.length; ) {
      const some = (this.waiting[keys.length] as QueuedRead).keysNow(left);
      keys.push(some);
      left -= some.length;
    }
    const asked = this.waiting.splice(0, keys.length);
    this.parts.store.getMany(keys.flat(), 0, (_, values) => {
      this.adapt(values);
      if (this.waiting.length > 0) this.look();
      else this.isDue = false;
      let from = 0;
      for (const [at, { done }] of asked.entries()) {
        const to = from + (keys[at]?.length ?? 0);
        done(values.slice(from, to));
        from = to;
      }
    });
  }
}
