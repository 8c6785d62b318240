/** The source of a mirror with leaders. It is read over the public subjects, with an application's permissions. */
import { type Clock, emptyBytes } from '../../base/index.js';
import type { SourceDescription } from '../../protocol/wire/index.js';
import type { ChangeReader, Watched } from '../api/index.js';
import type { MirroredPage, MirrorSource } from './follower.js';
import type { SiteFollowerParts } from './site-follower.js';

type Changes = Pick<ChangeReader, 'next' | 'confirm' | 'close'>;

/** A connection to the other cluster. */
export type Remote = {
  read(watched: Watched, since: string | undefined): Changes;
  /** For a leaderless bucket that both sites write. */
  readForSite(
    bucket: string,
    since: string | undefined,
    settled: () => string | undefined,
  ): ReturnType<SiteFollowerParts['open']>;
  /** Returns undefined if the responding node runs release 0.2. */
  describe(bucket: string, signal: AbortSignal): Promise<SourceDescription | undefined>;
  close(): Promise<void>;
};

/** How often the source is asked whether the mirror has everything. */
export const confirmEveryMs = 2000;
const maxSilenceMs = 8000;

export type RemoteBucketParts = {
  readonly clock: Clock;
  readonly changes: Changes;
  /** See `SourceMonitor`. */
  readonly monitor: {
    readonly latest: SourceDescription | undefined;
    refresh(): Promise<SourceDescription | undefined>;
    checkReset(): Promise<void>;
  };
  /** Called with the time for which the source has not responded. */
  readonly onSilence: (silentMs: number) => void;
};

type Confirmation = {
  readonly number: number;
  /** The wall-clock time of the request. */
  readonly askedMs: number;
  /**
   * The source's description, received before the confirmation was requested. If the response reports no divergence,
   * the description is therefore that of the mirror's own source.
   */
  readonly description: SourceDescription | undefined;
};

export class RemoteBucket implements MirrorSource {
  private confirmation: Confirmation | undefined;
  /**
   * When the check in flight began. A check first requests the source's description, and then a confirmation that the
   * mirror is caught up.
   */
  private beganMs: number | undefined;
  /** Attached to the first page, so that the source's settings and indexes are known during the first copy too. */
  private firstDescription: SourceDescription | undefined;
  private failure: unknown;
  private timer: { cancel(): void };

  constructor(private readonly parts: RemoteBucketParts) {
    this.firstDescription = parts.monitor.latest;
    this.beganMs = parts.clock.nowMs();
    this.ask(parts.monitor.latest);
    this.timer = parts.clock.after(confirmEveryMs, this.tick);
  }

  private readonly tick = (): void => {
    const { clock, monitor, onSilence } = this.parts;
    const nowMs = clock.nowMs();
    // One at a time: requests to a silent source would pile up.
    if (this.beganMs === undefined) {
      this.beganMs = nowMs;
      monitor.refresh().then(
        (description) => this.ask(description),
        (error: unknown) => this.fail(error),
      );
    } else if (nowMs - this.beganMs > maxSilenceMs) onSilence(nowMs - this.beganMs);
    this.timer = clock.after(confirmEveryMs, this.tick);
  };

  private ask(description: SourceDescription | undefined): void {
    const { clock, changes } = this.parts;
    this.confirmation = { askedMs: clock.wallMs(), number: changes.confirm(), description };
  }

  private fail(error: unknown): void {
    this.failure = error;
    this.close();
  }

  async next(): Promise<MirroredPage> {
    const { monitor } = this.parts;
    const flagsLeases = monitor.latest?.cluster !== undefined;
    const page = await this.parts.changes.next().catch((error: unknown) => {
      throw this.failure ?? error;
    });
    const { changes, since, isCaughtUp, isReset, resetReason, confirms } = page;
    if (isReset && resetReason !== 'diverged') await monitor.checkReset();
    const answered = this.takeConfirmation(confirms);
    const description = answered?.description ?? this.firstDescription;
    this.firstDescription = undefined;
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
      flagsLeases,
      rules: description?.rules,
      asOfMs: answered?.askedMs,
    };
  }

  private takeConfirmation(confirms: number): Confirmation | undefined {
    const confirmation = this.confirmation;
    if (confirmation === undefined || confirmation.number > confirms) return undefined;
    this.confirmation = undefined;
    this.beganMs = undefined;
    return confirmation;
  }

  close(): void {
    this.timer.cancel();
    this.parts.changes.close();
  }
}
