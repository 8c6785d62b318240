/** Logs periodically what a starting node waits for. A short wait is not logged. */
import { type Clock, type Logger, waitLogLevel } from '../../../base/index.js';

const firstLogDelayMs = 3000;
const logIntervalMs = 10_000;

export class WaitLogger {
  private readonly startedMs: number;
  private nextLogMs: number;

  constructor(private readonly deps: { readonly clock: Clock; readonly logger: Logger }) {
    this.startedMs = deps.clock.nowMs();
    this.nextLogMs = this.startedMs + firstLogDelayMs;
  }

  logIfDue(fields: Parameters<Logger['info']>[0], message: string): void {
    const { clock, logger } = this.deps;
    if (clock.nowMs() < this.nextLogMs) return;
    this.nextLogMs += logIntervalMs;
    logger[waitLogLevel(clock.nowMs() - this.startedMs)](fields, message);
  }
}
