/**
 * Decides when a request is sent again, for the direct client and the NATS API client. Each of them
 * supplies a `Carrier`, which knows how to send an attempt and what its link can tell about a missing response.
 *
 * Invariants:
 * 1. A request that may have been executed is sent again only if it is repeatable.
 * 2. There is no timer per request. One sweep runs while any request is live.
 */
import type { Runtime } from '../../../base/index.js';
import type { InFlightListItem } from '../collections/live-list.js';
import { InFlightRequestList } from '../collections/live-requests.js';
import { refusalBackoff } from '../retry-policy.js';

export const OperationState = {
  /** Held in the client, for example until there is a connection or a free place in a window. */
  Waiting: 0,
  /** Will be sent with the next message. */
  Outgoing: 1,
  /** An attempt is outstanding, and is overdue from `dueMs` on. */
  Sent: 2,
  /** The last attempt was refused or lost. The next is due at `dueMs`. */
  BackingOff: 3,
  Settled: 4,
} as const;
export type OperationState = (typeof OperationState)[keyof typeof OperationState];

export type Resendable = InFlightListItem & {
  readonly state: OperationState;
  readonly dueMs: number;
  readonly deadlineMs: number;
  /** The number of pauses so far. */
  readonly backOffs: number;
  /** Whether it may be sent again while an earlier attempt may have been executed, or may yet be. */
  readonly isRepeatable: boolean;
  backOffUntil(dueMs: number): void;
};

export type Carrier<Request> = {
  /** Makes the next attempt. An attempt that is still outstanding counts as lost, but its response is accepted. */
  send(request: Request): void;
  /** Called at each sweep while an attempt is overdue. Returns false as long as there is a reason to wait for it. */
  isSilent(request: Request, nowMs: number): boolean;
  /** Settles the request, unless it has earned more time. */
  onDeadline(request: Request, nowMs: number): void;
  beforeSweep?(nowMs: number): void;
  afterSweep?(nowMs: number): void;
  /** Whether the sweep has work although there is no request. */
  needsSweep?(): boolean;
};

/** With more requests, each pauses longer, so that retries for a shard that is down do not use up the processor. */
const requestsPerBackoffScale = 4096;

export class Resender<Request extends Resendable> extends InFlightRequestList<Request> {
  constructor(
    private readonly runtime: Pick<Runtime, 'clock' | 'random'>,
    private readonly carrier: Carrier<Request>,
  ) {
    super(runtime.clock, (nowMs) => this.checkRequests(nowMs), carrier.needsSweep);
  }

  override add(request: Request): void {
    super.add(request);
    this.scheduleSweep();
  }

  /** Pauses after a refused attempt. */
  backOff(request: Request): void {
    const { clock, random } = this.runtime;
    const scale = Math.max(1, this.size / requestsPerBackoffScale);
    request.backOffUntil(clock.nowMs() + scale * refusalBackoff.equalJitterMs(random, request.backOffs));
  }

  /** Resends at once after a reconnect, because responses may have been lost with the old connection. */
  onConnected(): void {
    for (const request of [...this.all]) {
      if (request.state === OperationState.Sent ? request.isRepeatable : isPaused(request)) this.carrier.send(request);
    }
  }

  private checkRequests(nowMs: number): void {
    const { carrier } = this;
    carrier.beforeSweep?.(nowMs);
    this.forEach((request) => {
      if (nowMs >= request.deadlineMs) carrier.onDeadline(request, nowMs);
      if (nowMs < request.dueMs) return;
      const isLost = request.state === OperationState.Sent && carrier.isSilent(request, nowMs);
      if (isLost ? request.isRepeatable : isPaused(request)) carrier.send(request);
    });
    carrier.afterSweep?.(nowMs);
  }
}

const isPaused = ({ state }: Resendable): boolean =>
  state === OperationState.Waiting || state === OperationState.BackingOff;
