/** What the console works with. */
import type { Clock } from '../../base/index.js';
import type { ChangePage, Watched } from '../../client/connection/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { Words } from './cluster-news.js';

export type BusyKeys = {
  /** The busiest first. */
  readonly keys: readonly {
    readonly key: Buffer;
    readonly bucket: string;
    readonly readsPerSecond: number;
    readonly writesPerSecond: number;
  }[];
  readonly advice: readonly string[];
};

export type ConsoleParts = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  /** Most that an operation may take. */
  readonly timeoutMs: number;
  readonly words: Words;
  /** What there is, then each change, until the signal is aborted. */
  readonly changes: (watched: Watched, signal: AbortSignal) => AsyncIterable<ChangePage>;
  /** Which keys are asked for most, and what helps. */
  readonly busyKeys: () => Promise<BusyKeys>;
};
