/**
 * Has both sites forget what they deleted, once every node of both has had it. The node that follows does it for all of its site.
 *
 * Invariants:
 * 1. Every node here has had what is said to be settled: it was noted as written before that was found out.
 * 2. Nothing is forgotten before the other site has said the same of it, and nothing from before can be on its way from there any more.
 */
import { type Clock, pauseUnlessAborted } from '../../base/index.js';
import type { OtherSite } from './other-sites.js';
import { pagePatienceMs } from './site-follower.js';

/** What was there at some moment. */
type Events<T> = { readonly events: T; readonly atMs: number; sinceMs: number | undefined };

export type SiteTombstoneCollectorParts<T> = {
  readonly clock: Clock;
  /** Up to where all of the other site is here. */
  readonly place: () => Promise<string | undefined>;
  /** undefined: there is none any more. */
  readonly other: (() => Promise<OtherSite | undefined>) | undefined;
  readonly settled: (signal: AbortSignal) => Promise<T | undefined>;
  readonly hasSeen: (token: string, events: T) => boolean;
  /** Takes a time of the monotonic clock. */
  readonly forget: (beforeMs: number) => void;
};

const everyMs = 30_000;

export class SiteTombstoneCollector<T> {
  /** Every node here has had what the other site told up to this token. */
  settled: string | undefined;
  private waiting: Events<T> | undefined;

  constructor(private readonly parts: SiteTombstoneCollectorParts<T>) {}

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.parts;
    for (; !signal.aborted; await pauseUnlessAborted(clock, everyMs, signal)) await this.round(signal).catch(() => {});
  }

  /** Where something does not answer the next round finds out. */
  private async round(signal: AbortSignal): Promise<void> {
    const { clock, place, other, settled, hasSeen, forget } = this.parts;
    const written = await place();
    const atMs = clock.nowMs();
    const events = await settled(signal);
    if (events === undefined) return;
    this.settled = written;
    this.waiting ??= { events, atMs, sinceMs: undefined };
    const waiting = this.waiting;
    if (other !== undefined) {
      const token = (await other())?.settled;
      if (token === undefined || !hasSeen(token, waiting.events)) return;
    }
    waiting.sinceMs ??= clock.nowMs();
    if (other !== undefined && clock.nowMs() - waiting.sinceMs < 2 * pagePatienceMs) return;
    forget(waiting.atMs);
    this.waiting = undefined;
  }
}
