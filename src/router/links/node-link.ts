/**
 * The client's state of its traffic with one node. It is on the hot path, so the fields are plain and mutable.
 *
 * "No responders" (503) identifies a reply subject, not a batch. So batches are counted in epochs, and an epoch ends
 * when nothing is outstanding. If every batch of the epoch got a 503, none was delivered and none of their operations
 * was executed. Otherwise any of them may have been.
 */
import { type NodeId, QueueDelayEstimator } from '../../base/index.js';
import { TimedSemaphore } from '../../protocol/calls/index.js';
import { LatencyEstimate } from './latency-estimate.js';

const probeEpoch = 'probe';
/** How long a node is avoided after it left a request unanswered, if there are other nodes. */
export const avoidSilentNodeMs = 2000;
/** Most responses arrive within this time. */
const typicalResponseMs = 60;
/** No response is delayed this long, so a larger drop in the clock offset means that the node's clock was set back. */
const clockJumpMs = 1000;
/** The weight of a new sample in `answerMs`. */
const responseTimeWeight = 1 / 16;
/** More than a node's own API runs at a time, and far fewer than a node queues. */
const maxPageRequests = 96;

/** `Queued` is the type of the operations in `outgoing`. Code that does not read them can omit it. */
export class NodeLink<Queued = unknown> {
  /** The number of attempts sent and not yet answered, refused or abandoned. */
  outstanding = 0;
  /** Set after "no responders". Until this time the node is used only if there is no other choice. */
  downUntilMs = Number.NEGATIVE_INFINITY;
  /** Set after an unanswered request. Until this time, operations that any replica can serve prefer other nodes. */
  silentUntilMs = Number.NEGATIVE_INFINITY;
  lastHeardMs = Number.NEGATIVE_INFINITY;
  /** When the oldest attempt that may still be unanswered was sent. */
  owesSinceMs = Number.NEGATIVE_INFINITY;
  lastProbedMs = Number.NEGATIVE_INFINITY;
  /** The moving average of the response time of the operations that the node served as a shard's replica. */
  answerMs = 0;
  /** @internal Unlike `answerMs`, it follows a queue that is growing, and forgets one that has drained. */
  readonly queueDelay = new QueueDelayEstimator();
  /** The latency of reads at level `one`, which the node answers on its own. */
  readonly readTime = new LatencyEstimate();
  /** @internal For the page requests of scans, finds and counts. */
  readonly pageSlots = new TimedSemaphore(maxPageRequests);
  /**
   * The offset of the node's wall clock from this client's monotonic clock; undefined until the node reports its time.
   */
  private wallOffsetMs: number | undefined = undefined;
  /** Reply subject of the current epoch. */
  replyTo: string;
  /** Reply subject of probes, separate so that a 503 for a probe is not counted for a batch. */
  readonly probeReplyTo: string;
  /** The operations queued for the next batch. */
  outgoing: Queued[] = [];
  private epoch = 0;
  private batchCount = 0;
  private refusedBatchCount = 0;
  private hasAbandonedAttempts = false;

  constructor(
    readonly id: NodeId,
    public subject: string,
    /** Position in the client's list of links. */
    readonly number: number,
    private readonly replySubject: (token: string) => string,
  ) {
    this.replyTo = replySubject(`${number}-0`);
    this.probeReplyTo = replySubject(`${number}-${probeEpoch}`);
  }

  /** Whether the reply token is that of a probe. */
  isProbe(token: string): boolean {
    return token === `${this.number}-${probeEpoch}`;
  }

  /** Records a message from the node, which proves that it is up. */
  hear(nowMs: number): void {
    this.lastHeardMs = nowMs;
    this.downUntilMs = Number.NEGATIVE_INFINITY;
  }

  /** Takes the attempt and not its duration, which would be boxed for the call. */
  noteAnswer(attempt: { readonly sentMs: number }, nowMs: number): void {
    this.answerMs += (nowMs - attempt.sentMs - this.answerMs) * responseTimeWeight;
  }

  /**
   * Records the node's wall clock from a response that just arrived. The fastest response gives the best estimate of
   * the offset.
   */
  noteWall(wallMs: number, nowMs: number): void {
    const offsetMs = wallMs - nowMs;
    const previousOffsetMs = this.wallOffsetMs ?? offsetMs;
    const wasClockSetBack = previousOffsetMs - offsetMs > clockJumpMs;
    this.wallOffsetMs = wasClockSetBack
      ? offsetMs
      : Math.max(offsetMs, previousOffsetMs - (previousOffsetMs - offsetMs) / 64);
  }

  /**
   * Estimates the node's wall clock at monotonic time `atMs`. Until the node reports its time, it uses the client's own
   * offset, `offsetMs`.
   */
  wallAt(atMs: number, offsetMs: number): number {
    return Math.ceil(atMs + (this.wallOffsetMs ?? offsetMs));
  }

  isSilent(nowMs: number): boolean {
    return nowMs < this.silentUntilMs;
  }

  /** Whether the node left a request unanswered and has sent nothing since. */
  get isMute(): boolean {
    return this.lastHeardMs < this.silentUntilMs - avoidSilentNodeMs;
  }

  /** Lets one operation test whether a silent node is back, while the other operations keep avoiding it. */
  noteTrial(nowMs: number): void {
    if (this.isMute) this.silentUntilMs = nowMs + avoidSilentNodeMs;
  }

  /** Whether the node did not answer its last request, or a response is taking longer than usual. */
  isDoubtful(nowMs: number): boolean {
    if (this.isMute) return true;
    return this.outstanding > 0 && nowMs - Math.max(this.lastHeardMs, this.owesSinceMs) > typicalResponseMs;
  }

  isDown(nowMs: number): boolean {
    return nowMs < this.downUntilMs;
  }

  /** Must be called before the operations of a batch are counted as outstanding. */
  beginBatch(): void {
    if (this.outstanding === 0) {
      // If the last epoch had refused or abandoned attempts, change the reply subject so that its late 503s are not
      // counted for the next.
      if (this.refusedBatchCount > 0 || this.hasAbandonedAttempts) {
        this.epoch++;
        this.replyTo = this.replySubject(`${this.number}-${this.epoch}`);
      }
      this.batchCount = 0;
      this.refusedBatchCount = 0;
      this.hasAbandonedAttempts = false;
    }
    this.batchCount++;
  }

  /** Undoes `beginBatch` for a batch that was not sent, since no 503 can come back for it. */
  cancelBatch(): void {
    this.batchCount--;
  }

  /** Records that attempts were abandoned without a response. */
  abandon(attempts: number): void {
    this.outstanding -= attempts;
    this.hasAbandonedAttempts = true;
  }

  /**
   * Counts a 503. Returns whether every batch of the epoch has now had one, or undefined if it is from an older epoch.
   */
  onNoResponders(token: string): boolean | undefined {
    if (token !== `${this.number}-${this.epoch}`) return undefined;
    this.refusedBatchCount++;
    return this.refusedBatchCount === this.batchCount;
  }
}
