/**
 * Engine lookups that isolate damaged keys. The engine fails a whole multi-key lookup if one key is in a damaged block.
 * These functions still return the values of the other keys.
 */
import { isRingraftError, messageOf, RingraftError } from '../../../base/index.js';
import type { Engine, Skipping } from '../../engine/index.js';

/** `damaged` maps the index of each unreadable key to its error. The values of those keys are undefined. */
export type IsolatedReads = {
  readonly values: readonly (Buffer | undefined)[];
  readonly damaged: ReadonlyMap<number, Error>;
};

export const noDamage: ReadonlyMap<number, Error> = new Map();

export function readSoundly(
  engine: Engine,
  keys: readonly Buffer[],
  callback: (found: IsolatedReads) => void,
  skipping?: Skipping,
): void {
  const onFound: Parameters<Engine['getMany']>[1] = (error, values) => {
    if (error === undefined) callback({ values, damaged: noDamage });
    else new Search(engine, keys, callback, skipping).halve(0, keys.length, error);
  };
  engine.getMany(keys, onFound, skipping);
}

/**
 * Adapts `skipping` to a lookup of a subset of the keys. `placeOf` maps an index in the subset to the original index.
 */
export const skippingAt = (skipping: Skipping | undefined, placeOf: (at: number) => number): Skipping | undefined =>
  skipping && { maxBytes: skipping.maxBytes, onSkipped: (at, bytes) => skipping.onSkipped(placeOf(at), bytes) };

/** Finds the damaged keys by bisection, on the assumption that they are few. */
class Search {
  private readonly values: (Buffer | undefined)[];
  private readonly damaged = new Map<number, Error>();
  private open = 0;

  constructor(
    private readonly engine: Engine,
    private readonly keys: readonly Buffer[],
    private readonly callback: (found: IsolatedReads) => void,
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

/** Looks up keys that are all required. Rejects with CORRUPT if any is unreadable. */
export const readAllSoundly = (
  engine: Pick<Engine, 'getMany'>,
  keys: readonly Buffer[],
): Promise<readonly (Buffer | undefined)[]> =>
  new Promise((resolve, reject) => {
    engine.getMany(keys, (error, values) => (error === undefined ? resolve(values) : reject(unreadable(error))));
  });

/**
 * The error for data that the engine does not return as it was written. Other CORRUPT errors are for data that is
 * readable but invalid.
 */
export const unreadable = (cause: Error | string): RingraftError =>
  new RingraftError('CORRUPT', `the stored data is damaged: ${messageOf(cause)}`, {
    cause,
    fields: { isUnreadable: true },
  });

export const isUnreadable = (error: unknown): boolean =>
  isRingraftError(error, 'CORRUPT') && error.fields.isUnreadable === true;
