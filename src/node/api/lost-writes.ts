/** Counts and logs the writes that were dropped or have failed, and whose clients get no response that says so. */
import type { Clock, Logger } from '../../base/index.js';

const logIntervalMs = 10_000;
const maxLoggedLength = 300;

export const forbiddenReplyReason = 'the reply subject belongs to the cluster';

export class LostWrites {
  total = 0;
  private loggedMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Clock,
    private readonly logger: Logger | undefined,
  ) {}

  note(subject: string, reason: string): void {
    this.total++;
    const nowMs = this.clock.nowMs();
    if (nowMs - this.loggedMs < logIntervalMs) return;
    this.loggedMs = nowMs;
    this.logger?.warn(
      { subject: subject.slice(0, maxLoggedLength), reason: reason.slice(0, maxLoggedLength), total: this.total },
      'a write without a usable reply subject has failed: send writes as requests to learn their outcome',
    );
  }
}
