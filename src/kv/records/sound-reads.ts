/**
 * Look-ups in the engine that say which keys do not read. The engine fails as a whole when one of the keys it is asked for lies in a
 * damaged block; the others are good, and whoever asked for them gets them.
 */
import { isRingraftError, messageOf, RingraftError } from '../../base/index.js';
import type { Engine } from '../../engine/index.js';

/** `damaged`: what is wrong, by the place of the key; those values are undefined. */
export type SoundReads = {
  readonly values: readonly (Buffer | undefined)[];
  readonly damaged: ReadonlyMap<number, Error>;
};

export const noDamage: ReadonlyMap<number, Error> = new Map();

export function readSoundly(engine: Engine, keys: readonly Buffer[], callback: (found: SoundReads) => void): void {
  engine.getMany(keys, (error, values) => {
    if (error === undefined) callback({ values, damaged: noDamage });
    else new Search(engine, keys, callback).halve(0, keys.length, error);
  });
}

/** Finds out by halves: those that read are many, those that do not are few. */
class Search {
  private readonly values: (Buffer | undefined)[];
  private readonly damaged = new Map<number, Error>();
  private open = 0;

  constructor(
    private readonly engine: Engine,
    private readonly keys: readonly Buffer[],
    private readonly callback: (found: SoundReads) => void,
  ) {
    this.values = new Array<Buffer | undefined>(keys.length).fill(undefined);
  }

  halve(start: number, end: number, error: Error): void {
    if (end - start > 1) {
      const middle = (start + end) >>> 1;
      this.ask(start, middle);
      this.ask(middle, end);
    } else this.damaged.set(start, error);
    if (this.open === 0) this.callback({ values: this.values, damaged: this.damaged });
  }

  private ask(start: number, end: number): void {
    this.open++;
    this.engine.getMany(this.keys.slice(start, end), (error, values) => {
      this.open--;
      if (error !== undefined) {
        this.halve(start, end, error);
        return;
      }
      for (const [at, value] of values.entries()) this.values[start + at] = value;
      if (this.open === 0) this.callback({ values: this.values, damaged: this.damaged });
    });
  }
}

/** The same where each of the keys is needed: rejects with CORRUPT when one does not read. */
export const readAllSoundly = (
  engine: Pick<Engine, 'getMany'>,
  keys: readonly Buffer[],
): Promise<readonly (Buffer | undefined)[]> =>
  new Promise((resolve, reject) => {
    engine.getMany(keys, (error, values) => (error === undefined ? resolve(values) : reject(unreadable(error))));
  });

/** The engine does not hold what was written to it. Other errors of code CORRUPT are of data that read well and make no sense. */
export const unreadable = (cause: Error | string): RingraftError =>
  new RingraftError('CORRUPT', `the state does not read as it was written: ${messageOf(cause)}`, {
    cause,
    fields: { isUnreadable: true },
  });

export const isUnreadable = (error: unknown): boolean =>
  isRingraftError(error, 'CORRUPT') && error.fields.isUnreadable === true;
