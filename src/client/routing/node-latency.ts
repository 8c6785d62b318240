/**
 * Measures the round-trip time from this client to each node in a cluster with several regions. The samples come from
 * reads and from occasional probes. A probe is a copy of a read, sent to another node, whose response no caller waits
 * for.
 */
import { lowest } from '../../base/index.js';
import type { NodeLink } from './node-link.js';

const probeEveryMs = 2000;
/**
 * A node counts as nearest if its round trip is at most this factor times the shortest, plus the margin. Reads are
 * spread over these nodes.
 */
const nearFactor = 1.5;
const marginMs = 2;
/**
 * The weight of a slower sample. A faster one replaces the estimate at once, because delays are transient and distance
 * is not.
 */
const risingPart = 0.125;

type Distance = {
  /** Infinity until the node has responded. */
  roundTripMs: number;
  /** When the node last responded or was probed. */
  triedMs: number;
  /** The request id of the node's unanswered probe. */
  probe: number | undefined;
};

export class NodeLatency {
  private readonly distances = new Map<NodeLink, Distance>();
  /** Unanswered probes by request id, at most one per node. */
  private readonly probes = new Map<number, { readonly link: NodeLink; readonly sentMs: number }>();

  private distanceOf(link: NodeLink): Distance {
    let distance = this.distances.get(link);
    if (distance === undefined) {
      distance = { roundTripMs: Number.POSITIVE_INFINITY, triedMs: Number.NEGATIVE_INFINITY, probe: undefined };
      this.distances.set(link, distance);
    }
    return distance;
  }

  /** The nearest of the links, or all of them while none has responded. */
  nearest(links: readonly NodeLink[]): readonly NodeLink[] {
    const maxMs = nearFactor * lowest(links.map((link) => this.distanceOf(link).roundTripMs)) + marginMs;
    return links.filter((link) => this.distanceOf(link).roundTripMs <= maxMs);
  }

  note(link: NodeLink, tookMs: number, nowMs: number): void {
    const distance = this.distanceOf(link);
    const { roundTripMs } = distance;
    distance.roundTripMs = tookMs < roundTripMs ? tookMs : roundTripMs + risingPart * (tookMs - roundTripMs);
    distance.triedMs = nowMs;
  }

  /** Another node responded first, so `forMs` is a lower bound of this node's round trip. */
  noteUnanswered(link: NodeLink, forMs: number, nowMs: number): void {
    if (forMs > this.distanceOf(link).roundTripMs) this.note(link, forMs, nowMs);
  }

  isProbeDue(link: NodeLink, nowMs: number): boolean {
    return nowMs - this.distanceOf(link).triedMs >= probeEveryMs;
  }

  noteProbe(link: NodeLink, requestId: number, nowMs: number): void {
    const distance = this.distanceOf(link);
    if (distance.probe !== undefined) this.probes.delete(distance.probe);
    distance.probe = requestId;
    distance.triedMs = nowMs;
    this.probes.set(requestId, { link, sentMs: nowMs });
  }

  /** Handles a response that no read waits for. It may be the response to a probe. */
  onAnswer(requestId: number, nowMs: number): void {
    const probe = this.probes.get(requestId);
    if (probe === undefined) return;
    this.probes.delete(requestId);
    this.distanceOf(probe.link).probe = undefined;
    this.note(probe.link, nowMs - probe.sentMs, nowMs);
  }
}
