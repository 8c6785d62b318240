/** Takes batches of operations to nodes: to the one of this very process in memory, to all others through NATS. */
import { type Clock, isRingraftError, type RingraftError } from '../../base/index.js';
import type { Bus, LocalChannel } from '../../protocol/transport/index.js';
import { encodeOperationBatch, type Operation, type ResultBatch } from '../../protocol/wire/index.js';
import type { NodeLink } from './node-link.js';
import type { RoutingTable } from './routing-table.js';

export type BatchRouterParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  /** latin1 of 8 random bytes. */
  readonly clientId: string;
  readonly routes: Pick<RoutingTable, 'map' | 'branches'>;
  /** Absent: there is no node in this process. */
  readonly door: LocalChannel | undefined;
};

export class BatchRouter {
  /** To the node of this process, once anything was sent there. */
  private near: NodeLink | undefined;

  constructor(
    private readonly parts: BatchRouterParts,
    /** Told what the node of this process answers; other nodes answer with messages. */
    private readonly onResults: (link: NodeLink, batch: ResultBatch) => void,
  ) {}

  /** Whether what is sent to the node now gets there without NATS. */
  isNear({ id }: NodeLink): boolean {
    const { door } = this.parts;
    return door !== undefined && door.nodeId === id && door.isOpen;
  }

  /**
   * The operations are the node's from here on. What is lost on the way is not heard of again: the operations run into their
   * deadlines. `givenUpMs`: when writes among them are sent elsewhere that the node would not know again; `Infinity`: there are none.
   * Returns TOO_LARGE if the bus refuses the message for its size; then nothing was sent.
   */
  send(
    link: NodeLink,
    operations: Operation[],
    ackedBelow: number,
    replyTo: string,
    givenUpMs = Number.POSITIVE_INFINITY,
  ): RingraftError | undefined {
    const { bus, clientId, routes, door } = this.parts;
    const notAfterMs = givenUpMs === Number.POSITIVE_INFINITY ? 0 : this.wallAt(link, givenUpMs);
    const batch = {
      clientId,
      ackedBelow,
      mapEpoch: routes.map.epoch,
      operations,
      notAfterMs,
      mapBranches: routes.branches,
    };
    if (door !== undefined && this.isNear(link)) {
      this.near = link;
      door.take(batch, this.tell);
      return undefined;
    }
    const payload = encodeOperationBatch(batch);
    try {
      bus.publish('client', link.subject, payload, { replyTo });
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // Any other error means that the bus is closed, which is like a lost message.
      if (error.code === 'TOO_LARGE') return error;
    }
    return undefined;
  }

  private wallAt(link: NodeLink, atMs: number): number {
    const { clock } = this.parts;
    return link.wallAt(atMs, clock.wallMs() - clock.nowMs());
  }

  private readonly tell = (batch: ResultBatch): void => {
    if (this.near !== undefined) this.onResults(this.near, batch);
  };
}
