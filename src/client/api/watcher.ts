/** Creates the readers for all watches of a process on one cluster. They share one subscription. */
import { type Clock, emptyBytes, type Random, RingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { SourceDescription } from '../../protocol/wire/index.js';
import type { KeyClient } from '../core/index.js';
import { checkBucketName } from './bucket-name.js';
import { ChangeReader } from './change-reader.js';
import { DescribeCall } from './describe-call.js';
import { LongPolls } from './long-polls.js';
import { RequestForms } from './request-forms.js';
import { SiteReader } from './site-reader.js';
import type { Watched } from './watch-call.js';

export type WatcherParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  /** Resolves with the subject prefix of the NATS API. It is called until it succeeds once. */
  readonly prefix: () => Promise<string>;
  /** Reads the values that are too large for a watch response. */
  readonly keys: Pick<KeyClient, 'get'>;
  /** Called when a request has failed several times in a row. Retries continue indefinitely. */
  readonly onFailing?: (error: RingraftError) => void;
};

const describeTimeoutMs = 4000;

export class Watcher {
  private readonly forms = new RequestForms();
  private waiting: LongPolls | undefined;
  private found: Promise<string> | undefined;
  private isClosed = false;

  constructor(private readonly parts: WatcherParts) {}

  /** Caches the prefix. Only a failed look-up is repeated. */
  private readonly prefix = (): Promise<string> => {
    this.found ??= this.parts.prefix().catch((error: unknown) => {
      this.found = undefined;
      throw error;
    });
    return this.found;
  };

  /**
   * `since` is the token of an earlier page. Without one, the reader starts with the existing keys. Throws NOT_FOUND
   * for an invalid bucket name.
   */
  read(watched: Watched, since: string | undefined): ChangeReader {
    checkBucketName(watched.bucket);
    const { prefix, forms } = this;
    return new ChangeReader({ ...this.parts, prefix, forms, waiting: this.requests() }, watched, since);
  }

  /** @internal A reader whose `isHeard` turns false promptly even if no heartbeats reach this client. */
  readForReplica(watched: Watched): ChangeReader {
    this.requests().hasReplicas = true;
    return this.read(watched, undefined);
  }

  /** Reads the changes of a leaderless bucket on behalf of another site that also writes it. */
  readForSite(bucket: string, since: string | undefined, settled: () => string | undefined): SiteReader {
    checkBucketName(bucket);
    const { prefix, forms } = this;
    return new SiteReader({ ...this.parts, prefix, forms, waiting: this.requests() }, bucket, since, settled);
  }

  /**
   * Fetches a bucket's settings and its own sources, for a mirror of it. It makes one attempt, and returns undefined if
   * the node runs release 0.2. A user that is limited to some keys must name one of them, or their prefix.
   */
  async describe(
    bucket: string,
    signal: AbortSignal,
    key: Buffer = emptyBytes,
  ): Promise<SourceDescription | undefined> {
    checkBucketName(bucket);
    const apiCall = new DescribeCall(await this.prefix(), bucket, key);
    const control = new AbortController();
    const giveUp = (): void => control.abort(signal.reason);
    const late = (): void =>
      control.abort(
        new RingraftError(
          'TIMEOUT',
          `timed out waiting for the settings of bucket ${bucket}; check that the nodes are running`,
        ),
      );
    const timer = this.parts.clock.after(describeTimeoutMs, late);
    signal.addEventListener('abort', giveUp);
    try {
      signal.throwIfAborted();
      return await this.requests().ask(apiCall, control.signal, { timeoutMs: describeTimeoutMs });
    } finally {
      timer.cancel();
      signal.removeEventListener('abort', giveUp);
    }
  }

  private requests(): LongPolls {
    this.waiting ??= new LongPolls({ ...this.parts, prefix: this.prefix }, () => this.forms.forget());
    if (this.isClosed) this.waiting.close();
    return this.waiting;
  }

  /** Pending and later reads reject with CLOSED. */
  close(): void {
    this.isClosed = true;
    this.waiting?.close();
  }
}
