/**
 * Reads the changes of some keys, answer by answer, from a place on. The next request leaves when the next answer is wanted: so a slow reader is
 * told the newest state, and nothing piles up.
 *
 * Invariants:
 * 1. `since` is the token of the last answer that was handed out; what failed is asked again with it.
 * 2. Of a key nothing is handed out that is older than what was.
 */
import { mapKey } from '../../base/index.js';
import type { KeyClient } from '../direct/index.js';
import type { Forms } from './forms.js';
import { NodeChoice } from './node-choice.js';
import { Retry, type RetryParts } from './retry.js';
import { type ChangePage, type Watched, type WatchedChange, WatchQuestion } from './watch-question.js';

export type ChangeReaderParts = RetryParts & {
  readonly forms: Forms;
  /** First tokens of the public subjects. */
  readonly prefix: () => Promise<string>;
  readonly keys: Pick<KeyClient, 'get'>;
};

/** `confirms`: how many calls of `confirm` had been made when this was asked. */
export type ReadPage = ChangePage & { readonly confirms: number };

/** Whoever wants to know how things stand does not wait for long, and is asked for again. */
const freshTimeoutMs = 5000;

/** A request that waits for a change. */
class Poll {
  readonly control = new AbortController();
  outcome: { readonly page: ChangePage } | { readonly error: unknown } | undefined;

  /** Never rejects. */
  async run(ask: (signal: AbortSignal) => Promise<ChangePage>): Promise<void> {
    try {
      this.outcome = { page: await ask(this.control.signal) };
    } catch (error) {
      this.outcome = { error };
    }
  }
}

export class ChangeReader {
  private readonly control = new AbortController();
  private poll: Poll | undefined;
  private confirms = 0;
  private confirmed = 0;
  private wake: () => void = () => {};
  /** Keys whose value was read by itself, and then was newer than the change that told of it. */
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

  /** As far as is known, a node that hears the leaders has the request. */
  get isHeard(): boolean {
    return this.asking.failures === 0 && !this.choice.isInDoubt && this.parts.waiting.isConnected;
  }

  /** The next answer; one call at a time. Rejects with what does not pass: NOT_FOUND, DENIED, BAD_REQUEST, CLOSED. */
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
    void poll.run((signal) => this.ask(false, signal)).then(() => this.wake());
    return poll;
  }

  /** While a request waits for a change another one asks whether there is any. */
  private async nextFresh(): Promise<ReadPage> {
    const { confirms } = this;
    const page = await this.ask(true, this.control.signal);
    if (page.isCaughtUp) this.confirmed = confirms;
    if (page.changes.length > 0 || page.isReset || !page.isCaughtUp) {
      // The request that waits began at an older place: what it will tell is older than this.
      this.poll?.control.abort();
      this.poll = undefined;
      this.since = page.since;
    }
    return { ...page, confirms: page.isCaughtUp ? confirms : 0 };
  }

  /** A page with this number of `confirms`, or more, has everything that was committed before the call. */
  confirm(): number {
    this.confirms++;
    this.wake();
    return this.confirms;
  }

  private async ask(isFresh: boolean, signal: AbortSignal): Promise<ChangePage> {
    const { parts, watched, since } = this;
    const { forms, prefix } = parts;
    return this.asking.untilAnswered(signal, async () => {
      const root = await prefix();
      const question = () => new WatchQuestion(root, forms, { ...watched, since, isFresh });
      return this.withValues(await this.choice.ask(question, signal, isFresh ? freshTimeoutMs : undefined));
    });
  }

  /** Values that had no room in the answer are read by themselves. */
  private async withValues(page: ChangePage): Promise<ChangePage> {
    // After a reset the same revision may be another write.
    if (page.isReset) this.ahead.clear();
    const isWhole = page.changes.every(({ op, value }) => op !== 'put' || value !== undefined);
    if (isWhole && this.ahead.size === 0) return page;
    const changes: WatchedChange[] = [];
    for (const change of page.changes) {
      if (this.isKnown(change)) continue;
      const told = change.op === 'put' && change.value === undefined ? await this.read(change) : change;
      if (told !== undefined) changes.push(told);
    }
    return { ...page, changes };
  }

  /** undefined: it went meanwhile, which is told later. */
  private async read({ key, revision, isLeased }: WatchedChange): Promise<WatchedChange | undefined> {
    const options = { consistency: 'linearizable', available: false } as const;
    const found = await this.parts.keys.get(this.watched.bucket, key, options);
    if (found === undefined) return undefined;
    // A newer value of a key with a {tag} may be on a lease. Its own change says whether it is.
    if (found.revision > revision && key.includes('{')) return undefined;
    if (found.revision > revision) this.ahead.set(mapKey(key), found.revision);
    const { value, expiresAtMs = 0 } = found;
    return { op: 'put', key, value, revision: found.revision, expiresAtMs, ...(isLeased && { isLeased }) };
  }

  private isKnown({ key, revision }: WatchedChange): boolean {
    if (this.ahead.size === 0) return false;
    const name = mapKey(key);
    const known = this.ahead.get(name);
    if (known === undefined) return false;
    if (revision >= known) this.ahead.delete(name);
    return revision <= known;
  }

  /** Nothing is asked any more, and `next` rejects. */
  close(): void {
    this.control.abort();
    this.poll?.control.abort();
  }
}
