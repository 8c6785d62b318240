/** Options of scans, finds and counts for the NATS API and the store, which serve a caller of their own. Symbols, because users have no use for them. */
import { RingraftError } from '../../base/index.js';

export const timeLeft = Symbol('time left');
export const onPassed = Symbol('on passed');

export type ScanHooks = {
  /**
   * For how many milliseconds the caller still waits. At 0 or less no further page is asked for. The time-outs are for each page, so
   * without this a scan goes on for as long as pages come.
   */
  readonly [timeLeft]?: () => number;
  /** The direct client has given all items up to this key or place of an index, which is no item itself. */
  readonly [onPassed]?: (place: Buffer) => void;
};

export const outOfTime = (): RingraftError =>
  new RingraftError('TIMEOUT', 'the time-out of the request passed before all keys were read');
