/**
 * Reads the changes of watched keys page by page, from a resume token. A reader that keeps up is pushed its pages
 * (`pushed-pages.ts`). A slow one asks for each page when it wants it, and so gets the newest state.
 *
 * Invariants:
 * 1. `since` is the token of the last page that was returned. A failed request is retried with it.
 * 2. For each key, no change is returned that is older than one returned before.
 */
import { mapKey, resultUnlessAborted } from '../../base/index.js';
import { abortSignal, type KeyClient } from '../core/index.js';
import { NodeChoice } from './node-choice.js';
import type { RequestForms } from './request-forms.js';
import { Retry, type RetryParts } from './retry.js';
import { type ChangePage, WatchCall, type Watched, type WatchedChange } from './watch-call.js';

export type ChangeReaderParts = RetryParts & {
  readonly forms: RequestForms;
  /** Resolves with the subject prefix of the NATS API. */
  readonly prefix: () => Promise<string>;
  readonly keys: Pick<KeyClient, 'get'>;
};

/** `confirms` is the number of calls of `confirm` that this page satisfies, or 0. */
export type ReadPage = ChangePage & { readonly confirms: number };

/**
 * Timeout of a request for the current state (`confirm`). It is short because a caller is waiting, and the request is
 * retried.
 */
const freshTimeoutMs = 5000;

/** A long poll: a request that waits for a change. */
class Poll {
  outcome: { readonly page: ChangePage } | { readonly error: unknown } | undefined;

  /** Never rejects. */
  async run(page: Promise<ChangePage>): Promise<void> {
    try {
      this.outcome = { page: await page };
    } catch (error) {
      this.outcome = { error };
    }
  }
}

export class ChangeReader {
  private readonly control = new AbortController();
  /** The subject prefix, once it is discovered. */
  private root: string | undefined;
  private poll: Poll | undefined;
  /** Aborts `poll`. Successive polls share it, because creating a signal is slow. */
  private pollControl = new AbortController();
  private confirms = 0;
  private confirmed = 0;
  private wake: () => void = () => {};
  /** The revisions of keys whose value was read separately and turned out newer than the change that announced it. */
  private readonly ahead = new Map<string, number>();
  private readonly asking: Retry;
  private readonly choice: NodeChoice;

  constructor(
    private readonly parts: ChangeReaderParts,
    private readonly watched: Watched,
    public since: string | undefined,
  ) {
    this.asking = new Retry(parts);
    this.choice = new NodeChoice(parts);
  }

  /** Whether the reader believes that its watch request is at a node that is in contact with the shards' leaders. */
  get isHeard(): boolean {
    return this.asking.failures === 0 && !this.choice.isInDoubt && this.parts.waiting.isConnected;
  }

  /**
   * The next page. Only one call may be pending. Rejects only with final errors: NOT_FOUND, DENIED, BAD_REQUEST,
   * TOO_LARGE, CLOSED.
   */
  async next(): Promise<ReadPage> {
    for (;;) {
      this.control.signal.throwIfAborted();
      if (this.confirms > this.confirmed) return this.nextFresh();
      this.poll ??= this.begin();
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

  private begin(): Poll {
    const poll = new Poll();
    void poll.run(this.ask(false, this.pollControl.signal)).then(() => this.wake());
    return poll;
  }

  /** Sends a second request, next to the long poll, that returns as soon as the reader is caught up. */
  private async nextFresh(): Promise<ReadPage> {
    const { confirms } = this;
    const page = await this.ask(true, this.control.signal);
    if (page.isCaughtUp) this.confirmed = confirms;
    if (page.changes.length > 0 || page.isReset || !page.isCaughtUp || this.since === undefined) {
      // The long poll began at an older position, so its changes could be older than this page's. Without a token it is
      // a listing, which leaves out the versions that are replaced meanwhile.
      this.pollControl.abort();
      this.pollControl = new AbortController();
      this.poll = undefined;
      this.since = page.since;
    }
    return { ...page, confirms: page.isCaughtUp ? confirms : 0 };
  }

  /** Returns a number n. A page with `confirms` >= n includes everything that was committed before this call. */
  confirm(): number {
    this.confirms++;
    this.wake();
    return this.confirms;
  }

  private async ask(isFresh: boolean, signal: AbortSignal): Promise<ChangePage> {
    const { parts, watched, since } = this;
    const { forms, prefix } = parts;
    return this.asking.untilAnswered(signal, async () => {
      const root = this.root ?? (await resultUnlessAborted(prefix(), signal));
      if (root === undefined) throw signal.reason;
      this.root = root;
      const apiCall = () => new WatchCall(root, forms, watched, { since, isFresh });
      return this.withValues(await this.choice.ask(apiCall, signal, isFresh ? freshTimeoutMs : undefined));
    });
  }

  /** Reads the values that did not fit into the response separately. */
  private async withValues(page: ChangePage): Promise<ChangePage> {
    // After a reset, the same revision may belong to another write.
    if (page.isReset) this.ahead.clear();
    const isWhole = page.changes.every(({ op, value }) => op !== 'put' || value !== undefined);
    if ((isWhole && this.ahead.size === 0) || this.watched.versions === 'outline') return page;
    const changes: WatchedChange[] = [];
    for (const change of page.changes) {
      if (this.isKnown(change)) continue;
      const told = change.op === 'put' && change.value === undefined ? await this.read(change) : change;
      if (told !== undefined) changes.push(told);
    }
    return { ...page, changes };
  }

  /** Returns undefined if the key was removed in the meantime, which a later page reports. */
  private async read(change: WatchedChange): Promise<WatchedChange | undefined> {
    const { key, revision, isLeased } = change;
    // A leaderless bucket has no revisions, and no consistency levels.
    const level = revision === 0 ? {} : ({ consistency: 'linearizable', available: false } as const);
    const options = { ...level, [abortSignal]: this.control.signal };
    if (change.version !== undefined) {
      // A newer value would break the order of the revisions.
      const kept = await this.parts.keys.get(this.watched.bucket, key, { ...options, revision });
      return kept && { ...change, value: kept.value };
    }
    const found = await this.parts.keys.get(this.watched.bucket, key, options);
    if (found === undefined) return undefined;
    // A newer value of a key with a {tag} may be attached to a lease. A read does not show that, so wait until the
    // watch reports the newer value.
    if (found.revision > revision && key.includes('{')) return undefined;
    if (found.revision > revision) this.ahead.set(mapKey(key), found.revision);
    const { value, siblings, expiresAtMs = 0 } = found;
    return {
      op: 'put',
      key,
      value,
      revision: found.revision,
      expiresAtMs,
      ...(siblings && { siblings }),
      ...(isLeased && { isLeased }),
    };
  }

  private isKnown({ key, revision }: WatchedChange): boolean {
    if (this.ahead.size === 0) return false;
    const name = mapKey(key);
    const known = this.ahead.get(name);
    if (known === undefined) return false;
    if (revision >= known) this.ahead.delete(name);
    return revision <= known;
  }

  /** Stops all requests. `next` then rejects. */
  close(): void {
    this.control.abort();
    this.pollControl.abort();
  }
}
