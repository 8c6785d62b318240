/** Counts and logs the writes that were dropped or have failed, and whose clients get no response that says so. */
import type { Clock, Logger, Timer } from '../../base/index.js';

const logIntervalMs = 10_000;
const maxLoggedLength = 300;

export const forbiddenReplyReason = 'the reply subject is reserved for the cluster';

export class LostWriteLog {
  total = 0;
  /** The latest failure since the last log line. */
  private lastUnloggedFailure: { readonly subject: string; readonly reason: string } | undefined;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly logger: Logger | undefined,
    private readonly prefix: string,
  ) {}

  record(subject: string, reason: string): void {
    this.total++;
    this.lastUnloggedFailure = { subject, reason };
    if (this.timer === undefined) this.logAndPause();
  }

  /** Logs the failures since the last line at once. Each API calls it when it has stopped. */
  flush(): void {
    this.timer?.cancel();
    this.timer = undefined;
    if (this.lastUnloggedFailure === undefined) return;
    const { subject, reason } = this.lastUnloggedFailure;
    this.lastUnloggedFailure = undefined;
    // The rest of the subject is a key, and the reason may quote a key or a value.
    const code = /^[A-Z_]+(?=:)/.exec(reason)?.[0];
    this.logger?.warn(
      { subject: this.withoutKey(subject).slice(0, maxLoggedLength), code, total: this.total },
      'a write without a usable reply subject has failed: send writes as requests to learn their outcome',
    );
    this.logger?.debug(
      { subject: subject.slice(0, maxLoggedLength), reason: reason.slice(0, maxLoggedLength) },
      'the latest write that has failed without a usable reply subject',
    );
  }

  /** Returns `PREFIX.OPERATION.BUCKET`, or `$KV.BUCKET` for a JetStream write. */
  private withoutKey(subject: string): string {
    const prefixTokens = subject.startsWith(`${this.prefix}.`) ? this.prefix.split('.').length : 0;
    return subject.split('.', prefixTokens + 2).join('.');
  }

  private logAndPause(): void {
    const hasFailures = this.lastUnloggedFailure !== undefined;
    this.flush();
    if (hasFailures) this.timer = this.clock.after(logIntervalMs, () => this.logAndPause());
  }
}
