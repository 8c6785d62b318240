/**
 * Reports to the nodes what only a direct client can count. A node sees the pages of a scan and the attempts of a call, but
 * not how many calls they belong to, and nothing of a call that times out or names a missing bucket.
 */
import { type Clock, isRingraftError, supports, type Timer } from '../base/index.js';
import type { Bus } from '../protocol/transport/index.js';
import { type CallReport, featureLevelOf, isRequestFailure, mapSubject } from '../protocol/wire/index.js';
import type { RoutingTable } from './cluster-map/routing-table.js';

type CallReporterDeps = { readonly bus: Bus; readonly clock: Clock; readonly routes: RoutingTable };

/** A client sends at most one report in this time, and none while it has nothing to report. */
const reportDelayMs = 1000;

export class CallReporter {
  private unreported = { rangeReads: 0, failures: 0 };
  private timer: Timer | undefined;
  private isClosed = false;

  constructor(private readonly deps: CallReporterDeps) {}

  readonly onError = (error: unknown): void => {
    if (isRingraftError(error) && error.code !== 'CLOSED' && isRequestFailure(error)) this.count('failures');
  };

  onRangeRead(): void {
    this.count('rangeReads');
  }

  /** Wraps a range read with a single result. A listing reports by itself, because a wrapper would slow every item. */
  counting<Args extends unknown[], Result>(read: (...args: Args) => Promise<Result>): typeof read {
    return (...args) => {
      this.onRangeRead();
      return read(...args).catch((error: unknown) => {
        this.onError(error);
        throw error;
      });
    };
  }

  close(): void {
    if (this.timer !== undefined) this.send();
    this.isClosed = true;
  }

  private count(name: keyof CallReport): void {
    const { routes, clock } = this.deps;
    if (this.isClosed || !supports(featureLevelOf(routes.map), 'callReports')) return;
    this.unreported[name]++;
    this.timer ??= clock.after(reportDelayMs, () => this.send());
  }

  private send(): void {
    const { bus, routes } = this.deps;
    this.timer?.cancel();
    this.timer = undefined;
    if (!bus.isConnected('client')) return;
    bus.publish('client', mapSubject(routes.map.cluster), Buffer.from(JSON.stringify(this.unreported)));
    this.unreported = { rangeReads: 0, failures: 0 };
  }
}
