/** Captures the arguments of scans, finds and counts, which read them again for every page. */
import { checkedOptions, type KnownOptions } from '../../base/index.js';
import { type Capture, captureFields } from './capture.js';
import { type Abortable, abortSignal } from './core-client.js';
import { type ScanHooks, timeLeft } from './scan-hooks.js';

/** Throws BAD_REQUEST. */
export function captureRange<Options extends object>(
  options: Options,
  known: KnownOptions,
  capture: Capture = 'all',
): Options {
  const checked = checkedOptions(options, known);
  const own: Options & { readonly filter?: unknown } = capture === 'all' ? captureFields(checked) : { ...checked };
  return Array.isArray(own.filter) ? { ...own, filter: [...own.filter] } : own;
}

/**
 * Calls `create` now, since the body of a generator runs only when its first item is requested. An invalid argument is
 * still thrown by the loop.
 */
export function eagerly<Item>(create: () => AsyncGenerator<Item>): AsyncGenerator<Item> {
  try {
    return create();
  } catch (error) {
    return (async function* () {
      yield await Promise.reject<Item>(error);
    })();
  }
}

/** The options with which a scan, find or count sends no request after the signal is aborted. */
export const untilAborted = (signal: AbortSignal | undefined): ScanHooks & Abortable =>
  signal === undefined
    ? {}
    : { [abortSignal]: signal, [timeLeft]: () => (signal.aborted ? 0 : Number.POSITIVE_INFINITY) };

export const signalIn = (options: object): AbortSignal | undefined => (options as Abortable)[abortSignal];

/** The options of a single-key call that is aborted with the scan that needs it. */
export const abortedWith = (options: object): object => ({ [abortSignal]: signalIn(options) });
