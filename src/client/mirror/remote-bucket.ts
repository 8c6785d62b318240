/** The source of a mirror with leaders. It is read over the public subjects, with an application's permissions. */
import { type Clock, emptyBytes } from '../../base/index.js';
import type { SourceDescription } from '../../protocol/wire/index.js';
import type { ChangeReader, ReadPage, Watched } from '../api/index.js';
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
    otherKind(): Error;
  };
  /** Called with the time for which the source has not responded. */
  readonly onSilence: (silentMs: number) => void;
};

export type DescribedPage = ReadPage & Pick<MirroredPage, 'rules' | 'asOfMs'>;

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

  /** See `ChangeReader.confirm`. */
  confirm(): number {
    return this.parts.changes.confirm();
  }

  /** The next page, with its changes as the source has sent them. */
  async read(): Promise<DescribedPage> {
    const page = await this.parts.changes.next().catch((error: unknown) => {
      throw this.failure ?? error;
    });
    if (page.isReset && page.resetReason !== 'diverged') await this.parts.monitor.checkReset();
    const answered = this.takeConfirmation(page.confirms);
    const description = answered?.description ?? this.firstDescription;
    this.firstDescription = undefined;
    return { ...page, rules: description?.rules, asOfMs: answered?.askedMs };
  }

  /** For a mirror that is not ordered. */
  async next(): Promise<MirroredPage> {
    const flagsLeases = this.parts.monitor.latest?.cluster !== undefined;
    const { changes, since, isCaughtUp, isReset, resetReason, rules, asOfMs, sequence } = await this.read();
    if (sequence !== undefined && resetReason !== 'diverged') throw this.parts.monitor.otherKind();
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
      rules,
      asOfMs,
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
