/**
 * The client with which a node serves its APIs. Its calls are those of many programs and have passed the node's
 * admission control, so it neither queues them nor copies their arguments.
 */
import type { Bus } from '../../protocol/transport/index.js';
import { type Call, type CallSink, type ConnectOptions, createImmediateSink, dispatchTo } from '../core/index.js';
import { RoutingClient } from './client.js';
import { connectRouting } from './connect.js';
import type { RoutingDeps } from './wiring.js';

export class NodeClient extends RoutingClient {
  protected calls: CallSink;

  constructor(deps: RoutingDeps, options: ConnectOptions) {
    super(deps, options, 'nothing');
    this.calls = createImmediateSink(this.transport, deps.clock);
  }

  get waitsForLeader(): boolean {
    return this.pipeline.waitsForLeader;
  }

  /** See `inOrder`. */
  inOrder<T>(makeCalls: () => T): T {
    const { calls } = this;
    const batch: Call[] = [];
    this.calls = { ...calls, submit: (call) => batch.push(call) };
    try {
      return makeCalls();
    } finally {
      this.calls = calls;
      const nowMs = this.deps.clock.nowMs();
      for (const call of batch) call.deadlineMs = nowMs + call.timeoutMs;
      if (batch.length > 0)
        dispatchTo(this.transport, batch.length === 1 ? (batch[0] as Call) : batch, this.deps.clock);
    }
  }
}

export const connectNodeClient = (bus: Bus, options: ConnectOptions): Promise<NodeClient> =>
  connectRouting(bus, options, (deps) => new NodeClient(deps, options));

/**
 * Runs the calls that `makeCalls` makes before it returns as one batch, so that they take effect in order. They must be
 * single-key calls on one key, or transactions. A client other than a node's keeps that order by itself.
 */
export const inOrder = <T>(client: object, makeCalls: () => T): T =>
  client instanceof NodeClient ? client.inOrder(makeCalls) : makeCalls();

/** Whether a node's client has operations for a shard whose leader it cannot find. */
export const waitsForLeader = (client: object): boolean => client instanceof NodeClient && client.waitsForLeader;
