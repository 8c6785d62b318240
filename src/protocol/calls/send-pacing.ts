/**
 * Adaptive batching: decides when queued operations are sent. Operations sent together share one message per node,
 * which costs little more than a single operation. So while many operations are in flight, new ones wait until they
 * make up two thirds of all, or until 1.5 times the response time has passed since the last send. With few in flight,
 * they are sent at the end of the event loop turn.
 *
 * The cost is that latency may rise by half when nodes have spare CPU. The client sends to all nodes at once, so that
 * the resulting messages between nodes are batched too.
 *
 * Operations whose leader is the node in this process need no message, so they do not wait: the node takes them at the
 * start of its next turn. Once an operation for another node is queued, all wait together, so that none overtakes.
 */
import type { Clock, Timer } from '../../base/index.js';
import type { LocalChannel } from '../transport/index.js';

/** With fewer operations in flight, none waits for others. */
export const minInFlightToBatch = 8;
/** With spread leaders a local operation is soon followed by a remote one, and the node's turn would be wasted. */
const minLocalStreak = 8;
/** Send once this share of the in-flight operations is queued, since there are few left to wait for. */
const sendThresholdFraction = 2 / 3;
/** The maximum interval between sends, as a multiple of the response time, clamped to the bounds below. */
const batchDelayFactor = 3 / 2;
const minBatchDelayMs = 1;
const defaultMaxBatchDelayMs = 10;
/** The maximum for a node's router while the node paces its proposals, since a write would otherwise wait twice. */
const maxPacedBatchDelayMs = 3;
/** The weight of a new sample in the moving average of the response time. */
const responseTimeWeight = 1 / 64;

/** `inFlight` includes the `toSend` operations that are queued. */
export type SendLoad = { readonly toSend: number; readonly inFlight: number };

export class SendPacing {
  private lastSentMs = Number.NEGATIVE_INFINITY;
  /** The moving average of the response time. */
  private meanResponseMs = 0;
  private isSendScheduled = false;
  private isNodeTurnScheduled = false;
  /** Whether the local node leads the shards of all queued operations. */
  private areAllLocal = true;
  /** How many operations in a row have had a local leader. */
  private localStreak = minLocalStreak;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly load: () => SendLoad,
    private readonly send: () => void,
    private readonly localChannel?: Pick<LocalChannel, 'isOpen' | 'pacesWrites' | 'beforeTurn'>,
    private readonly maxBatchDelayMs = defaultMaxBatchDelayMs,
  ) {}

  /** Schedules a call of `send`. All requests until then share that call. */
  scheduleSend(isLeaderLocal = false): void {
    const { localChannel } = this;
    this.localStreak = isLeaderLocal ? Math.min(this.localStreak + 1, minLocalStreak) : 0;
    if (
      this.localStreak === minLocalStreak &&
      this.areAllLocal &&
      localChannel?.beforeTurn !== undefined &&
      localChannel.isOpen
    ) {
      if (!this.isNodeTurnScheduled) localChannel.beforeTurn(this.onNodeTurn);
      this.isNodeTurnScheduled = true;
      return;
    }
    this.areAllLocal = false;
    if (this.isSendScheduled) return;
    this.isSendScheduled = true;
    this.clock.defer(this.onEndOfTurn);
  }

  /** Records the response time of an operation. */
  recordResponseTime(tookMs: number): void {
    this.meanResponseMs += (tookMs - this.meanResponseMs) * responseTimeWeight;
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private readonly onNodeTurn = (): void => {
    this.isNodeTurnScheduled = false;
    if (this.areAllLocal) this.send();
  };

  private readonly onEndOfTurn = (): void => {
    this.isSendScheduled = false;
    const { toSend, inFlight } = this.load();
    if (toSend === 0) return;
    const sinceLastSendMs = this.clock.nowMs() - this.lastSentMs;
    const maxMs = this.localChannel?.pacesWrites?.() === true ? maxPacedBatchDelayMs : this.maxBatchDelayMs;
    const batchDelayMs = Math.min(Math.max(this.meanResponseMs * batchDelayFactor, minBatchDelayMs), maxMs);
    if (inFlight < minInFlightToBatch || toSend >= inFlight * sendThresholdFraction || sinceLastSendMs >= batchDelayMs)
      this.sendNow();
    else this.timer ??= this.clock.after(batchDelayMs - sinceLastSendMs, this.sendNow);
  };

  private readonly sendNow = (): void => {
    this.stop();
    this.areAllLocal = true;
    this.lastSentMs = this.clock.nowMs();
    this.send();
  };
}
