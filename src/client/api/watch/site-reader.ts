/**
 * Reads another site's changes to a leaderless bucket that both sites write, page by page. Values are in storage format
 * and include tombstones.
 *
 * Invariant: `since` is the token of the last page that was returned. A failed request is retried with it.
 */
import { emptyBytes } from '../../../base/index.js';
import type { ChangeReaderDeps } from './change-reader.js';
import { WatchNodeSelector } from './node-selector.js';
import { Retry } from './retry.js';
import { type ChangePage, WatchCall } from './watch-call.js';

export type SiteChangePage = ChangePage & {
  /**
   * The wall-clock time of the request. Everything that the other site had to report by then is in this page or an
   * earlier one.
   */
  readonly requestedAtMs: number;
};

/** The long poll's timeout, and so the interval at which an idle reader confirms that nothing has changed. */
const pollTimeoutMs = 2000;

export class SiteReader {
  private readonly abortController = new AbortController();
  private readonly retry: Retry;
  private readonly nodeSelector: WatchNodeSelector;

  constructor(
    private readonly deps: Pick<ChangeReaderDeps, 'clock' | 'random' | 'longPolls' | 'forms' | 'prefix' | 'onFailing'>,
    private readonly bucket: string,
    private since: string | undefined,
    /** Returns the token up to which every node of this site has received the changes. */
    private readonly settledToken: () => string | undefined,
  ) {
    this.retry = new Retry(deps);
    this.nodeSelector = new WatchNodeSelector(deps);
  }

  /** The next page. Only one call may be pending. Rejects only with final errors. */
  async next(): Promise<SiteChangePage> {
    const { clock, forms, prefix } = this.deps;
    const { signal } = this.abortController;
    const keys = { bucket: this.bucket, prefix: emptyBytes, isExact: false };
    const page = await this.retry.run(signal, async () => {
      const watchOptions = { since: this.since, isFresh: false, isForSite: true, settledToken: this.settledToken() };
      const subjectPrefix = await prefix();
      const createCall = () => new WatchCall(subjectPrefix, forms, keys, watchOptions);
      const requestedAtMs = clock.wallMs();
      return { ...(await this.nodeSelector.requestPage(createCall, signal, pollTimeoutMs)), requestedAtMs };
    });
    this.since = page.since;
    return page;
  }

  /** Stops all requests. `next` then rejects. */
  close(): void {
    this.abortController.abort();
  }
}
