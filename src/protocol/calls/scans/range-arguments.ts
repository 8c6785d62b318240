/** Captures the arguments of scans, finds and counts, which read them again for every page. */
import { checkedOptions, type KnownOptions } from '../../../base/index.js';
import { type Abortable, abortSignal } from '../aborts.js';
import { type CaptureMode, captureFields } from '../options/capture.js';
import { type ScanHooks, timeLeft } from './scan-hooks.js';

/** Throws BAD_REQUEST. */
export function copyCheckedRangeOptions<Options extends object>(
  options: Options,
  knownOptions: KnownOptions,
  capture: CaptureMode = 'all',
): Options {
  const validOptions = checkedOptions(options, knownOptions);
  const captured: Options & { readonly filter?: unknown } =
    capture === 'all' ? captureFields(validOptions) : { ...validOptions };
  return Array.isArray(captured.filter) ? { ...captured, filter: [...captured.filter] } : captured;
}

/**
 * Calls `create` now, since the body of a generator runs only when its first item is requested. An invalid argument is
 * still thrown by the loop.
 */
export function startEagerly<Item>(create: () => AsyncGenerator<Item>): AsyncGenerator<Item> {
  try {
    return create();
  } catch (error) {
    return (async function* () {
      yield await Promise.reject<Item>(error);
    })();
  }
}

/** The options with which a scan, find or count sends no request after the signal is aborted. */
export const abortableScanOptions = (signal: AbortSignal | undefined): ScanHooks & Abortable =>
  signal === undefined
    ? {}
    : { [abortSignal]: signal, [timeLeft]: () => (signal.aborted ? 0 : Number.POSITIVE_INFINITY) };

export const abortSignalOf = (options: object): AbortSignal | undefined => (options as Abortable)[abortSignal];

/** The options of a single-key call that is aborted with the scan that needs it. */
export const inheritAbortSignal = (options: object): object => ({ [abortSignal]: abortSignalOf(options) });
