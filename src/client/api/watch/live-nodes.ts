/**
 * Finds the live nodes by service discovery, so that a long poll can be addressed to one of them. NATS keeps giving a
 * dead node its share of a queue group's requests while its connection seems open, which lasts minutes after a power
 * loss.
 *
 * Requests are addressed to a node only after a request was lost, and only for `addressingAfterLossMs` after that.
 */
import { randomBetween } from '../../../base/index.js';
import { type BusMessage, type BusRuntime, gather } from '../../../protocol/transport/index.js';
import { clusterQueryOf, discoverySubject } from '../../../protocol/wire/index.js';
import type { ClusterBinding } from '../cluster-binding.js';

/** By default, nats-server drops a dead connection after six minutes. */
export const addressingAfterLossMs = 400_000;
/** The interval at which the list is refreshed, because nodes may come back. */
const refreshIntervalMs = 5000;
/** A list younger than this is reused, so requests that fail together share one discovery. */
const maxNodeListAgeMs = 500;
const discoveryTimeoutMs = 250;
/** How long to wait for the other nodes after the first response. */
const otherNodesWaitMs = 20;

export type LiveNodesDeps = Pick<BusRuntime, 'bus' | 'clock' | 'random'> & {
  /** Resolves with the subject prefix of the NATS API. It filters out the nodes of other clusters. */
  readonly prefix: () => Promise<string>;
  /** Defined once `prefix` has resolved. Without it, any cluster on the prefix may respond. */
  readonly binding?: () => ClusterBinding | undefined;
};

export class LiveNodes {
  private nodes: readonly string[] = [];
  private addressNodesUntilMs = Number.NEGATIVE_INFINITY;
  private lastDiscoveryMs = Number.NEGATIVE_INFINITY;
  private discovery: Promise<void> | undefined;
  private isAddressingDenied = false;

  constructor(private readonly deps: LiveNodesDeps) {}

  /** Whether the last discovery found a node that can be addressed. */
  get hasLiveNode(): boolean {
    return this.nodes.length > 0;
  }

  /** A random node that responded recently. undefined: any node will do, or none can be addressed. */
  pickNode(): string | undefined {
    const { clock, random } = this.deps;
    const nowMs = clock.nowMs();
    if (this.isAddressingDenied || nowMs >= this.addressNodesUntilMs) return undefined;
    if (nowMs - this.lastDiscoveryMs > refreshIntervalMs) void this.refresh();
    return this.nodes.length === 0 ? undefined : this.nodes[randomBetween(random, 0, this.nodes.length - 1)];
  }

  /**
   * Whether a request may be addressed to a node that another node has named. This client may have no route to it, which
   * shows only when a request is lost. From then on, the discovery decides.
   */
  mayFollowReferral(node: string): boolean {
    const isReachable = this.nodes.length === 0 || this.nodes.includes(node);
    return isReachable && !this.isAddressingDenied && this.deps.clock.nowMs() >= this.addressNodesUntilMs;
  }

  /** The nodes that respond now, starting at a random one. Empty if NATS does not let this user address a node. */
  async discoverAll(): Promise<readonly string[]> {
    const { clock, random } = this.deps;
    if (this.isAddressingDenied) return [];
    if (this.discovery !== undefined || clock.nowMs() - this.lastDiscoveryMs > maxNodeListAgeMs)
      await (this.discovery ?? this.refresh());
    const startIndex = randomBetween(random, 0, Math.max(0, this.nodes.length - 1));
    return [...this.nodes.slice(startIndex), ...this.nodes.slice(0, startIndex)];
  }

  /** Records that a request was lost. Resolves when the discovery of live nodes has finished or timed out. */
  onRequestLost(): Promise<void> {
    this.addressNodesUntilMs = this.deps.clock.nowMs() + addressingAfterLossMs;
    return this.refresh();
  }

  /** Records that NATS does not let this user address a node. */
  onAddressingDenied(): void {
    this.isAddressingDenied = true;
  }

  /** Resets all state, for example after a reconnect. */
  reset(): void {
    this.isAddressingDenied = false;
    this.addressNodesUntilMs = Number.NEGATIVE_INFINITY;
    this.nodes = [];
  }

  private refresh(): Promise<void> {
    this.lastDiscoveryMs = this.deps.clock.nowMs();
    this.discovery ??= this.discover().finally(() => {
      this.discovery = undefined;
    });
    return this.discovery;
  }

  private async discover(): Promise<void> {
    const { bus, clock, prefix } = this.deps;
    const watchSubject = `${await prefix()}.watch-at.>`;
    const binding = this.deps.binding?.();
    let ownNodeCount = 0;
    const responses = await gather(bus, clock, {
      subject: discoverySubject,
      payload: Buffer.from(clusterQueryOf(binding?.cluster)),
      timeoutMs: discoveryTimeoutMs,
      ignoresDenial: true,
      parse: (message) => (message.noResponders ? null : message),
      waitMsAfter: (message) => {
        if (message === null) return 0;
        const isOwnNode = parseNodeName(message, watchSubject, binding?.cluster) !== undefined;
        return isOwnNode && ownNodeCount++ === 0 ? otherNodesWaitMs : undefined;
      },
    });
    this.nodes = responses.flatMap(
      (message) => (message && parseNodeName(message, watchSubject, binding?.cluster)) ?? [],
    );
  }
}

type ServiceInfo = {
  readonly metadata?: { readonly cluster?: unknown; readonly node?: unknown };
  readonly endpoints?: readonly { readonly subject?: unknown }[];
};

/** Returns undefined for a node of another cluster or another subject prefix. */
function parseNodeName({ payload }: BusMessage, watchSubject: string, cluster: string | undefined): string | undefined {
  try {
    const { metadata, endpoints = [] } = JSON.parse(payload.toString()) as ServiceInfo;
    if (cluster !== undefined && metadata?.cluster !== cluster) return undefined;
    const node = metadata?.node;
    return typeof node === 'string' && endpoints.some(({ subject }) => subject === watchSubject) ? node : undefined;
  } catch {
    return undefined;
  }
}
