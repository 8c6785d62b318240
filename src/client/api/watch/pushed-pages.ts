/**
 * The client's side of pushed watches (`response-streams.ts`): whether NATS lets a node push, and the pages that have
 * arrived ahead of their readers.
 *
 * Invariant: a page is handed out only shortly after it arrived. A reader that is slower asks a node again, which sends
 * it the newest state instead of every step towards it.
 */
import type { Clock } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { maxStreamCreditBytes, streamProbe } from '../../../protocol/wire/index.js';

/** A reader that takes longer than this to ask for the next page does not keep up. */
export const maxPageAgeMs = 50;
/** A new stream gets its share of this credit, because NATS disconnects a client for which too much is waiting. */
const sharedCreditBytes = 4 * 1024 * 1024;
/** After this many probes without both of their messages, NATS is taken to withhold them. */
const maxFailedProbes = 8;
/** A stream that still pushes this long after its cancellation has not received it, or is behind a slow link. */
const maxCancellationDelayMs = 500;
/** The client then polls for this long, because every stream that a reader abandons would run to its end. */
const pollingFallbackMs = 600_000;

export class PushedPages {
  /** By the sharing key of the request that they answer, oldest first. */
  private readonly pages = new Map<string, { readonly message: BusMessage; readonly arrivedMs: number }>();
  /** A stream needs both: further responses carry its pages, and heartbeats reveal that its latest page was lost. */
  private readonly probeDelivery = { responses: false, heartbeats: false };
  private answeredProbeCount = 0;
  private noStreamingUntilMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Clock) {}

  get isEmpty(): boolean {
    return this.pages.size === 0;
  }

  /** The value of `streamHeader` for a request, if it is to have one. `openRequests` is the number of open ones. */
  streamOffer(mayStream: boolean, openRequests: number): string | undefined {
    if (!this.probeDelivery.responses || !this.probeDelivery.heartbeats)
      return this.answeredProbeCount < maxFailedProbes ? streamProbe : undefined;
    // A request without credit still learns which node leads the shards.
    if (!mayStream || this.clock.nowMs() < this.noStreamingUntilMs) return '0';
    return String(Math.min(maxStreamCreditBytes, Math.floor(sharedCreditBytes / openRequests)));
  }

  onProbeAnswered(): void {
    this.answeredProbeCount++;
  }

  /** Records a page of a stream that was cancelled at this time. */
  onPageAfterCancellation(cancelledMs: number): void {
    const nowMs = this.clock.nowMs();
    if (nowMs - cancelledMs > maxCancellationDelayMs) this.noStreamingUntilMs = nowMs + pollingFallbackMs;
  }

  onProbeDelivered(kind: keyof PushedPages['probeDelivery']): void {
    this.probeDelivery[kind] = true;
  }

  /** Called after a reconnect, which may have brought other permissions. */
  resetProbes(): void {
    this.probeDelivery.responses = false;
    this.probeDelivery.heartbeats = false;
    this.answeredProbeCount = 0;
    this.noStreamingUntilMs = Number.NEGATIVE_INFINITY;
  }

  add(sharingKey: string, message: BusMessage): void {
    this.pages.delete(sharingKey);
    this.pages.set(sharingKey, { message, arrivedMs: this.clock.nowMs() });
  }

  /** The page stays, for other readers of the same keys. */
  find(sharingKey: string): BusMessage | undefined {
    const page = this.pages.get(sharingKey);
    return page !== undefined && this.clock.nowMs() - page.arrivedMs <= maxPageAgeMs ? page.message : undefined;
  }

  dropExpired(): void {
    const cutoffMs = this.clock.nowMs() - maxPageAgeMs;
    for (const [sharingKey, { arrivedMs }] of this.pages) {
      if (arrivedMs >= cutoffMs) return;
      this.pages.delete(sharingKey);
    }
  }
}
