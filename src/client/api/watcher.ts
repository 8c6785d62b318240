/** All that a process watches in a cluster, over one subscription. */
import { type Clock, type Random, RingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { SourceDescription } from '../../protocol/wire/index.js';
import type { KeyClient } from '../direct/index.js';
import { checkBucketName } from './bucket-name.js';
import { ChangeReader } from './change-reader.js';
import { DescribeQuestion } from './describe-question.js';
import { Forms } from './forms.js';
import { LongPolls } from './long-polls.js';
import { SiteReader } from './site-reader.js';
import type { Watched } from './watch-question.js';

export type WatcherParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  /** First token or tokens of the public subjects. Asked for until it is known. */
  readonly prefix: () => Promise<string>;
  /** For values that are too long for an answer. */
  readonly keys: Pick<KeyClient, 'get'>;
  /** Called when a request has come to nothing several times in a row. It is asked again, for ever. */
  readonly onFailing?: (error: RingraftError) => void;
};

const describeTimeoutMs = 4000;

export class Watcher {
  private readonly forms = new Forms();
  private waiting: LongPolls | undefined;
  private found: Promise<string> | undefined;
  private isClosed = false;

  constructor(private readonly parts: WatcherParts) {}

  /** It stays; only a search that failed is begun again. */
  private readonly prefix = (): Promise<string> => {
    this.found ??= this.parts.prefix().catch((error: unknown) => {
      this.found = undefined;
      throw error;
    });
    return this.found;
  };

  /** `since`: the token of an earlier answer; undefined: what there is comes first. Throws NOT_FOUND for a name that no bucket can have. */
  read(watched: Watched, since: string | undefined): ChangeReader {
    checkBucketName(watched.bucket);
    const { prefix, forms } = this;
    return new ChangeReader({ ...this.parts, prefix, forms, waiting: this.requests() }, watched, since);
  }

  /** What another site is told of a leaderless bucket that it writes as well. */
  readForSite(bucket: string, since: string | undefined, settled: () => string | undefined): SiteReader {
    checkBucketName(bucket);
    const { prefix, forms } = this;
    return new SiteReader({ ...this.parts, prefix, forms, waiting: this.requests() }, bucket, since, settled);
  }

  /** The settings of a bucket and what it follows, for its mirror. undefined: the node is of release 0.2. One attempt. */
  async describe(bucket: string, signal: AbortSignal): Promise<SourceDescription | undefined> {
    checkBucketName(bucket);
    const question = new DescribeQuestion(await this.prefix(), bucket);
    const control = new AbortController();
    const giveUp = (): void => control.abort(signal.reason);
    const late = (): void => control.abort(new RingraftError('TIMEOUT', `no node has described bucket ${bucket}`));
    const timer = this.parts.clock.after(describeTimeoutMs, late);
    signal.addEventListener('abort', giveUp);
    try {
      signal.throwIfAborted();
      return await this.requests().ask(question, control.signal, { timeoutMs: describeTimeoutMs });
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

  /** Whoever reads is told CLOSED. */
  close(): void {
    this.isClosed = true;
    this.waiting?.close();
  }
}
