/**
 * Follows a leaderless bucket that both sites write (active-active). The other site's values are merged like those from
 * another replica.
 *
 * Invariants:
 * 1. A token is stored only after all changes before it are merged. A follower that resumes from it receives some
 *    changes again, and merging is idempotent. So the token need not be written atomically with the data, and two
 *    concurrent followers do no harm.
 * 2. Nothing is merged that was read more than `sitePageTimeoutMs` ago. Both sites drop a tombstone once every node has
 *    had it, and an old value that arrived after that would be resurrected.
 */
import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import type { MergeKind, TakenKey } from '../../protocol/wire/index.js';
import type { FollowerState } from './follower.js';

export type SitePage = {
  readonly changes: readonly { readonly key: Buffer; readonly value: Buffer | undefined }[];
  readonly since: string;
  readonly isCaughtUp: boolean;
  readonly isReset: boolean;
  /** The bucket's CRDT type; undefined if the other site does not support buckets that two sites write. */
  readonly merge?: string;
  /** A wall-clock time up to which all the other site's changes are in this page or an earlier one. */
  readonly askedMs: number;
};

export type SiteFollowerParts = {
  readonly clock: Clock;
  readonly merge: MergeKind;
  /** Reads the token that the last follower stored; undefined if there is none yet. */
  readonly place: () => Promise<string | undefined>;
  readonly notePlace: (since: string) => Promise<void>;
  /** Merges the keys. Returns those that failed, with their errors. */
  readonly takeOver: (
    keys: readonly TakenKey[],
  ) => Promise<readonly { readonly key: TakenKey; readonly error: Error }[]>;
  readonly open: (since: string | undefined) => { next(): Promise<SitePage>; close(): void };
  readonly rest: () => Promise<void>;
  readonly onPage: (state: FollowerState) => void;
  /** Called for a key whose merged value exceeds the message size limit. Only a new write of the key resolves that. */
  readonly onTooLarge: (key: Buffer) => void;
};

export const sitePageTimeoutMs = 60_000;
/** The minimum interval at which the token is stored while the follower is not caught up. */
const checkpointIntervalMs = 1000;

export class SiteFollower {
  private wholeMs = 0;
  private changes = 0;
  private isCopying = false;
  private notedMs = Number.NEGATIVE_INFINITY;
  private noted: string | undefined;

  constructor(private readonly parts: SiteFollowerParts) {}

  /** Runs until the signal is aborted. Rejects with a permanent error of either site. */
  async run(signal: AbortSignal): Promise<void> {
    this.noted = await this.parts.place();
    this.isCopying = this.noted === undefined;
    const source = this.parts.open(this.noted);
    const close = (): void => source.close();
    signal.addEventListener('abort', close);
    try {
      while (!signal.aborted) await this.take(await source.next(), signal);
    } finally {
      signal.removeEventListener('abort', close);
      source.close();
    }
  }

  private async take(page: SitePage, signal: AbortSignal): Promise<void> {
    const { clock, onPage } = this.parts;
    this.check(page);
    if (page.isReset) this.isCopying = true;
    await this.takeAll(page, signal);
    if (signal.aborted) return;
    this.changes += page.changes.length;
    if (page.isCaughtUp) {
      this.isCopying = false;
      this.wholeMs = page.askedMs;
    }
    const nowMs = clock.nowMs();
    if (page.since !== this.noted && (page.isCaughtUp || nowMs - this.notedMs >= checkpointIntervalMs)) {
      await this.parts.notePlace(page.since);
      this.noted = page.since;
      this.notedMs = nowMs;
    }
    onPage({ wholeMs: this.wholeMs, isCopying: this.isCopying, changes: this.changes });
  }

  private check({ merge }: SitePage): void {
    if (merge === this.parts.merge) return;
    const message =
      merge === undefined
        ? 'the other cluster does not support active-active replication; upgrade it'
        : `the bucket has the merge type ${merge} at the other site, but ${this.parts.merge} here; both must be the same. Nothing is replicated until you export the keys of one site, remove its bucket, and create its mirror again with --merge`;
    throw new RingraftError('BAD_REQUEST', message);
  }

  private async takeAll({ changes }: SitePage, signal: AbortSignal): Promise<void> {
    const { clock, takeOver, rest, onTooLarge } = this.parts;
    // Use both clocks, because one of them may stop while the machine is suspended.
    const [latestMs, latestWallMs] = [clock.nowMs() + sitePageTimeoutMs, clock.wallMs() + sitePageTimeoutMs];
    let left = changes.flatMap(({ key, value }) => {
      if (value === undefined) onTooLarge(key);
      return value === undefined ? [] : [{ key, value }];
    });
    while (left.length > 0 && !signal.aborted) {
      if (clock.nowMs() > latestMs || clock.wallMs() > latestWallMs)
        throw new RingraftError(
          'TIMEOUT',
          'timed out writing the changes of the other site to this cluster; the mirror retries. If this persists, check kvctl status',
        );
      const failed = await takeOver(left);
      const final = failed.find(
        ({ error }) => !isRingraftError(error) || !(error.mayRetry || error.happened === 'unknown'),
      );
      if (final !== undefined) throw final.error;
      left = failed.map(({ key }) => key);
      if (left.length > 0) await rest();
    }
  }
}
