/** A bounded table whose entries expire unless they are set again. When it is full, the oldest entry is dropped. */
import type { Clock } from '../../../base/index.js';

const maxEntries = 1024;

export class Recent<Value> {
  /** Oldest first. */
  private readonly entries = new Map<string, { readonly value: Value; readonly untilMs: number }>();

  constructor(
    private readonly clock: Clock,
    private readonly keepMs: number,
  ) {}

  set(key: string, value: Value): void {
    this.entries.delete(key);
    this.entries.set(key, { value, untilMs: this.clock.nowMs() + this.keepMs });
    this.prune();
  }

  get values(): readonly Value[] {
    this.prune();
    return [...this.entries.values()].map(({ value }) => value);
  }

  private prune(): void {
    for (const [key, { untilMs }] of this.entries) {
      if (untilMs > this.clock.nowMs() && this.entries.size <= maxEntries) return;
      this.entries.delete(key);
    }
  }
}
