/**
 * Reads what another site changed in a leaderless bucket that both write, answer by answer. Values are as nodes keep them, of deleted keys as well.
 *
 * Invariant: `since` is the token of the last answer that was handed out; what failed is asked again with it.
 */
import { emptyBytes } from '../../base/index.js';
import type { ChangeReaderParts } from './change-reader.js';
import { NodeChoice } from './node-choice.js';
import { Retry } from './retry.js';
import { type ChangePage, WatchQuestion } from './watch-question.js';

export type SitePage = ChangePage & {
  /** By the wall clock, when it was asked for: all that was told before is in it, or in the pages before. */
  readonly askedMs: number;
};

/** Where nothing changes it is known as often that this is so. */
const waitMs = 2000;

export class SiteReader {
  private readonly control = new AbortController();
  private readonly asking: Retry;
  private readonly choice: NodeChoice;

  constructor(
    private readonly parts: Pick<ChangeReaderParts, 'clock' | 'random' | 'waiting' | 'forms' | 'prefix' | 'onFailing'>,
    private readonly bucket: string,
    private since: string | undefined,
    /** Every node here has had what was told up to this token. */
    private readonly settled: () => string | undefined,
  ) {
    this.asking = new Retry(parts);
    this.choice = new NodeChoice(parts);
  }

  /** The next answer; one call at a time. Rejects with what does not pass. */
  async next(): Promise<SitePage> {
    const { clock, forms, prefix } = this.parts;
    const { signal } = this.control;
    const keys = { bucket: this.bucket, prefix: emptyBytes, isExact: false };
    const page = await this.asking.untilAnswered(signal, async () => {
      const asked = { ...keys, since: this.since, isFresh: false, isForSite: true, settled: this.settled() };
      const root = await prefix();
      const question = () => new WatchQuestion(root, forms, asked);
      const askedMs = clock.wallMs();
      return { ...(await this.choice.ask(question, signal, waitMs)), askedMs };
    });
    this.since = page.since;
    return page;
  }

  /** Nothing is asked any more, and `next` rejects. */
  close(): void {
    this.control.abort();
  }
}
