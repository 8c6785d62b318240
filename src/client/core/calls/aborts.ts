/** Aborts calls by their `AbortSignal`. */
import { type Happened, RingraftError } from '../../../base/index.js';
import type { Call } from './call.js';

export const abortedError = (signal: AbortSignal, happened: Happened): RingraftError =>
  new RingraftError('CLOSED', 'the caller gave up: the signal was aborted', { happened, cause: signal.reason });

/** The calls of each signal. A signal has one listener, because adding one takes time in proportion to their number. */
export class SignalListeners {
  private readonly entries = new Map<AbortSignal, { readonly calls: Set<Call>; readonly listener: () => void }>();

  constructor(private readonly onAbort: (signal: AbortSignal, calls: readonly Call[]) => void) {}

  get size(): number {
    return this.entries.size;
  }

  add(signal: AbortSignal, call: Call): void {
    let entry = this.entries.get(signal);
    if (entry === undefined) {
      const calls = new Set<Call>();
      entry = { calls, listener: () => this.onAbort(signal, [...calls]) };
      this.entries.set(signal, entry);
      signal.addEventListener('abort', entry.listener);
    }
    entry.calls.add(call);
  }

  remove(signal: AbortSignal, call: Call): void {
    const entry = this.entries.get(signal);
    if (!entry?.calls.delete(call) || entry.calls.size > 0) return;
    this.entries.delete(signal);
    signal.removeEventListener('abort', entry.listener);
  }
}
