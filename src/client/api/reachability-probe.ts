/**
 * Decides whether the NATS API client can leave the choice of a node to NATS. A nats-server keeps sending requests to
 * the nodes behind a silent route until it drops that route, which can take minutes. So the client pings all nodes (a
 * roll call), and each responds with a pass: a token that addresses a request to that node
 * (src/node/api/named-requests.ts). While some nodes do not respond, requests carry the pass of the first node that
 * did.
 *
 * A roll call follows a request that timed out. With clustered NATS servers, one also precedes the first write after a
 * pause, because a lost write cannot be repeated. A client that gets responses steadily makes no roll calls.
 */
import { type Clock, isRingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { type PassOffer, passRequest } from '../../protocol/wire/index.js';
import { provenMs } from '../core/index.js';
import type { PendingRequest } from './pending-request.js';

const subject = '$SRV.PING.ringraft';
/**
 * How long repeatable requests wait for the first response to a roll call, and the minimum time between two roll calls.
 */
const responseTimeoutMs = 250;
const minCopyIntervalMs = 30;

export type ReachabilityProbeParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly prefix: string;
  /** Responses go to `<replyRoot><number of the roll call>`. */
  readonly replyRoot: string;
  /** Called when the requests that waited for the roll call can be sent. */
  readonly onResult: () => void;
};

type Response = { readonly id?: unknown; readonly offer?: PassOffer };

export class ReachabilityProbe {
  /**
   * The token that addresses requests to the first node that responded. undefined: all nodes responded, or none offered
   * a token.
   */
  pass: string | undefined;
  /**
   * Whether nodes respond but offer no token to address them by. A missing response is then more likely a lost request
   * than a slow node.
   */
  isWithoutPass = false;
  /**
   * The interval at which a request that is addressed to one node is resent. It is longer than a round trip to that
   * node.
   */
  copyIntervalMs = minCopyIntervalMs;
  /** The pass of each node that has responded to the last roll call, by the node's id. */
  private readonly responders = new Map<unknown, string | undefined>();
  private nodes = 0;
  /** The last roll call to which only some nodes responded in time. */
  private incomplete: { readonly calledMs: number; readonly processes: readonly unknown[] } | undefined;
  private number = 0;
  private calledMs = Number.NEGATIVE_INFINITY;
  private heardMs = Number.NEGATIVE_INFINITY;
  /** When the wait for a response to the roll call began; undefined once there is one. */
  private awaitedSinceMs: number | undefined;
  private hasPaused = true;
  private isDenied = false;

  constructor(private readonly parts: ReachabilityProbeParts) {}

  /** Whether a request has to wait for the first response to a roll call. Starts a roll call if one is due. */
  delays({ apiCall, deadlineMs, timeoutMs }: PendingRequest, nowMs: number): boolean {
    const needsPath = !apiCall.isRepeatable && this.parts.bus.hasSingleServer === false;
    const isAfterPause = this.hasPaused || nowMs - this.heardMs >= provenMs;
    const isPassOld = this.pass !== undefined && nowMs - this.calledMs >= provenMs;
    if (isPassOld || (needsPath && (isAfterPause || this.awaitedSinceMs !== undefined))) this.call(nowMs);
    if (this.awaitedSinceMs === undefined || deadlineMs - nowMs <= timeoutMs / 2) return false;
    return needsPath || nowMs - this.awaitedSinceMs < responseTimeoutMs;
  }

  /**
   * Records a response to a request. One response after a pause does not make the roll call unnecessary: NATS may have
   * chosen a reachable node by chance.
   */
  noteResponse(nowMs: number): void {
    if (nowMs - this.heardMs >= provenMs) this.hasPaused = true;
    this.heardMs = nowMs;
    // Stop waiting for the roll call if only requests get responses, as between NATS accounts that do not share service
    // discovery.
    if (nowMs - (this.awaitedSinceMs ?? nowMs) >= provenMs) this.release();
  }

  /** Starts a roll call, unless one has just been made. */
  call(nowMs: number): void {
    const { bus, replyRoot } = this.parts;
    if (this.isDenied || nowMs - this.calledMs < responseTimeoutMs || !bus.isConnected('client')) return;
    this.conclude(nowMs);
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
      // A node of an older release offers no pass. It may belong to another cluster, so a node of this cluster may
      // still offer one.
      this.isWithoutPass = this.pass === undefined;
      if (this.isWithoutPass) this.release();
      return;
    }
    if (this.responders.size === 0) {
      this.pass = offer.pass;
      this.copyIntervalMs = Math.max(minCopyIntervalMs, 2 * (this.parts.clock.nowMs() - this.calledMs));
    }
    this.nodes = offer.nodes;
    const isComplete = this.responders.set(id, offer.pass).size >= offer.nodes;
    if (isComplete) this.pass = undefined;
    this.isWithoutPass = !isComplete && this.pass === undefined;
    this.release();
  }

  /** Whether the node that issued `pass`, or any node if there is none, has missed a roll call since `sinceMs`. */
  hasMissed(pass: string | undefined, sinceMs: number, nowMs: number): boolean {
    this.conclude(nowMs);
    const incomplete = this.incomplete;
    if (incomplete === undefined || incomplete.calledMs < sinceMs) return false;
    return pass === undefined || !incomplete.processes.includes(processOf(pass));
  }

  private conclude(nowMs: number): void {
    const { responders, calledMs } = this;
    if (nowMs - calledMs < responseTimeoutMs || responders.size === 0 || responders.size >= this.nodes) return;
    this.incomplete = { calledMs, processes: [...responders.values()].map(processOf) };
  }

  /** Replaces `used` with the newer pass that its node sent when it confirmed the receipt of a request. */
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

/** A pass ends in a generation, which changes while its process runs. */
const processOf = (pass: unknown): string => String(pass).replace(/\d+$/, '');

function parsed(payload: Buffer): Response {
  try {
    const { id, offer } = JSON.parse(payload.toString()) as Response;
    return { id, ...(typeof offer?.prefix === 'string' && { offer }) };
  } catch {
    return {};
  }
}
