/** The direct client: the routing layer behind the core's key queues and admission. */
import type { Bus } from '../../protocol/transport/index.js';
import { type CallScheduler, type ConnectOptions, orderedCalls } from '../core/index.js';
import { connectRouting, RoutingClient, type RoutingDeps } from '../routing/index.js';

const defaultMaxInFlight = 8192;

export class Client extends RoutingClient {
  /** @internal */
  protected readonly calls: CallScheduler;

  /** @internal */
  constructor(deps: RoutingDeps, options: ConnectOptions) {
    super(deps, options, true);
    const maxInFlight = options.maxInFlight ?? defaultMaxInFlight;
    this.calls = orderedCalls(this.transport, deps.clock, deps.random, {
      maxInFlight,
      maxBulkInFlight: maxInFlight,
      writer: this.writer,
    });
  }
}

/**
 * Connects to one cluster over a bus that has the `client` lane. Rejects with UNREACHABLE, naming the subject, if no
 * node responds within `options.timeoutMs`, or sooner if the subject has no responders. On failure it closes the bus if
 * the client owns it.
 */
export function connectClient(bus: Bus, options: ConnectOptions): Promise<Client> {
  return connectRouting(bus, options, (deps) => new Client(deps, options));
}
