/**
 * Measures the round-trip time from this client to each node in a cluster with several regions. The samples come from
 * reads and from occasional probes. A probe is a copy of a read, sent to another node, whose response no caller waits
 * for.
 */
import { lowest } from '../../base/index.js';
import type { NodeLink } from './node-link.js';

const probeIntervalMs = 2000;
/**
 * A node counts as nearest if its round trip is at most this factor times the shortest, plus the margin. Reads are
 * spread over these nodes.
 */
const nearFactor = 1.5;
const nearMarginMs = 2;
/**
 * The weight of a slower sample. A faster one replaces the estimate at once, because delays are transient and distance
 * is not.
 */
const slowSampleWeight = 0.125;

type NodeRoundTripStats = {
  /** Infinity until the node has responded. */
  roundTripMs: number;
  /** When the node last responded or was probed. */
  lastTriedMs: number;
  /** The request id of the node's unanswered probe. */
  probeRequestId: number | undefined;
};

export class NodeLatency {
  private readonly statsByLink = new Map<NodeLink, NodeRoundTripStats>();
  /** Unanswered probes by request id, at most one per node. */
  private readonly probes = new Map<number, { readonly link: NodeLink; readonly sentMs: number }>();

  private statsOf(link: NodeLink): NodeRoundTripStats {
    let distance = this.statsByLink.get(link);
    if (distance === undefined) {
      distance = {
        roundTripMs: Number.POSITIVE_INFINITY,
        lastTriedMs: Number.NEGATIVE_INFINITY,
        probeRequestId: undefined,
      };
      this.statsByLink.set(link, distance);
    }
    return distance;
  }

  /** The nearest of the links, or all of them while none has responded. */
  nearest(links: readonly NodeLink[]): readonly NodeLink[] {
    const maxMs = nearFactor * lowest(links.map((link) => this.statsOf(link).roundTripMs)) + nearMarginMs;
    return links.filter((link) => this.statsOf(link).roundTripMs <= maxMs);
  }

  record(link: NodeLink, tookMs: number, nowMs: number): void {
    const distance = this.statsOf(link);
    const { roundTripMs } = distance;
    distance.roundTripMs = tookMs < roundTripMs ? tookMs : roundTripMs + slowSampleWeight * (tookMs - roundTripMs);
    distance.lastTriedMs = nowMs;
  }

  /** Another node responded first, so `waitedMs` is a lower bound of this node's round trip. */
  recordUnanswered(link: NodeLink, waitedMs: number, nowMs: number): void {
    if (waitedMs > this.statsOf(link).roundTripMs) this.record(link, waitedMs, nowMs);
  }

  isProbeDue(link: NodeLink, nowMs: number): boolean {
    return nowMs - this.statsOf(link).lastTriedMs >= probeIntervalMs;
  }

  recordProbe(link: NodeLink, requestId: number, nowMs: number): void {
    const distance = this.statsOf(link);
    if (distance.probeRequestId !== undefined) this.probes.delete(distance.probeRequestId);
    distance.probeRequestId = requestId;
    distance.lastTriedMs = nowMs;
    this.probes.set(requestId, { link, sentMs: nowMs });
  }

  /** Handles a response that no read waits for. It may be the response to a probe. */
  onResponse(requestId: number, nowMs: number): void {
    const probe = this.probes.get(requestId);
    if (probe === undefined) return;
    this.probes.delete(requestId);
    this.statsOf(probe.link).probeRequestId = undefined;
    this.record(probe.link, nowMs - probe.sentMs, nowMs);
  }
}
