/** Delivers batches of operations to nodes: in memory to the node in this process, and over NATS to all other nodes. */
import { isRingraftError, type RingraftError } from '../../../base/index.js';
import type { BusRuntime, LocalChannel } from '../../../protocol/transport/index.js';
import { encodeOperationBatch, type Operation, type ResultBatch } from '../../../protocol/wire/index.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import type { NodeLink } from '../links/node-link.js';

export type BatchRouterDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  /** 8 random bytes as a latin1 string. */
  readonly clientId: string;
  readonly routes: Pick<RoutingTable, 'map' | 'branches'>;
  /** The channel to the node in this process, if there is one. */
  readonly localChannel: LocalChannel | undefined;
};

export class BatchRouter {
  /** The link to the node in this process, set by the first batch sent to it. */
  private localLink: NodeLink | undefined;

  constructor(
    private readonly deps: BatchRouterDeps,
    /** Receives the results from the node in this process. Other nodes respond with NATS messages. */
    private readonly onResults: (link: NodeLink, batch: ResultBatch) => void,
  ) {}

  /** Whether batches currently reach this node in memory, without NATS. */
  isLocal({ id }: NodeLink): boolean {
    const { localChannel } = this.deps;
    return localChannel !== undefined && localChannel.nodeId === id && localChannel.isOpen;
  }

  /**
   * Sends a batch and passes ownership of the operations to the node. A lost batch is not reported: its attempts time
   * out. `giveUpAtMs` is when the first leaderless operation of the batch will be retried elsewhere, or `Infinity` if
   * there is none. The node gets it as a deadline, because it cannot deduplicate leaderless writes. Returns TOO_LARGE,
   * with nothing sent, if the bus rejects the message for its size.
   */
  send(
    link: NodeLink,
    operations: Operation[],
    ackedBelow: number,
    replyTo: string,
    giveUpAtMs = Number.POSITIVE_INFINITY,
  ): RingraftError | undefined {
    const { bus, clientId, routes, localChannel } = this.deps;
    const notAfterMs = giveUpAtMs === Number.POSITIVE_INFINITY ? 0 : this.toNodeWallMs(link, giveUpAtMs);
    const batch = {
      clientId,
      ackedBelow,
      mapEpoch: routes.map.epoch,
      operations,
      notAfterMs,
      mapBranches: routes.branches,
    };
    if (localChannel !== undefined && this.isLocal(link)) {
      this.localLink = link;
      localChannel.take(batch, this.onLocalResults);
      return undefined;
    }
    const payload = encodeOperationBatch(batch);
    try {
      bus.publish('client', link.subject, payload, { replyTo });
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // Any other error means that the bus is closed, which is treated as a lost message.
      if (error.code === 'TOO_LARGE') return error;
    }
    return undefined;
  }

  private toNodeWallMs(link: NodeLink, atMs: number): number {
    const { clock } = this.deps;
    return link.wallAt(atMs, clock.wallMs() - clock.nowMs());
  }

  private readonly onLocalResults = (batch: ResultBatch): void => {
    if (this.localLink !== undefined) this.onResults(this.localLink, batch);
  };
}
