/**
 * Keeps the requests of a `Kvm` that was given a cluster's name from other clusters on the same subjects, in the forms of
 * src/protocol/wire/nats-api/cluster-names.ts. The program's connection yields only the first response to a discovery, so
 * it assumes the strict form until it meets an older node of its own cluster.
 */
import { type Clock, pause } from '../../base/index.js';
import {
  atMostOnceHeader,
  clusterHeader,
  clusterQueryOf,
  clusterSuffixOf,
  discoverySubject,
  isOldReleaseRefusal,
  nodeHeader,
  parseDiscoveredNode,
} from '../../protocol/wire/index.js';
import { errorOf, isDenied, isNoResponders } from './errors.js';
import type { NatsConnection, NatsHeaders } from './types.js';

type NatsResponse = Awaited<ReturnType<NatsConnection['request']>>;

/** After this time the strict form is tried again, because the nodes may have been upgraded. */
const oldReleaseRetentionMs = 60_000;
/** NATS chooses a node at random, so this many refusals in a row suggest that no node of the cluster listens. */
const maxQuickResends = 32;
const resendDelayMs = 100;

export class NamedCluster {
  private hasOldNodesUntilMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly connection: NatsConnection,
    private readonly clock: Clock,
    readonly name: string,
  ) {}

  /** Calls `send` until a node of this cluster responds. `headers` are those that it sends. */
  async request(
    send: (timeoutMs: number) => Promise<NatsResponse>,
    timeoutMs: number,
    headers: NatsHeaders,
    node: string | undefined,
  ): Promise<NatsResponse> {
    const deadlineMs = this.clock.nowMs() + timeoutMs;
    const remainingMs = (): number => Math.max(1, deadlineMs - this.clock.nowMs());
    for (let refusals = 0; ; refusals++) {
      this.setName(headers, node);
      const response = await send(remainingMs());
      const otherCluster = response.headers?.get(clusterHeader);
      const isFromOldNode = isOldReleaseRefusal((name) => response.headers?.get(name));
      if (!otherCluster && !isFromOldNode) return response;
      if (isFromOldNode) await this.discover(remainingMs());
      if (remainingMs() <= 2 * resendDelayMs && refusals > 0) {
        const responder = otherCluster ? `cluster ${otherCluster}` : 'another cluster';
        const message = `${responder} responds instead of cluster ${this.name}; check that the nodes of ${this.name} are running`;
        throw errorOf({ code: 'UNREACHABLE', message, happened: 'no' });
      }
      if (refusals >= maxQuickResends) await pause(this.clock, resendDelayMs);
    }
  }

  /** Takes a node's response to `clusterQueryOf`. */
  observe(text: string): void {
    const node = parseDiscoveredNode(text);
    if (node?.cluster === this.name && !node.checksCluster) this.noteOldNode();
  }

  private noteOldNode(): void {
    this.hasOldNodesUntilMs = this.clock.nowMs() + oldReleaseRetentionMs;
  }

  private async discover(timeout: number): Promise<void> {
    try {
      const { data } = await this.connection.request(discoverySubject, clusterQueryOf(this.name), { timeout });
      this.observe(Buffer.from(data).toString());
    } catch (error) {
      // Without discovery, an old node cannot be told from one of this cluster.
      if (isDenied(error) || isNoResponders(error)) this.noteOldNode();
    }
  }

  private setName(headers: NatsHeaders, node: string | undefined): void {
    const isStrict = this.clock.nowMs() >= this.hasOldNodesUntilMs;
    const suffix = isStrict ? clusterSuffixOf(this.name) : '';
    for (const name of [atMostOnceHeader, clusterHeader]) headers.delete(name);
    if (node !== undefined) headers.set(nodeHeader, node + suffix);
    if (!isStrict) headers.set(clusterHeader, this.name);
    else if (node === undefined) headers.set(atMostOnceHeader, suffix);
  }
}
