/**
 * Reads the changes of watched keys page by page, from a resume token. A reader that keeps up is pushed its pages
 * (`pushed-pages.ts`). A slow one asks for each page when it wants it, and so gets the newest state.
 *
 * Invariants:
 * 1. `since` is the token of the last page that was returned. A failed request is retried with it.
 * 2. For each key, no change is returned that is older than one returned before.
 */
import { bytesToMapKey, type RingraftError, resultUnlessAborted } from '../../../base/index.js';
import { abortSignal } from '../../../protocol/calls/index.js';
import type { KeyClient } from '../../core/index.js';
import type { RequestForms } from '../request-forms.js';
import { WatchNodeSelector } from './node-selector.js';
import { Retry, type RetryDeps } from './retry.js';
import { type ChangePage, WatchCall, type WatchedChange, type WatchedKeyRange } from './watch-call.js';

export type ChangeReaderDeps = RetryDeps & {
  readonly forms: RequestForms;
  /** Resolves with the subject prefix of the NATS API. */
  readonly prefix: () => Promise<string>;
  readonly keyClient?: Pick<KeyClient, 'get'>;
};

/** `confirms` is the number of calls of `requestCatchUpCheck` that this page satisfies, or 0. */
export type ReadPage = ChangePage & { readonly confirms: number };

/**
 * Timeout of a request for the current state (`requestCatchUpCheck`). It is short because a caller is waiting, and the request is
 * retried.
 */
const confirmTimeoutMs = 5000;

/** A long poll: a request that waits for a change. */
class PendingLongPoll {
  outcome: { readonly page: ChangePage } | { readonly error: unknown } | undefined;

  /** Never rejects. */
  async captureOutcome(page: Promise<ChangePage>): Promise<void> {
    try {
      this.outcome = { page: await page };
    } catch (error) {
      this.outcome = { error };
    }
  }
}

export class ChangeReader {
  private readonly abortController = new AbortController();
  /** The subject prefix, once it is discovered. */
  private subjectPrefix: string | undefined;
  private poll: PendingLongPoll | undefined;
  /** Aborts `poll`. Successive polls share it, because creating a signal is slow. */
  private pollAbortController = new AbortController();
  private confirmsRequested = 0;
  private confirmsSatisfied = 0;
  private wake: () => void = () => {};
  /** The revisions of keys whose value was read separately and turned out newer than the change that announced it. */
  private readonly newerRevisions = new Map<string, number>();
  private readonly retry: Retry;
  private readonly nodeSelector: WatchNodeSelector;

  constructor(
    private readonly deps: ChangeReaderDeps,
    private readonly watchedKeys: WatchedKeyRange,
    public since: string | undefined,
  ) {
    this.retry = new Retry(deps, watchedKeys.bucket);
    this.nodeSelector = new WatchNodeSelector(deps);
  }

  /** Whether the reader believes that its watch request is at a node that is in contact with the shards' leaders. */
  get isInContactWithLeaders(): boolean {
    return (
      this.retry.consecutiveFailures === 0 &&
      !this.nodeSelector.isLeaderContactUncertain &&
      this.deps.longPolls.isConnected
    );
  }

  /** Why the pending request is being retried, if it is. */
  get lastFailure(): RingraftError | undefined {
    return this.retry.lastFailure;
  }

  /**
   * The next page. Only one call may be pending. Rejects only with final errors: NOT_FOUND, DENIED, BAD_REQUEST,
   * TOO_LARGE, CLOSED.
   */
  async next(): Promise<ReadPage> {
    for (;;) {
      this.abortController.signal.throwIfAborted();
      if (this.confirmsRequested > this.confirmsSatisfied) return this.nextConfirmedPage();
      this.poll ??= this.startPoll();
      const { outcome } = this.poll;
      if (outcome === undefined) {
        await new Promise<void>((resolve) => {
          this.wake = resolve;
        });
        continue;
      }
      this.poll = undefined;
      if ('error' in outcome) throw outcome.error;
      this.since = outcome.page.since;
      return { ...outcome.page, confirms: 0 };
    }
  }

  private startPoll(): PendingLongPoll {
    const poll = new PendingLongPoll();
    void poll.captureOutcome(this.requestPage(false, this.pollAbortController.signal)).then(() => this.wake());
    return poll;
  }

  /** Sends a second request, next to the long poll, that returns as soon as the reader is caught up. */
  private async nextConfirmedPage(): Promise<ReadPage> {
    const { confirmsRequested } = this;
    const page = await this.requestPage(true, this.abortController.signal);
    if (page.isCaughtUp) this.confirmsSatisfied = confirmsRequested;
    if (page.changes.length > 0 || page.isReset || !page.isCaughtUp || this.since === undefined) {
      // The long poll began at an older position, so its changes could be older than this page's. Without a token it is
      // a listing, which leaves out the versions that are replaced meanwhile.
      this.pollAbortController.abort();
      this.pollAbortController = new AbortController();
      this.poll = undefined;
      this.since = page.since;
    }
    return { ...page, confirms: page.isCaughtUp ? confirmsRequested : 0 };
  }

  /** Returns a number n. A page with `confirms` >= n includes everything that was committed before this call. */
  requestCatchUpCheck(): number {
    this.confirmsRequested++;
    this.wake();
    return this.confirmsRequested;
  }

  private async requestPage(isFresh: boolean, signal: AbortSignal): Promise<ChangePage> {
    const { deps, watchedKeys, since } = this;
    const { forms, prefix } = deps;
    return this.retry.run(signal, async () => {
      const subjectPrefix = this.subjectPrefix ?? (await resultUnlessAborted(prefix(), signal));
      if (subjectPrefix === undefined) throw signal.reason;
      this.subjectPrefix = subjectPrefix;
      const createCall = () => new WatchCall(subjectPrefix, forms, watchedKeys, { since, isFresh });
      return this.fetchOversizedValues(
        await this.nodeSelector.requestPage(createCall, signal, isFresh ? confirmTimeoutMs : undefined),
      );
    });
  }

  /** Reads the values that did not fit into the response separately. */
  private async fetchOversizedValues(page: ChangePage): Promise<ChangePage> {
    const { keyClient } = this.deps;
    if (keyClient === undefined) return page;
    // After a reset, the same revision may belong to another write.
    if (page.isReset) this.newerRevisions.clear();
    const hasAllValues = page.changes.every(({ op, value }) => op !== 'put' || value !== undefined);
    if ((hasAllValues && this.newerRevisions.size === 0) || this.watchedKeys.versions === 'outline') return page;
    const changes: WatchedChange[] = [];
    for (const change of page.changes) {
      if (this.isAlreadyDelivered(change)) continue;
      const completeChange =
        change.op === 'put' && change.value === undefined ? await this.fetchValue(keyClient, change) : change;
      if (completeChange !== undefined) changes.push(completeChange);
    }
    return { ...page, changes };
  }

  /** Returns undefined if the key was removed in the meantime, which a later page reports. */
  private async fetchValue(
    keyClient: Pick<KeyClient, 'get'>,
    change: WatchedChange,
  ): Promise<WatchedChange | undefined> {
    const { key, revision, isLeased } = change;
    // A leaderless bucket has no revisions, and no consistency levels.
    const consistencyOptions = revision === 0 ? {} : ({ consistency: 'linearizable', available: false } as const);
    const options = { ...consistencyOptions, [abortSignal]: this.abortController.signal };
    if (change.version !== undefined) {
      // A newer value would break the order of the revisions.
      const storedVersion = await keyClient.get(this.watchedKeys.bucket, key, { ...options, revision });
      return storedVersion && { ...change, value: storedVersion.value };
    }
    const current = await keyClient.get(this.watchedKeys.bucket, key, options);
    if (current === undefined) return undefined;
    // A newer value of a key with a {tag} may be attached to a lease. A read does not show that, so wait until the
    // watch reports the newer value.
    if (current.revision > revision && key.includes('{')) return undefined;
    if (current.revision > revision) this.newerRevisions.set(bytesToMapKey(key), current.revision);
    const { value, siblings, expiresAtMs = 0 } = current;
    return {
      op: 'put',
      key,
      value,
      revision: current.revision,
      expiresAtMs,
      ...(siblings && { siblings }),
      ...(isLeased && { isLeased }),
    };
  }

  private isAlreadyDelivered({ key, revision }: WatchedChange): boolean {
    if (this.newerRevisions.size === 0) return false;
    const keyId = bytesToMapKey(key);
    const deliveredRevision = this.newerRevisions.get(keyId);
    if (deliveredRevision === undefined) return false;
    if (revision >= deliveredRevision) this.newerRevisions.delete(keyId);
    return revision <= deliveredRevision;
  }

  /** Stops all requests. `next` then rejects. */
  close(): void {
    this.abortController.abort();
    this.pollAbortController.abort();
  }
}
