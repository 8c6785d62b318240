/**
 * Reads another site's changes to a leaderless bucket that both sites write, page by page. Values are in storage format
 * and include tombstones.
 *
 * Invariant: `since` is the token of the last page that was returned. A failed request is retried with it.
 */
import { emptyBytes } from '../../base/index.js';
import type { ChangeReaderParts } from './change-reader.js';
import { NodeChoice } from './node-choice.js';
import { Retry } from './retry.js';
import { type ChangePage, WatchCall } from './watch-call.js';

export type SitePage = ChangePage & {
  /**
   * The wall-clock time of the request. Everything that the other site had to report by then is in this page or an
   * earlier one.
   */
  readonly askedMs: number;
};

/** The long poll's timeout, and so the interval at which an idle reader confirms that nothing has changed. */
const waitMs = 2000;

export class SiteReader {
  private readonly control = new AbortController();
  private readonly asking: Retry;
  private readonly choice: NodeChoice;

  constructor(
    private readonly parts: Pick<ChangeReaderParts, 'clock' | 'random' | 'waiting' | 'forms' | 'prefix' | 'onFailing'>,
    private readonly bucket: string,
    private since: string | undefined,
    /** Returns the token up to which every node of this site has received the changes. */
    private readonly settled: () => string | undefined,
  ) {
    this.asking = new Retry(parts);
    this.choice = new NodeChoice(parts);
  }

  /** The next page. Only one call may be pending. Rejects only with final errors. */
  async next(): Promise<SitePage> {
    const { clock, forms, prefix } = this.parts;
    const { signal } = this.control;
    const keys = { bucket: this.bucket, prefix: emptyBytes, isExact: false };
    const page = await this.asking.untilAnswered(signal, async () => {
      const asked = { since: this.since, isFresh: false, isForSite: true, settled: this.settled() };
      const root = await prefix();
      const apiCall = () => new WatchCall(root, forms, keys, asked);
      const askedMs = clock.wallMs();
      return { ...(await this.choice.ask(apiCall, signal, waitMs)), askedMs };
    });
    this.since = page.since;
    return page;
  }

  /** Stops all requests. `next` then rejects. */
  close(): void {
    this.control.abort();
  }
}
