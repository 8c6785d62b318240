/** The bucket that is followed, in another cluster, over the public subjects: it needs the rights of an application that reads. */
import { type Clock, emptyBytes } from '../base/index.js';
import type { ChangeReader, Watched } from '../requests/index.js';
import type { MirroredPage, MirrorSource } from './follower.js';
import type { SiteFollowerParts } from './site-follower.js';

type Changes = Pick<ChangeReader, 'next' | 'confirm' | 'close'>;

/** A connection to the other cluster. */
export type Remote = {
  read(watched: Watched, since: string | undefined): Changes;
  /** Of a leaderless bucket that both sites write. */
  readForSite(
    bucket: string,
    since: string | undefined,
    settled: () => string | undefined,
  ): ReturnType<SiteFollowerParts['open']>;
  close(): Promise<void>;
};

/** Whoever follows hears as often whether that is all. */
const confirmEveryMs = 2000;
const patienceMs = 8000;

export class RemoteBucket implements MirrorSource {
  /** When it was asked whether that is all; the number is that of the answer. */
  private asked: { readonly confirm: number; readonly atMs: number; readonly sinceMs: number }[] = [];
  private timer: { cancel(): void } | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly changes: Changes,
    /** Nobody has answered for so long. */
    private readonly onSilence: (silentMs: number) => void,
  ) {
    this.confirm();
  }

  private readonly confirm = (): void => {
    // One question at a time: where nobody answers they would pile up.
    const [open] = this.asked;
    const nowMs = this.clock.nowMs();
    if (open === undefined)
      this.asked = [{ atMs: this.clock.wallMs(), sinceMs: nowMs, confirm: this.changes.confirm() }];
    else if (nowMs - open.sinceMs > patienceMs) this.onSilence(nowMs - open.sinceMs);
    this.timer = this.clock.after(confirmEveryMs, this.confirm);
  };

  async next(): Promise<MirroredPage> {
    const { changes, since, isCaughtUp, isReset, confirms } = await this.changes.next();
    const answered = this.asked.find(({ confirm }) => confirm <= confirms);
    if (answered !== undefined) this.asked = [];
    return {
      changes: changes.map(({ op, key, value, expiresAtMs }) => ({
        key,
        value: op === 'put' ? (value ?? emptyBytes) : undefined,
        expiresAtMs,
      })),
      since,
      isCaughtUp,
      isReset,
      asOfMs: answered?.atMs,
    };
  }

  close(): void {
    this.timer?.cancel();
    this.changes.close();
  }
}
