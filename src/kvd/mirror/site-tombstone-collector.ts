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
import type { OtherSiteProgress } from '../../router/mirror/index.js';
import { maxMergeablePageAgeMs } from './site-follower.js';

/** The dots that existed at `atMs`. `confirmedMs` is when the other site was found to have them all. */
type DotsAtTime<T> = { readonly dots: T; readonly atMs: number; confirmedMs: number | undefined };

export type SiteTombstoneCollectorDeps<T> = {
  readonly clock: Clock;
  /** Reads the token up to which all the other site's changes have been merged. */
  readonly loadToken: () => Promise<string | undefined>;
  /** Reads the other site's progress; undefined if there is no other site any more. */
  readonly fetchOtherSite: (() => Promise<OtherSiteProgress | undefined>) | undefined;
  readonly collectDots: (signal: AbortSignal) => Promise<T | undefined>;
  readonly hasSeen: (token: string, dots: T) => boolean;
  /** Drops the tombstones from before this time of the monotonic clock. */
  readonly dropTombstones: (beforeMs: number) => void;
};

const collectIntervalMs = 30_000;

export class SiteTombstoneCollector<T> {
  /** The token up to which every local node has received the other site's changes. */
  settledToken: string | undefined;
  private pendingDots: DotsAtTime<T> | undefined;

  constructor(private readonly deps: SiteTombstoneCollectorDeps<T>) {}

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.deps;
    for (; !signal.aborted; await pauseUnlessAborted(clock, collectIntervalMs, signal))
      await this.runRound(signal).catch(() => {});
  }

  /** If a request fails, the next round tries again. */
  private async runRound(signal: AbortSignal): Promise<void> {
    const { clock, loadToken, fetchOtherSite, collectDots, hasSeen, dropTombstones } = this.deps;
    const mergedToken = await loadToken();
    const atMs = clock.nowMs();
    const dots = await collectDots(signal);
    if (dots === undefined) return;
    this.settledToken = mergedToken;
    this.pendingDots ??= { dots, atMs, confirmedMs: undefined };
    const pendingDots = this.pendingDots;
    if (fetchOtherSite !== undefined) {
      const token = (await fetchOtherSite())?.settled;
      if (token === undefined || !hasSeen(token, pendingDots.dots)) return;
    }
    pendingDots.confirmedMs ??= clock.nowMs();
    if (fetchOtherSite !== undefined && clock.nowMs() - pendingDots.confirmedMs < 2 * maxMergeablePageAgeMs) return;
    dropTombstones(pendingDots.atMs);
    this.pendingDots = undefined;
  }
}
