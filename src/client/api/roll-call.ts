/**
 * Decides whether the NATS API client can leave the choice of a node to NATS. A nats-server keeps sending requests to
 * the nodes behind a silent route until it drops that route, which can take minutes. A roll call pings all nodes. While
 * some do not respond, requests carry the pass of the first node that did, which addresses them to that node
 * (src/node/api/named-requests.ts).
 *
 * A roll call follows a request that timed out. With clustered NATS servers, one also precedes the first write after a
 * pause, because a lost write cannot be repeated. A client that gets responses steadily makes no roll calls.
 */
import { type Clock, isRingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { type PassOffer, passRequest } from '../../protocol/wire/index.js';
import { provenMs } from '../direct/index.js';
import type { PendingRequest } from './pending-request.js';

const subject = '$SRV.PING.ringraft';
/** How long repeatable requests wait for the first response, and the minimum time between two roll calls. */
const patienceMs = 250;
const minCopyIntervalMs = 30;

export type RollCallParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly prefix: string;
  /** Responses go to `<replyRoot><number of the roll call>`. */
  readonly replyRoot: string;
  /** Called when the requests that waited for the roll call can be sent. */
  readonly onResult: () => void;
};

type Response = { readonly id?: unknown; readonly offer?: PassOffer };

export class RollCall {
  /** The pass to send with requests. undefined: all nodes responded, or none offered a pass. */
  pass: string | undefined;
  /** Nodes respond but offer no pass, so a silence is more likely a lost request than a slow node. */
  isWithoutPass = false;
  /** The time between the copies of a request: longer than a round trip to the named node. */
  copyIntervalMs = minCopyIntervalMs;
  private readonly responders = new Set<unknown>();
  private number = 0;
  private calledMs = Number.NEGATIVE_INFINITY;
  private heardMs = Number.NEGATIVE_INFINITY;
  /** When the wait for a response to the roll call began; undefined once there is one. */
  private awaitedSinceMs: number | undefined;
  private hasPaused = true;
  private isDenied = false;

  constructor(private readonly parts: RollCallParts) {}

  /** Whether a request has to wait for the first response. Starts a roll call if one is due. */
  delays({ question, deadlineMs, timeoutMs }: PendingRequest, nowMs: number): boolean {
    const needsPath = !question.isRepeatable && this.parts.bus.hasSingleServer === false;
    const isAfterPause = this.hasPaused || nowMs - this.heardMs >= provenMs;
    const isPassOld = this.pass !== undefined && nowMs - this.calledMs >= provenMs;
    if (isPassOld || (needsPath && (isAfterPause || this.awaitedSinceMs !== undefined))) this.call(nowMs);
    if (this.awaitedSinceMs === undefined || deadlineMs - nowMs <= timeoutMs / 2) return false;
    return needsPath || nowMs - this.awaitedSinceMs < patienceMs;
  }

  /** One response after a pause proves nothing: NATS may have chosen a reachable node by chance. */
  noteResponse(nowMs: number): void {
    if (nowMs - this.heardMs >= provenMs) this.hasPaused = true;
    this.heardMs = nowMs;
    // Requests get responses and roll calls do not, as between accounts that do not share service discovery.
    if (nowMs - (this.awaitedSinceMs ?? nowMs) >= provenMs) this.release();
  }

  /** Starts a roll call, unless one has just been made. */
  call(nowMs: number): void {
    const { bus, replyRoot } = this.parts;
    if (this.isDenied || nowMs - this.calledMs < patienceMs || !bus.isConnected('client')) return;
    // A repeated roll call keeps its number, so that late responses count.
    if (this.awaitedSinceMs === undefined) this.number++;
    this.awaitedSinceMs ??= nowMs;
    this.calledMs = nowMs;
    this.heardMs = nowMs;
    this.hasPaused = false;
    this.pass = undefined;
    this.responders.clear();
    try {
      bus.publish('client', subject, Buffer.from(passRequest), { replyTo: `${replyRoot}${this.number}` });
    } catch (error) {
      // A closed bus is the same as a roll call without responses.
      if (!isRingraftError(error)) throw error;
    }
  }

  /** Handles a response to a roll call. An empty payload means "no responders". */
  receive(number: number, payload: Buffer): void {
    if (number !== this.number) return;
    if (payload.length === 0) this.release();
    const { id, offer } = parsed(payload);
    if (id === undefined || (offer !== undefined && offer.prefix !== this.parts.prefix)) return;
    if (offer === undefined) {
      // An older node, perhaps of another cluster: a node of this one may still offer a pass.
      this.isWithoutPass = this.pass === undefined;
      if (this.isWithoutPass) this.release();
      return;
    }
    if (this.responders.size === 0) {
      this.pass = offer.pass;
      this.copyIntervalMs = Math.max(minCopyIntervalMs, 2 * (this.parts.clock.nowMs() - this.calledMs));
    }
    const isComplete = this.responders.add(id).size >= offer.nodes;
    if (isComplete) this.pass = undefined;
    this.isWithoutPass = !isComplete && this.pass === undefined;
    this.release();
  }

  /** Replaces the pass with the newer one that the named node sent with a receipt. */
  renew(used: string, pass: string): void {
    if (this.pass === used) this.pass = pass;
  }

  /** Called when NATS denied a message to the subject `denied`. */
  onDenied(denied: unknown): void {
    if (denied !== subject) return;
    this.isDenied = true;
    this.release();
  }

  /** Resets all state after a reconnect, which may be to another server and with other permissions. */
  forget(): void {
    this.number++;
    this.pass = undefined;
    this.calledMs = Number.NEGATIVE_INFINITY;
    this.hasPaused = true;
    this.awaitedSinceMs = undefined;
    this.isDenied = false;
    this.isWithoutPass = false;
  }

  private release(): void {
    if (this.awaitedSinceMs === undefined) return;
    this.awaitedSinceMs = undefined;
    this.parts.onResult();
  }
}

function parsed(payload: Buffer): Response {
  try {
    const { id, offer } = JSON.parse(payload.toString()) as Response;
    return { id, ...(typeof offer?.prefix === 'string' && { offer }) };
  } catch {
    return {};
  }
}
