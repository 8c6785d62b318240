/**
 * Look-ups in the engine that say which keys do not read. The engine fails as a whole when one of the keys it is asked for lies in a
 * damaged block; the others are good, and whoever asked for them gets them.
 */
import { isRingraftError, messageOf, RingraftError } from '../../../base/index.js';
import type { Engine, Skipping } from '../../engine/index.js';

/** `damaged`: what is wrong, by the place of the key; those values are undefined. */
export type SoundReads = {
  readonly values: readonly (Buffer | undefined)[];
  readonly damaged: ReadonlyMap<number, Error>;
};

export const noDamage: ReadonlyMap<number, Error> = new Map();

export function readSoundly(
  engine: Engine,
  keys: readonly Buffer[],
  callback: (found: SoundReads) => void,
  skipping?: Skipping,
): void {
  const onFound: Parameters<Engine['getMany']>[1] = (error, values) => {
    if (error === undefined) callback({ values, damaged: noDamage });
    else new Search(engine, keys, callback, skipping).halve(0, keys.length, error);
  };
  engine.getMany(keys, onFound, skipping);
}

/** For a look-up of some of the keys: `placeOf` gives a key's place among all. */
export const skippingAt = (skipping: Skipping | undefined, placeOf: (at: number) => number): Skipping | undefined =>
  skipping && { maxBytes: skipping.maxBytes, onSkipped: (at, bytes) => skipping.onSkipped(placeOf(at), bytes) };

/** Finds out by halves: those that read are many, those that do not are few. */
class Search {
  private readonly values: (Buffer | undefined)[];
  private readonly damaged = new Map<number, Error>();
  private open = 0;

  constructor(
    private readonly engine: Engine,
    private readonly keys: readonly Buffer[],
    private readonly callback: (found: SoundReads) => void,
    private readonly skipping: Skipping | undefined,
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
    const onFound: Parameters<Engine['getMany']>[1] = (error, values) => {
      this.open--;
      if (error !== undefined) {
        this.halve(start, end, error);
        return;
      }
      for (const [at, value] of values.entries()) this.values[start + at] = value;
      if (this.open === 0) this.callback({ values: this.values, damaged: this.damaged });
    };
    this.engine.getMany(
      this.keys.slice(start, end),
      onFound,
      skippingAt(this.skipping, (at) => start + at),
    );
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
