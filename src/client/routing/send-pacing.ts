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
import type { LocalChannel } from '../../protocol/transport/index.js';

const manyInFlight = 8;
/** With spread leaders a local operation is soon followed by a remote one, and the node's turn would be wasted. */
const minLocalRun = 8;
/** Send once this share of the in-flight operations is queued, since there are few left to wait for. */
const enoughPart = 2 / 3;
/** The maximum interval between sends, as a multiple of the response time, clamped to the bounds below. */
const gatherPart = 3 / 2;
const minGatherMs = 1;
const maxGatherMs = 10;
/** The maximum for a node's own client while the node paces its proposals, since a write would otherwise wait twice. */
const maxPacedGatherMs = 3;
/** The weight of a new sample in the moving average of the response time. */
const answerWeight = 1 / 64;

/** `inFlight` includes the `toSend` operations that are queued. */
export type SendLoad = { readonly toSend: number; readonly inFlight: number };

export class SendPacing {
  private lastSentMs = Number.NEGATIVE_INFINITY;
  /** The moving average of the response time. */
  private answerMs = 0;
  private isTurnWaiting = false;
  private isNodeTurnWaiting = false;
  /** Whether the local node leads the shards of all queued operations. */
  private areAllLocal = true;
  /** How many operations in a row have had a local leader. */
  private localRun = minLocalRun;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly load: () => SendLoad,
    private readonly send: () => void,
    private readonly node?: Pick<LocalChannel, 'isOpen' | 'pacesWrites' | 'beforeTurn'>,
  ) {}

  /** Schedules a call of `send`. All requests until then share that call. */
  request(isLeaderLocal = false): void {
    const { node } = this;
    this.localRun = isLeaderLocal ? Math.min(this.localRun + 1, minLocalRun) : 0;
    if (this.localRun === minLocalRun && this.areAllLocal && node?.beforeTurn !== undefined && node.isOpen) {
      if (!this.isNodeTurnWaiting) node.beforeTurn(this.onNodeTurn);
      this.isNodeTurnWaiting = true;
      return;
    }
    this.areAllLocal = false;
    if (this.isTurnWaiting) return;
    this.isTurnWaiting = true;
    this.clock.defer(this.onEndOfTurn);
  }

  /** Records the response time of an operation. */
  noteAnswer(tookMs: number): void {
    this.answerMs += (tookMs - this.answerMs) * answerWeight;
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private readonly onNodeTurn = (): void => {
    this.isNodeTurnWaiting = false;
    if (this.areAllLocal) this.send();
  };

  private readonly onEndOfTurn = (): void => {
    this.isTurnWaiting = false;
    const { toSend, inFlight } = this.load();
    if (toSend === 0) return;
    const agoMs = this.clock.nowMs() - this.lastSentMs;
    const maxMs = this.node?.pacesWrites?.() === true ? maxPacedGatherMs : maxGatherMs;
    const gatherMs = Math.min(Math.max(this.answerMs * gatherPart, minGatherMs), maxMs);
    if (inFlight < manyInFlight || toSend >= inFlight * enoughPart || agoMs >= gatherMs) this.sendNow();
    else this.timer ??= this.clock.after(gatherMs - agoMs, this.sendNow);
  };

  private readonly sendNow = (): void => {
    this.stop();
    this.areAllLocal = true;
    this.lastSentMs = this.clock.nowMs();
    this.send();
  };
}
