/**
 * Decides whether the NATS API client can leave the choice of a node to NATS. A nats-server keeps sending requests to
 * the nodes behind a silent route until it drops that route, which can take minutes. So the client pings all nodes (a
 * roll call), and each responds with a pass: a token that addresses a request to that node
 * (src/gateway/api/at-most-once-requests.ts). While some nodes do not respond, requests carry the pass of the first node that
 * did.
 *
 * A roll call follows a request that timed out. With clustered NATS servers, one also precedes the first write after a
 * pause, unless it has a session: a lost write could not be repeated. A client that gets responses steadily makes no roll calls.
 */
import { isRingraftError } from '../../../base/index.js';
import { reachableForMs } from '../../../protocol/calls/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import { parseRollCallResponse, passRequestPayload, rollCallSubject } from '../../../protocol/wire/index.js';
import type { ClusterBinding } from '../cluster-binding.js';
import type { PendingRequest } from './pending-request.js';

/**
 * How long repeatable requests wait for the first response to a roll call, and the minimum time between two roll calls.
 */
const rollCallTimeoutMs = 250;
const minResendIntervalMs = 30;

export type ReachabilityProbeDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly prefix: string;
  readonly binding: ClusterBinding | undefined;
  /** Responses go to `<replyRoot><number of the roll call>`. */
  readonly replyRoot: string;
  /** Called when the requests that waited for the roll call can be sent. */
  readonly onResult: () => void;
};

export class ReachabilityProbe {
  /** The token that addresses requests to the first node that responded. undefined: all nodes responded, or none. */
  pass: string | undefined;
  /**
   * The interval at which a request that is addressed to one node is resent. It is longer than a round trip to that
   * node.
   */
  resendIntervalMs = minResendIntervalMs;
  /** The pass of each node that has responded to the last roll call, by the node's id. */
  private readonly passByRespondingNode = new Map<unknown, string | undefined>();
  private nodeCount = 0;
  /** The last roll call to which only some nodes responded in time. */
  private incompleteRollCall:
    | { readonly rollCallStartedMs: number; readonly processes: readonly unknown[] }
    | undefined;
  private rollCallId = 0;
  private rollCallStartedMs = Number.NEGATIVE_INFINITY;
  private lastResponseMs = Number.NEGATIVE_INFINITY;
  /** When the wait for a response to the roll call began; undefined once there is one. */
  private rollCallAwaitedSinceMs: number | undefined;
  private isAfterIdlePeriod = true;
  private isRollCallDenied = false;

  constructor(private readonly deps: ReachabilityProbeDeps) {}

  /** Whether a request has to wait for the first response to a roll call. Starts a roll call if one is due. */
  mustWait({ apiCall, session, deadlineMs, timeoutMs }: PendingRequest, nowMs: number): boolean {
    const isRepeatable = apiCall.isRepeatable || (session !== undefined && !apiCall.mayBeLeaderless);
    const needsVerifiedRoute = !isRepeatable && this.deps.bus.hasSingleServer === false;
    const isAfterPause = this.isAfterIdlePeriod || nowMs - this.lastResponseMs >= reachableForMs;
    const isPassOld = this.pass !== undefined && nowMs - this.rollCallStartedMs >= reachableForMs;
    if (isPassOld || (needsVerifiedRoute && (isAfterPause || this.rollCallAwaitedSinceMs !== undefined)))
      this.startRollCall(nowMs);
    if (this.rollCallAwaitedSinceMs === undefined || deadlineMs - nowMs <= timeoutMs / 2) return false;
    return needsVerifiedRoute || nowMs - this.rollCallAwaitedSinceMs < rollCallTimeoutMs;
  }

  /**
   * Records a response to a request. One response after a pause does not make the roll call unnecessary: NATS may have
   * chosen a reachable node by chance.
   */
  onResponse(nowMs: number): void {
    if (nowMs - this.lastResponseMs >= reachableForMs) this.isAfterIdlePeriod = true;
    this.lastResponseMs = nowMs;
    // Stop waiting for the roll call if only requests get responses, as between NATS accounts that do not share service
    // discovery.
    if (nowMs - (this.rollCallAwaitedSinceMs ?? nowMs) >= reachableForMs) this.releaseWaiters();
  }

  /** Starts a roll call, unless one has just been made. */
  startRollCall(nowMs: number): void {
    const { bus, replyRoot } = this.deps;
    if (this.isRollCallDenied || nowMs - this.rollCallStartedMs < rollCallTimeoutMs || !bus.isConnected('client'))
      return;
    this.concludeRollCall(nowMs);
    // A repeated roll call keeps its number, so that late responses count.
    if (this.rollCallAwaitedSinceMs === undefined) this.rollCallId++;
    this.rollCallAwaitedSinceMs ??= nowMs;
    this.rollCallStartedMs = nowMs;
    this.lastResponseMs = nowMs;
    this.isAfterIdlePeriod = false;
    this.pass = undefined;
    this.passByRespondingNode.clear();
    try {
      bus.publish('client', rollCallSubject, Buffer.from(passRequestPayload), {
        replyTo: `${replyRoot}${this.rollCallId}`,
      });
    } catch (error) {
      // A closed bus is the same as a roll call without responses.
      if (!isRingraftError(error)) throw error;
    }
  }

  /** Handles a response to a roll call. An empty payload means "no responders". */
  receive(rollCallId: number, payload: Buffer): void {
    if (rollCallId !== this.rollCallId) return;
    if (payload.length === 0) this.releaseWaiters();
    const { id, metadata, offer } = parseRollCallResponse(payload);
    const { binding } = this.deps;
    if (binding !== undefined && metadata?.cluster !== binding.cluster) return;
    if (id === undefined || offer?.prefix !== this.deps.prefix) return;
    if (this.passByRespondingNode.size === 0) {
      this.pass = offer.pass;
      this.resendIntervalMs = Math.max(minResendIntervalMs, 2 * (this.deps.clock.nowMs() - this.rollCallStartedMs));
    }
    this.nodeCount = offer.nodes;
    if (this.passByRespondingNode.set(id, offer.pass).size >= offer.nodes) this.pass = undefined;
    this.releaseWaiters();
  }

  /** Whether the node that issued `pass`, or any node if there is none, has missed a roll call since `sinceMs`. */
  hasMissedRollCall(pass: string | undefined, sinceMs: number, nowMs: number): boolean {
    this.concludeRollCall(nowMs);
    const incompleteRollCall = this.incompleteRollCall;
    if (incompleteRollCall === undefined || incompleteRollCall.rollCallStartedMs < sinceMs) return false;
    return pass === undefined || !incompleteRollCall.processes.includes(processIdOfPass(pass));
  }

  private concludeRollCall(nowMs: number): void {
    const { passByRespondingNode, rollCallStartedMs } = this;
    if (
      nowMs - rollCallStartedMs < rollCallTimeoutMs ||
      passByRespondingNode.size === 0 ||
      passByRespondingNode.size >= this.nodeCount
    )
      return;
    this.incompleteRollCall = { rollCallStartedMs, processes: [...passByRespondingNode.values()].map(processIdOfPass) };
  }

  /** Replaces `usedPass` with the newer pass that its node sent when it confirmed the receipt of a request. */
  renewPass(usedPass: string, pass: string): void {
    if (this.pass === usedPass) this.pass = pass;
  }

  /** Called when NATS denied a message to the subject `deniedSubject`. */
  onDenied(deniedSubject: unknown): void {
    if (deniedSubject !== rollCallSubject) return;
    this.isRollCallDenied = true;
    this.releaseWaiters();
  }

  /** Resets all state after a reconnect, which may be to another server and with other permissions. */
  reset(): void {
    this.rollCallId++;
    this.pass = undefined;
    this.rollCallStartedMs = Number.NEGATIVE_INFINITY;
    this.isAfterIdlePeriod = true;
    this.rollCallAwaitedSinceMs = undefined;
    this.isRollCallDenied = false;
  }

  private releaseWaiters(): void {
    if (this.rollCallAwaitedSinceMs === undefined) return;
    this.rollCallAwaitedSinceMs = undefined;
    this.deps.onResult();
  }
}

/** A pass ends in a generation, which changes while its process runs. */
const processIdOfPass = (pass: unknown): string => String(pass).replace(/\d+$/, '');
