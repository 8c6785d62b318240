/**
 * Follows a leaderless bucket that both sites write: what the other site has merges with what is here, as a copy from another node would.
 *
 * Invariants:
 * 1. The place is noted once all before it is here. Whoever goes on from there is told some of it again, and that changes nothing: so the place
 *    need not be in one entry with the data, and two who follow at the same time do no harm.
 * 2. Nothing is taken over that was read longer ago than `pagePatienceMs`. Both sites forget what they deleted once every node has had it; an
 *    old value that came after that would stay.
 */
import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import type { MergeKind, TakenKey } from '../../protocol/wire/index.js';
import type { FollowerState } from './follower.js';

export type SitePage = {
  readonly changes: readonly { readonly key: Buffer; readonly value: Buffer | undefined }[];
  readonly since: string;
  readonly isCaughtUp: boolean;
  readonly isReset: boolean;
  /** undefined: the other site does not know buckets that two sites write. */
  readonly merge?: string;
  /** By the wall clock: all that was there then is in this page, or in those before. */
  readonly askedMs: number;
};

export type SiteFollowerParts = {
  readonly clock: Clock;
  readonly merge: MergeKind;
  /** Where the last one who followed was; undefined: nothing is here yet. */
  readonly place: () => Promise<string | undefined>;
  readonly notePlace: (since: string) => Promise<void>;
  /** Gives those that did not get here, with why. */
  readonly takeOver: (
    keys: readonly TakenKey[],
  ) => Promise<readonly { readonly key: TakenKey; readonly error: Error }[]>;
  readonly open: (since: string | undefined) => { next(): Promise<SitePage>; close(): void };
  readonly rest: () => Promise<void>;
  readonly onPage: (state: FollowerState) => void;
  /** Several sides have merged into more than a message carries: a write of the key has to settle it. */
  readonly onTooLarge: (key: Buffer) => void;
};

export const pagePatienceMs = 60_000;
/** Where much changes the place is noted now and then. */
const noteEveryMs = 1000;

export class SiteFollower {
  private wholeMs = 0;
  private changes = 0;
  private isCopying = false;
  private notedMs = Number.NEGATIVE_INFINITY;
  private noted: string | undefined;

  constructor(private readonly parts: SiteFollowerParts) {}

  /** Until it is stopped. Rejects with what the other site, or this one, says for good. */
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
    if (page.since !== this.noted && (page.isCaughtUp || nowMs - this.notedMs >= noteEveryMs)) {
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
        ? 'the other cluster does not know buckets that two sites write: update it'
        : `the bucket merges as ${merge} there, and as ${this.parts.merge} here`;
    throw new RingraftError('BAD_REQUEST', message);
  }

  private async takeAll({ changes }: SitePage, signal: AbortSignal): Promise<void> {
    const { clock, takeOver, rest, onTooLarge } = this.parts;
    // By both clocks: a machine that slept may have stopped one of them.
    const [latestMs, latestWallMs] = [clock.nowMs() + pagePatienceMs, clock.wallMs() + pagePatienceMs];
    let left = changes.flatMap(({ key, value }) => {
      if (value === undefined) onTooLarge(key);
      return value === undefined ? [] : [{ key, value }];
    });
    while (left.length > 0 && !signal.aborted) {
      if (clock.nowMs() > latestMs || clock.wallMs() > latestWallMs)
        throw new RingraftError('TIMEOUT', 'what the other site has could not be written here');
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
