/** The direct client: the routing layer behind the core's key queues and admission. */

import type { CaptureMode, ConnectOptions } from '../../protocol/calls/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  CallReporter,
  type ConnectStepRunner,
  connectRouting,
  RoutingClient,
  type RoutingDeps,
} from '../../router/index.js';
import { type CallScheduler, createOrderedScheduler } from '../core/index.js';

const defaultMaxInFlight = 8192;

export class Client extends RoutingClient {
  /** @internal */
  protected readonly calls: CallScheduler;
  private closePromise: Promise<void> | undefined;

  /** @internal */
  constructor(deps: RoutingDeps, options: ConnectOptions, capture: CaptureMode) {
    const reporter = new CallReporter(deps);
    super(deps, options, capture, reporter);
    const maxInFlight = options.maxInFlight ?? defaultMaxInFlight;
    this.calls = createOrderedScheduler(this.transport, deps.clock, deps.random, {
      maxInFlight,
      maxBulkInFlight: maxInFlight,
      writer: this.writer,
      onError: reporter.onError,
    });
  }

  override close(): Promise<void> {
    this.beginClose();
    this.closePromise ??= this.calls.waitForUnsentWrites()?.then(() => super.close()) ?? super.close();
    return this.closePromise;
  }
}

/**
 * Connects to one cluster over a bus that has the `client` lane. Rejects with UNREACHABLE, naming the subject, if no
 * node responds within `options.timeoutMs`, or sooner if the subject has no responders. On failure it closes the bus if
 * the client owns it.
 *
 * The client does not copy keys, values or the bounds of a scan, so do not modify their bytes until the call has ended.
 */
export function connectClient(bus: Bus, options: ConnectOptions): Promise<Client> {
  return connectRouting(bus, options, (deps) => new Client(deps, options, 'allButBytes'));
}

/** Like `connectClient`, for a store, whose calls copy all their arguments. */
export const connectCopyingClient = (bus: Bus, options: ConnectOptions, runStep: ConnectStepRunner): Promise<Client> =>
  connectRouting(bus, options, (deps) => new Client(deps, options, 'all'), runStep);
