/**
 * Garbage collection of tombstones in a bucket that two sites write. A tombstone is dropped once every node of both
 * sites has received it. The node that follows the other site does this for its whole site.
 *
 * Invariants:
 * 1. Every local node has received the other site's changes up to the `settled` token, because that token is read from
 *    the follower's progress before the replicas are checked.
 * 2. No tombstone is dropped until the other site has reported that all its nodes have received it, and no older value
 *    can still be in flight from there.
 */
import { type Clock, pauseUnlessAborted } from '../../base/index.js';
import type { OtherSite } from './other-sites.js';
import { sitePageTimeoutMs } from './site-follower.js';

/** The dots that existed at `atMs`. `sinceMs` is when the other site was found to have them all. */
type DotsAtTime<T> = { readonly events: T; readonly atMs: number; sinceMs: number | undefined };

export type SiteTombstoneCollectorParts<T> = {
  readonly clock: Clock;
  /** Reads the token up to which all the other site's changes have been merged. */
  readonly place: () => Promise<string | undefined>;
  /** Reads the other site's progress; undefined if there is no other site any more. */
  readonly other: (() => Promise<OtherSite | undefined>) | undefined;
  readonly settled: (signal: AbortSignal) => Promise<T | undefined>;
  readonly hasSeen: (token: string, events: T) => boolean;
  /** Drops the tombstones from before this time of the monotonic clock. */
  readonly forget: (beforeMs: number) => void;
};

const everyMs = 30_000;

export class SiteTombstoneCollector<T> {
  /** The token up to which every local node has received the other site's changes. */
  settled: string | undefined;
  private waiting: DotsAtTime<T> | undefined;

  constructor(private readonly parts: SiteTombstoneCollectorParts<T>) {}

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.parts;
    for (; !signal.aborted; await pauseUnlessAborted(clock, everyMs, signal)) await this.round(signal).catch(() => {});
  }

  /** If a request fails, the next round tries again. */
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
    if (other !== undefined && clock.nowMs() - waiting.sinceMs < 2 * sitePageTimeoutMs) return;
    forget(waiting.atMs);
    this.waiting = undefined;
  }
}
