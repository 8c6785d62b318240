/**
 * Follows a leaderless bucket that both sites write (active-active). The other site's values are merged like those from
 * another replica.
 *
 * Invariants:
 * 1. A token is stored only after all changes before it are merged. A follower that resumes from it receives some
 *    changes again, and merging is idempotent. So the token need not be written atomically with the data, and two
 *    concurrent followers do no harm.
 * 2. Nothing is merged that was read more than `maxMergeablePageAgeMs` ago. Both sites drop a tombstone once every node has
 *    had it, and an old value that arrived after that would be resurrected.
 */
import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import type { MergeKind, TakenKey } from '../../protocol/wire/index.js';
import type { MirrorFollowerState } from './follower.js';

export type MergeablePage = {
  readonly changes: readonly { readonly key: Buffer; readonly value: Buffer | undefined }[];
  readonly since: string;
  readonly isCaughtUp: boolean;
  readonly isReset: boolean;
  /** The bucket's CRDT type; undefined if the bucket at the other site is not leaderless. */
  readonly merge?: string;
  /** A wall-clock time up to which all the other site's changes are in this page or an earlier one. */
  readonly requestedAtMs: number;
};

export type SiteFollowerDeps = {
  readonly clock: Clock;
  readonly merge: MergeKind;
  /** Reads the token that the last follower stored; undefined if there is none yet. */
  readonly loadToken: () => Promise<string | undefined>;
  readonly storeToken: (since: string) => Promise<void>;
  /** Merges the keys. Returns those that failed, with their errors. */
  readonly mergeKeys: (
    keys: readonly TakenKey[],
  ) => Promise<readonly { readonly key: TakenKey; readonly error: Error }[]>;
  readonly open: (since: string | undefined) => { next(): Promise<MergeablePage>; close(): void };
  readonly backOff: () => Promise<void>;
  readonly onPage: (state: MirrorFollowerState) => void;
  /** Called for a key whose merged value exceeds the message size limit. Only a new write of the key resolves that. */
  readonly onTooLarge: (key: Buffer) => void;
};

export const maxMergeablePageAgeMs = 60_000;
/** The minimum interval at which the token is stored while the follower is not caught up. */
const checkpointIntervalMs = 1000;

export class SiteFollower {
  private caughtUpMs = 0;
  private changes = 0;
  private isCopying = false;
  private lastCheckpointMs = Number.NEGATIVE_INFINITY;
  private storedToken: string | undefined;

  constructor(private readonly deps: SiteFollowerDeps) {}

  /** Runs until the signal is aborted. Rejects with a permanent error of either site. */
  async run(signal: AbortSignal): Promise<void> {
    this.storedToken = await this.deps.loadToken();
    this.isCopying = this.storedToken === undefined;
    const source = this.deps.open(this.storedToken);
    const close = (): void => source.close();
    signal.addEventListener('abort', close);
    try {
      while (!signal.aborted) await this.applyPage(await source.next(), signal);
    } finally {
      signal.removeEventListener('abort', close);
      source.close();
    }
  }

  private async applyPage(page: MergeablePage, signal: AbortSignal): Promise<void> {
    const { clock, onPage } = this.deps;
    this.checkMergeKind(page);
    if (page.isReset) this.isCopying = true;
    await this.mergePage(page, signal);
    if (signal.aborted) return;
    this.changes += page.changes.length;
    if (page.isCaughtUp) {
      this.isCopying = false;
      this.caughtUpMs = page.requestedAtMs;
    }
    const nowMs = clock.nowMs();
    if (page.since !== this.storedToken && (page.isCaughtUp || nowMs - this.lastCheckpointMs >= checkpointIntervalMs)) {
      await this.deps.storeToken(page.since);
      this.storedToken = page.since;
      this.lastCheckpointMs = nowMs;
    }
    onPage({ wholeMs: this.caughtUpMs, isCopying: this.isCopying, changes: this.changes });
  }

  private checkMergeKind({ merge }: MergeablePage): void {
    if (merge === this.deps.merge) return;
    const message =
      merge === undefined
        ? 'the bucket at the other site is not leaderless, so it cannot be merged with this one'
        : `the bucket has the merge type ${merge} at the other site, but ${this.deps.merge} here; both must be the same. Nothing is replicated until you export the keys of one site, remove its bucket, and create its mirror again with --merge`;
    throw new RingraftError('BAD_REQUEST', message);
  }

  private async mergePage({ changes }: MergeablePage, signal: AbortSignal): Promise<void> {
    const { clock, mergeKeys, backOff, onTooLarge } = this.deps;
    // Use both clocks, because one of them may stop while the machine is suspended.
    const [deadlineMs, wallDeadlineMs] = [
      clock.nowMs() + maxMergeablePageAgeMs,
      clock.wallMs() + maxMergeablePageAgeMs,
    ];
    let remainingKeys = changes.flatMap(({ key, value }) => {
      if (value === undefined) onTooLarge(key);
      return value === undefined ? [] : [{ key, value }];
    });
    while (remainingKeys.length > 0 && !signal.aborted) {
      if (clock.nowMs() > deadlineMs || clock.wallMs() > wallDeadlineMs)
        throw new RingraftError(
          'TIMEOUT',
          'timed out writing the changes of the other site to this cluster; the mirror retries. If this persists, check kvctl status',
        );
      const failures = await mergeKeys(remainingKeys);
      const permanentFailure = failures.find(
        ({ error }) => !isRingraftError(error) || !(error.mayRetry || error.happened === 'unknown'),
      );
      if (permanentFailure !== undefined) throw permanentFailure.error;
      remainingKeys = failures.map(({ key }) => key);
      if (remainingKeys.length > 0) await backOff();
    }
  }
}
