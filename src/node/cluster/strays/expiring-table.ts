/** A bounded table whose entries expire unless they are set again. When it is full, the oldest entry is dropped. */
import type { Clock } from '../../../base/index.js';

const maxEntries = 1024;

export class ExpiringTable<Value> {
  /** Oldest first. */
  private readonly entries = new Map<string, { readonly value: Value; readonly expiresAtMs: number }>();

  constructor(
    private readonly clock: Clock,
    private readonly retentionMs: number,
  ) {}

  set(key: string, value: Value): void {
    this.entries.delete(key);
    this.entries.set(key, { value, expiresAtMs: this.clock.nowMs() + this.retentionMs });
    this.prune();
  }

  get values(): readonly Value[] {
    this.prune();
    return [...this.entries.values()].map(({ value }) => value);
  }

  private prune(): void {
    for (const [key, { expiresAtMs }] of this.entries) {
      if (expiresAtMs > this.clock.nowMs() && this.entries.size <= maxEntries) return;
      this.entries.delete(key);
    }
  }
}
