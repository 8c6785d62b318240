/** Creates the readers for all watches of a process on one cluster. They share one subscription. */
import { emptyBytes, RemoteClock, RingraftError } from '../../../base/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import type { SourceDescription } from '../../../protocol/wire/index.js';
import type { KeyClient } from '../../core/index.js';
import { checkBucketName } from '../bucket-name.js';
import { RequestForms } from '../request-forms.js';
import { ChangeReader } from './change-reader.js';
import { DescribeCall } from './describe-call.js';
import type { LiveNodesDeps } from './live-nodes.js';
import { LongPolls } from './long-polls.js';
import { SiteReader } from './site-reader.js';
import type { WatchedKeyRange } from './watch-call.js';

export type WatchClientDeps = Pick<BusRuntime, 'bus' | 'clock' | 'random'> &
  Pick<LiveNodesDeps, 'binding'> & {
    /** Resolves with the subject prefix of the NATS API. It is called until it succeeds once. */
    readonly prefix: () => Promise<string>;
    /** Reads the values that are too large for a watch response. Without it, such a change has no value. */
    readonly keyClient?: Pick<KeyClient, 'get'>;
    /** See `RequestForms`. */
    readonly prefersKeyForm?: boolean;
    /** Called when a request has failed several times in a row. Retries continue indefinitely. */
    readonly onFailing?: (error: RingraftError, bucket?: string) => void;
  };

const describeTimeoutMs = 4000;

export class WatchClient {
  private readonly forms: RequestForms;
  private longPolls: LongPolls | undefined;
  private prefixPromise: Promise<string> | undefined;
  private isClosed = false;

  constructor(private readonly deps: WatchClientDeps) {
    this.forms = new RequestForms(deps.prefersKeyForm);
  }

  /** Caches the prefix. Only a failed look-up is repeated. */
  private readonly prefix = (): Promise<string> => {
    this.prefixPromise ??= this.deps.prefix().catch((error: unknown) => {
      this.prefixPromise = undefined;
      throw error;
    });
    return this.prefixPromise;
  };

  /**
   * `since` is the token of an earlier page. Without one, the reader starts with the existing keys. Throws NOT_FOUND
   * for an invalid bucket name.
   */
  openReader(watchedKeys: WatchedKeyRange, since: string | undefined): ChangeReader {
    checkBucketName(watchedKeys.bucket);
    const { prefix, forms } = this;
    return new ChangeReader({ ...this.deps, prefix, forms, longPolls: this.getLongPolls() }, watchedKeys, since);
  }

  /** @internal A reader whose `isInContactWithLeaders` turns false promptly even if no heartbeats reach this client. */
  openReplicaReader(watchedKeys: WatchedKeyRange): ChangeReader {
    this.getLongPolls().hasLocalReplicas = true;
    return this.openReader(watchedKeys, undefined);
  }

  /** @internal The clock that the expiry times of these keys refer to. It needs only the permission to watch them. */
  createClusterClock({ bucket, prefix }: WatchedKeyRange): RemoteClock {
    const fetchWallMs = async () => (await this.describe(bucket, new AbortController().signal, prefix)).nowMs;
    return new RemoteClock(this.deps.clock, fetchWallMs);
  }

  /** Reads the changes of a leaderless bucket on behalf of another site that also writes it. */
  openSiteReader(bucket: string, since: string | undefined, settledToken: () => string | undefined): SiteReader {
    checkBucketName(bucket);
    const { prefix, forms } = this;
    return new SiteReader({ ...this.deps, prefix, forms, longPolls: this.getLongPolls() }, bucket, since, settledToken);
  }

  /**
   * Fetches a bucket's settings and its own sources, for a mirror of it. It makes one attempt.
   * A user that is limited to some keys must name one of them, or their prefix.
   */
  async describe(bucket: string, signal: AbortSignal, key: Buffer = emptyBytes): Promise<SourceDescription> {
    checkBucketName(bucket);
    const apiCall = new DescribeCall(await this.prefix(), bucket, key);
    // Each denial is an error in the log of the NATS server, and can stop this client from addressing nodes.
    if (this.forms.isKeyRestricted(bucket)) apiCall.tryOtherForm();
    const abortController = new AbortController();
    const onAbort = (): void => abortController.abort(signal.reason);
    const onTimeout = (): void =>
      abortController.abort(
        new RingraftError(
          'TIMEOUT',
          `timed out waiting for the settings of bucket ${bucket}; check that the nodes are running`,
        ),
      );
    const timer = this.deps.clock.after(describeTimeoutMs, onTimeout);
    signal.addEventListener('abort', onAbort);
    try {
      signal.throwIfAborted();
      return await this.getLongPolls().request(apiCall, abortController.signal, { timeoutMs: describeTimeoutMs });
    } finally {
      timer.cancel();
      signal.removeEventListener('abort', onAbort);
    }
  }

  private getLongPolls(): LongPolls {
    this.longPolls ??= new LongPolls({ ...this.deps, prefix: this.prefix }, () => this.forms.reset());
    if (this.isClosed) this.longPolls.close();
    return this.longPolls;
  }

  /** Pending and later reads reject with CLOSED. */
  close(): void {
    this.isClosed = true;
    this.longPolls?.close();
  }
}
