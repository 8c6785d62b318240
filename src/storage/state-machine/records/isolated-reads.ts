/**
 * Engine lookups that isolate damaged keys. The engine fails a whole multi-key lookup if one key is in a damaged block.
 * These functions still return the values of the other keys.
 */
import { isFileLimitError, isRingraftError, messageOf, RingraftError } from '../../../base/index.js';
import type { Engine, SkipLargeValues } from '../../engine/index.js';

/** `errorsByIndex` maps the index of each unreadable key to its error. The values of those keys are undefined. */
export type IsolatedReads = {
  readonly values: readonly (Buffer | undefined)[];
  readonly errorsByIndex: ReadonlyMap<number, Error>;
};

export const noDamage: ReadonlyMap<number, Error> = new Map();

export function readIsolatingDamage(
  engine: Engine,
  keys: readonly Buffer[],
  callback: (result: IsolatedReads) => void,
  skipLarge?: SkipLargeValues,
): void {
  const onRead: Parameters<Engine['getMany']>[1] = (error, values) => {
    if (error === undefined) callback({ values, errorsByIndex: noDamage });
    else new DamagedKeySearch(engine, keys, callback, skipLarge).bisect(0, keys.length, error);
  };
  engine.getMany(keys, onRead, skipLarge);
}

/**
 * Adapts `skipLarge` to a lookup of a subset of the keys. `originalIndexOf` maps an index in the subset to the original index.
 */
export const remapSkipped = (
  skipLarge: SkipLargeValues | undefined,
  originalIndexOf: (index: number) => number,
): SkipLargeValues | undefined =>
  skipLarge && {
    maxBytes: skipLarge.maxBytes,
    onSkipped: (index, bytes) => skipLarge.onSkipped(originalIndexOf(index), bytes),
  };

/** Finds the damaged keys by bisection, on the assumption that they are few. */
class DamagedKeySearch {
  private readonly values: (Buffer | undefined)[];
  private readonly errorsByIndex = new Map<number, Error>();
  private pendingReads = 0;

  constructor(
    private readonly engine: Engine,
    private readonly keys: readonly Buffer[],
    private readonly callback: (result: IsolatedReads) => void,
    private readonly skipLarge: SkipLargeValues | undefined,
  ) {
    this.values = new Array<Buffer | undefined>(keys.length).fill(undefined);
  }

  bisect(start: number, end: number, error: Error): void {
    if (end - start > 1) {
      const middle = (start + end) >>> 1;
      this.readRange(start, middle);
      this.readRange(middle, end);
    } else this.errorsByIndex.set(start, error);
    if (this.pendingReads === 0) this.callback({ values: this.values, errorsByIndex: this.errorsByIndex });
  }

  private readRange(start: number, end: number): void {
    this.pendingReads++;
    const onRead: Parameters<Engine['getMany']>[1] = (error, values) => {
      this.pendingReads--;
      if (error !== undefined) {
        this.bisect(start, end, error);
        return;
      }
      for (const [index, value] of values.entries()) this.values[start + index] = value;
      if (this.pendingReads === 0) this.callback({ values: this.values, errorsByIndex: this.errorsByIndex });
    };
    this.engine.getMany(
      this.keys.slice(start, end),
      onRead,
      remapSkipped(this.skipLarge, (index) => start + index),
    );
  }
}

/** Looks up keys that are all required. Rejects with CORRUPT if any is unreadable. */
export const readAllOrThrow = (
  engine: Pick<Engine, 'getMany'>,
  keys: readonly Buffer[],
): Promise<readonly (Buffer | undefined)[]> =>
  new Promise((resolve, reject) => {
    engine.getMany(keys, (error, values) => (error === undefined ? resolve(values) : reject(unreadableError(error))));
  });

/**
 * The error for data that the engine does not return as it was written. Other CORRUPT errors are for data that is
 * readable but invalid.
 */
export const unreadableError = (cause: Error | string): RingraftError =>
  new RingraftError(
    'CORRUPT',
    `the stored data ${isFileLimitError(cause) ? 'cannot be read' : 'is damaged'}: ${messageOf(cause)}`,
    {
      cause,
      fields: { isUnreadable: true },
    },
  );

export const isUnreadable = (error: unknown): boolean =>
  isRingraftError(error, 'CORRUPT') && error.fields.isUnreadable === true;
