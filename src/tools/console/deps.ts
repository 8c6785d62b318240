/** The dependencies of the console server. */
import type { Clock } from '../../base/index.js';
import type { ChangePage, WatchedKeyRange } from '../../client/connection/index.js';
import type { DirectClient } from '../../client/direct/index.js';
import type { HealthFinding } from '../health/index.js';

/** Formats a health finding as a message. */
export type FormatFinding = (finding: HealthFinding) => string;

export type HotKeysReport = {
  /** The hot keys, busiest first. */
  readonly keys: readonly {
    readonly key: Buffer;
    readonly bucket: string;
    readonly readsPerSecond: number;
    readonly writesPerSecond: number;
  }[];
  readonly advice: readonly string[];
};

export type ConsoleDeps = {
  readonly client: DirectClient;
  readonly clock: Clock;
  /** The timeout of one operation. */
  readonly timeoutMs: number;
  readonly formatFinding: FormatFinding;
  /** Watches keys: yields the existing ones, then each change, until the signal is aborted. */
  readonly changes: (watchTarget: WatchedKeyRange, signal: AbortSignal) => AsyncIterable<ChangePage>;
  /** Fetches the hot keys and the advice about them. */
  readonly fetchHotKeys: () => Promise<HotKeysReport>;
};

/** The timeout of a request to all nodes. It is short, because an unresponsive node delays the whole response. */
export const nodeTimeoutMs = 3000;
