/** Aborts calls by their `AbortSignal`. */

import type { Call } from '../../../protocol/calls/index.js';
import { addAbortListener, removeAbortListener } from '../../../protocol/calls/index.js';

/** The calls of each signal, which are aborted together. */
export class CallsByAbortSignal {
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
      addAbortListener(signal, entry.listener);
    }
    entry.calls.add(call);
  }

  remove(signal: AbortSignal, call: Call): void {
    const entry = this.entries.get(signal);
    if (!entry?.calls.delete(call) || entry.calls.size > 0) return;
    this.entries.delete(signal);
    removeAbortListener(signal, entry.listener);
  }
}
