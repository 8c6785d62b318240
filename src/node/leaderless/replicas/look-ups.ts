/**
 * What copies ask the engine for, gathered: a call costs as much as dozens of keys, and in a turn many copies ask for a key or two each. One call
 * at a time is under way, and meanwhile the next one gathers.
 *
 * A value's size is known only once it is read. So a call takes as many keys as would fit into `maxCallBytes` if all were as large as the
 * largest of the call before, and that number grows only step by step.
 */
import type { Clock } from '../../../base/index.js';
import type { ReadValue, StateMachine } from '../../../storage/state-machine/index.js';
import type { ObjectKey } from './object-key.js';

type Asked = {
  /** Told when the engine is about to be asked: more of them may have come by then. Only a single task may exceed `maxKeys`. */
  readonly keysNow: (maxKeys: number) => readonly ObjectKey[];
  readonly done: (values: readonly ReadValue[]) => void;
};

const maxCallBytes = 2 * 1024 * 1024;
const minCallKeys = 4;
const maxCallKeys = 128;

export class LookUps {
  private maxKeys = 2 * minCallKeys;
  private waiting: Asked[] = [];
  private isDue = false;

  constructor(private readonly parts: { readonly clock: Clock; readonly store: Pick<StateMachine, 'getMany'> }) {}

  /** What does not read counts as absent: the copy was told to doubt its clock. */
  find(keysNow: Asked['keysNow'], done: Asked['done']): void {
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
      const some = (this.waiting[keys.length] as Asked).keysNow(left);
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
