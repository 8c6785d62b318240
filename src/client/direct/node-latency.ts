/**
 * How far the nodes are from this client, where a cluster has several regions. It is measured, not configured: by the answers to reads,
 * and now and then by a probe, a read that a node is asked as well and whose answer nobody waits for.
 */
import { lowest } from '../../base/index.js';
import type { NodeLink } from './node-link.js';

const probeEveryMs = 2000;
/** A node is as near as the nearest while it takes at most so many times as long, and the margin. Reads are spread over those. */
const nearFactor = 1.5;
const marginMs = 2;
/** A quicker answer counts at once, a slower one by this part: delays come and go, distance stays. */
const risingPart = 0.125;

type Distance = {
  /** Infinity: it has not answered yet. */
  roundTripMs: number;
  /** When it last answered, or was probed. */
  triedMs: number;
  /** Request id of the probe that it has not answered. */
  probe: number | undefined;
};

export class NodeLatency {
  private readonly distances = new Map<NodeLink, Distance>();
  /** By request id; one a node at most. */
  private readonly probes = new Map<number, { readonly link: NodeLink; readonly sentMs: number }>();

  private distanceOf(link: NodeLink): Distance {
    let distance = this.distances.get(link);
    if (distance === undefined) {
      distance = { roundTripMs: Number.POSITIVE_INFINITY, triedMs: Number.NEGATIVE_INFINITY, probe: undefined };
      this.distances.set(link, distance);
    }
    return distance;
  }

  /** All of them, while none has answered. */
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

  /** Another one answered first: this one takes so long at least. */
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

  /** An answer that no read waits for: perhaps that to a probe. */
  onAnswer(requestId: number, nowMs: number): void {
    const probe = this.probes.get(requestId);
    if (probe === undefined) return;
    this.probes.delete(requestId);
    this.distanceOf(probe.link).probe = undefined;
    this.note(probe.link, nowMs - probe.sentMs, nowMs);
  }
}
