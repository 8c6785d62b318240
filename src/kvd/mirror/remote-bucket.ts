/** The source of a mirror with leaders. It is read over the public subjects, with an application's permissions. */
import { type Clock, emptyBytes } from '../../base/index.js';
import type { ChangeReader, ReadPage, WatchedKeyRange } from '../../client/api/index.js';
import type { SourceDescription } from '../../protocol/wire/index.js';
import { catchUpCheckIntervalMs } from '../../router/mirror/index.js';
import type { MirroredPage, MirrorSource } from './follower.js';
import type { SiteFollowerDeps } from './site-follower.js';

type ChangeStream = Pick<ChangeReader, 'next' | 'requestCatchUpCheck' | 'close'>;

/** A connection to the other cluster. */
export type RemoteCluster = {
  openReader(watchedKeys: WatchedKeyRange, since: string | undefined): ChangeStream;
  /** For a leaderless bucket that both sites write. */
  openSiteReader(
    bucket: string,
    since: string | undefined,
    settledToken: () => string | undefined,
  ): ReturnType<SiteFollowerDeps['open']>;
  describe(bucket: string, signal: AbortSignal): Promise<SourceDescription>;
  close(): Promise<void>;
};

const maxSilenceMs = 8000;

export type RemoteBucketDeps = {
  readonly clock: Clock;
  readonly reader: ChangeStream;
  /** See `SourceMonitor`. */
  readonly monitor: {
    readonly latestDescription: SourceDescription | undefined;
    refresh(): Promise<SourceDescription | undefined>;
    checkReset(): Promise<void>;
    kindMismatchError(): Error;
  };
  /** Called with the time for which the source has not responded. */
  readonly onSilence: (silentMs: number) => void;
};

export type DescribedPage = ReadPage & Pick<MirroredPage, 'rules' | 'asOfMs'>;

type CatchUpConfirmation = {
  readonly number: number;
  /** The wall-clock time of the request. */
  readonly requestedAtMs: number;
  /**
   * The source's description, received before the confirmation was requested. If the response reports no divergence,
   * the description is therefore that of the mirror's own source.
   */
  readonly description: SourceDescription | undefined;
};

export class RemoteBucket implements MirrorSource {
  private confirmation: CatchUpConfirmation | undefined;
  /**
   * When the check in flight began. A check first requests the source's description, and then a confirmation that the
   * mirror is caught up.
   */
  private checkStartedMs: number | undefined;
  /** Attached to the first page, so that the source's settings and indexes are known during the first copy too. */
  private firstDescription: SourceDescription | undefined;
  private failure: unknown;
  private timer: { cancel(): void };

  constructor(private readonly deps: RemoteBucketDeps) {
    this.firstDescription = deps.monitor.latestDescription;
    this.checkStartedMs = deps.clock.nowMs();
    this.requestConfirmation(deps.monitor.latestDescription);
    this.timer = deps.clock.after(catchUpCheckIntervalMs, this.checkSourcePeriodically);
  }

  private readonly checkSourcePeriodically = (): void => {
    const { clock, monitor, onSilence } = this.deps;
    const nowMs = clock.nowMs();
    // One at a time: requests to a silent source would pile up.
    if (this.checkStartedMs === undefined) {
      this.checkStartedMs = nowMs;
      monitor.refresh().then(
        (description) => this.requestConfirmation(description),
        (error: unknown) => this.fail(error),
      );
    } else if (nowMs - this.checkStartedMs > maxSilenceMs) onSilence(nowMs - this.checkStartedMs);
    this.timer = clock.after(catchUpCheckIntervalMs, this.checkSourcePeriodically);
  };

  private requestConfirmation(description: SourceDescription | undefined): void {
    const { clock, reader } = this.deps;
    this.confirmation = { requestedAtMs: clock.wallMs(), number: reader.requestCatchUpCheck(), description };
  }

  private fail(error: unknown): void {
    this.failure = error;
    this.close();
  }

  /** See `ChangeReader.requestCatchUpCheck`. */
  confirm(): number {
    return this.deps.reader.requestCatchUpCheck();
  }

  /** The next page, with its changes as the source has sent them. */
  async read(): Promise<DescribedPage> {
    const page = await this.deps.reader.next().catch((error: unknown) => {
      throw this.failure ?? error;
    });
    if (page.isReset && page.resetReason !== 'diverged') await this.deps.monitor.checkReset();
    const confirmation = this.takeConfirmation(page.confirms);
    const description = confirmation?.description ?? this.firstDescription;
    this.firstDescription = undefined;
    return { ...page, rules: description?.rules, asOfMs: confirmation?.requestedAtMs };
  }

  /** For a mirror that is not ordered. */
  async next(): Promise<MirroredPage> {
    const { changes, since, isCaughtUp, isReset, resetReason, rules, asOfMs, sequence } = await this.read();
    if (sequence !== undefined && resetReason !== 'diverged') throw this.deps.monitor.kindMismatchError();
    return {
      changes: changes.map(({ op, key, value, expiresAtMs, isLeased }) => ({
        key,
        value: op === 'put' ? (value ?? emptyBytes) : undefined,
        expiresAtMs,
        isLeased,
      })),
      since,
      isCaughtUp,
      isReset,
      resetReason,
      rules,
      asOfMs,
    };
  }

  private takeConfirmation(confirms: number): CatchUpConfirmation | undefined {
    const confirmation = this.confirmation;
    if (confirmation === undefined || confirmation.number > confirms) return undefined;
    this.confirmation = undefined;
    this.checkStartedMs = undefined;
    return confirmation;
  }

  close(): void {
    this.timer.cancel();
    this.deps.reader.close();
  }
}
