/** How a call gets its `AbortSignal`, and the error with which it then ends. */
import { type Happened, RingraftError } from '../../base/index.js';

/** The internal option with which the store passes a call's `signal`. */
export const abortSignal = Symbol('abortSignal');
export type Abortable = { readonly [abortSignal]?: AbortSignal | undefined };

export const abortedError = (signal: AbortSignal, happened: Happened): RingraftError =>
  new RingraftError('CLOSED', 'the call was cancelled by its abort signal', { happened, cause: signal.reason });
