/**
 * The messages that the NATS API client has sent, with one subscription for all responses. It owns the roll call
 * (`ReachabilityProbe`), and the `Kv-Once` header that addresses an attempt to one node.
 *
 * Invariants:
 * 1. An attempt that is addressed to one node may be sent several times. That node executes only the first copy.
 * 2. An attempt is kept while a request may use its response, or a denial may be meant for it.
 * 3. An attempt counts as silent only after two round trips to the NATS server: one shows that the message has left, and
 *    a later one that its response is not waiting on a slow link.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { InFlightList, RequestIdTable } from '../../../protocol/calls/index.js';
import {
  ackedStreamName,
  type BusMessage,
  type BusRuntime,
  type BusSubscription,
  type LaneTraffic,
  maxHeaderBytes,
  trafficOf,
} from '../../../protocol/transport/index.js';
import { atMostOnceHeader } from '../../../protocol/wire/index.js';
import type { ClusterBinding } from '../cluster-binding.js';
import type { OutgoingMessage } from './api-call.js';
import type { RequestAttempt } from './attempt.js';
import { DenialTracker } from './denial-tracker.js';
import type { PendingRequest } from './pending-request.js';
import { ReachabilityProbe } from './reachability-probe.js';

/**
 * The last token of a reply subject is the number of an attempt, or begins with one of these letters: for a response to
 * a roll call, or for a node's receipt (see `ReachabilityProbe`).
 */
const rollCallTokenPrefix = 'c';
const receiptTokenPrefix = 't';
/** Copies are sent at a growing interval, which gains its initial value over this many copies. */
const resendsPerBackoffStep = 16;
/** Round trips are made at this interval while there is an attempt of this age. */
const roundTripIntervalMs = 100;
/** How long the responses to a message without requests are awaited. */
const emptyAttemptLifetimeMs = 60_000;
/** NATS chooses a node at random, so this many refusals in a row suggest that no node of the cluster listens. */
const maxRefusalsByOtherClusters = 32;
/** When a node is gone, a write on another node may be waiting for an election. It gets this long before it is given up. */
const maxFailoverWaitMs = 2000;

export type AttemptTrackerDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly prefix: string;
  readonly binding: ClusterBinding | undefined;
  readonly onRollCall: () => void;
  /** Called when NATS has denied the reply subscription: requests are delivered, but responses are not. */
  readonly onInboxDenied: (error: RingraftError) => void;
};

export class AttemptTracker {
  readonly subscription: BusSubscription;
  private readonly reachability: ReachabilityProbe;
  private readonly denials: DenialTracker;
  private readonly inbox: string;
  private readonly laneTraffic: LaneTraffic;
  private readonly attemptsById = new RequestIdTable<RequestAttempt>();
  private readonly openAttempts = new InFlightList<RequestAttempt>();
  /** When the last completed round trip began, and when the next may begin. */
  private lastRoundTripMs = Number.NEGATIVE_INFINITY;
  private roundTripDueMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: AttemptTrackerDeps) {
    const { bus, clock, prefix, binding, onRollCall, onInboxDenied } = deps;
    this.inbox = bus.newInbox();
    this.laneTraffic = trafficOf(bus, 'client');
    const replyRoot = `${this.inbox}.${rollCallTokenPrefix}`;
    this.reachability = new ReachabilityProbe({ bus, clock, prefix, binding, replyRoot, onResult: onRollCall });
    this.denials = new DenialTracker({
      isShared: bus.isShared === true,
      attempts: () => this.openAttempts.all,
      onDenied: (attempt, error) => this.onUndelivered(attempt, error),
    });
    const replySubject = `${this.inbox}.*`;
    bus.onError((lane, error) => {
      const { subject } = error.fields;
      if (lane !== 'client' || error.code !== 'DENIED' || typeof subject !== 'string') return;
      if (subject === replySubject) onInboxDenied(error);
      else this.denials.add(subject, error);
      this.reachability.onDenied(subject);
    });
    this.subscription = bus.subscribe('client', replySubject, (message) => this.receive(message));
  }

  get needsSweep(): boolean {
    return this.openAttempts.all.some((attempt) => attempt.mayYetBeDenied);
  }

  get(id: number): RequestAttempt | undefined {
    return this.attemptsById.get(id);
  }

  mustWait(pending: PendingRequest, nowMs: number): boolean {
    return this.reachability.mustWait(pending, nowMs);
  }

  mayPublish(subject: string, requests: readonly PendingRequest[], nowMs: number): boolean {
    // A roll call may have begun while a batcher held the requests.
    const awaitsRollCall = requests.some((pending) => this.mustWait(pending, nowMs));
    return !awaitsRollCall && this.deps.bus.isConnected('client') && !this.denials.isBlocked(subject);
  }

  /** Marks the attempt's requests as sent. Throws if the bus refuses the message. */
  publish(attempt: RequestAttempt, message: OutgoingMessage): void {
    const { pass, resendIntervalMs } = this.reachability;
    attempt.id = this.attemptsById.add(attempt);
    this.openAttempts.add(attempt);
    const { bus, clock, prefix, binding } = this.deps;
    const canBeRelayed = message.payload.length + maxHeaderBytes <= bus.maxPayloadBytes;
    // Only the NATS API knows passes. Any other subject would execute each copy.
    if (pass !== undefined && canBeRelayed && message.subject.startsWith(`${prefix}.`)) {
      const onceValue = `${pass} ${this.inbox}.${receiptTokenPrefix}${attempt.id}`;
      attempt.nodePass = pass;
      attempt.message = { ...message, headers: { ...message.headers, [atMostOnceHeader]: onceValue } };
      attempt.resendDueMs = attempt.sentMs + resendIntervalMs;
    } else if (binding !== undefined) attempt.message = message;
    try {
      this.transmit(attempt, attempt.message ?? message);
    } catch (error) {
      this.remove(attempt);
      throw error;
    }
    const wallMs = attempt.hasSession ? clock.wallMs() : 0;
    for (const pending of attempt.requests) pending.markSent(attempt, wallMs);
  }

  /** See invariant 3. */
  isSilent({ serverConfirmedAtMs, isDisconnected, sendCount, sentBytesOffset }: RequestAttempt): boolean {
    if (sendCount > 1) return this.laneTraffic.hasLeft(sentBytesOffset);
    return isDisconnected || this.lastRoundTripMs >= serverConfirmedAtMs + roundTripIntervalMs;
  }

  /** Whether an attempt without a response has lost its connection or its node. */
  isLost(attempt: RequestAttempt, timeoutMs: number, nowMs: number): boolean {
    const { isDisconnected, isReceivedByNode, nodePass, sentMs } = attempt;
    if (!this.deps.bus.isConnected('client')) return false;
    if (isDisconnected) return true;
    if (nowMs - sentMs < Math.min(maxFailoverWaitMs, timeoutMs / 3)) return false;
    return this.reachability.hasMissedRollCall(isReceivedByNode ? nodePass : undefined, sentMs, nowMs);
  }

  checkReachability(nowMs: number): void {
    this.reachability.startRollCall(nowMs);
  }

  onConnected(): void {
    this.reachability.reset();
  }

  onDisconnected(): void {
    for (const attempt of this.openAttempts.all) attempt.isDisconnected = true;
    this.roundTripDueMs = Number.NEGATIVE_INFINITY;
  }

  sweep(nowMs: number): void {
    let oldestSentMs = nowMs;
    this.openAttempts.forEach((attempt) => {
      const { requests, sentMs, message } = attempt;
      if (attempt.lastSentMs < this.lastRoundTripMs)
        attempt.serverConfirmedAtMs = Math.min(attempt.serverConfirmedAtMs, nowMs);
      if (attempt.mayYetBeDenied || requests.some((pending) => !pending.isSettled)) {
        if (!this.isSilent(attempt) || attempt.mayYetBeDenied) oldestSentMs = Math.min(oldestSentMs, sentMs);
        if (message !== undefined && nowMs >= attempt.resendDueMs) this.resend(attempt, message, nowMs);
      } else if (requests.length > 0 || nowMs - sentMs >= emptyAttemptLifetimeMs) this.remove(attempt);
    });
    this.denials.sweep();
    if (nowMs - oldestSentMs >= roundTripIntervalMs && nowMs >= this.roundTripDueMs)
      void this.confirmByServerRoundTrip(nowMs);
  }

  private async confirmByServerRoundTrip(startedMs: number): Promise<void> {
    this.roundTripDueMs = Number.POSITIVE_INFINITY;
    try {
      await this.deps.bus.flush('client');
      this.lastRoundTripMs = Math.max(this.lastRoundTripMs, startedMs);
    } catch {
      // The connection is lost, which `onDisconnected` handles.
    }
    this.roundTripDueMs = startedMs + roundTripIntervalMs;
  }

  private transmit(attempt: RequestAttempt, { subject, payload, headers }: OutgoingMessage): void {
    const { bus, binding } = this.deps;
    // Only one process accepts a pass, so a request with one needs no name.
    const allHeaders = binding === undefined || attempt.nodePass !== undefined ? headers : binding.withName(headers);
    bus.publish('client', subject, payload, { replyTo: `${this.inbox}.${attempt.id}`, headers: allHeaders });
    attempt.sentBytesOffset = this.laneTraffic.sentBytes;
  }

  private resend(attempt: RequestAttempt, message: OutgoingMessage, nowMs: number): void {
    // The message is kept, because a write whose session is refused goes back to waiting for its earlier attempts.
    if (attempt.awaitingRequests.length === 0 || attempt.requests.some(({ isSettled }) => isSettled)) return;
    if (!this.laneTraffic.hasLeft(attempt.sentBytesOffset) || this.denials.isBlocked(attempt.subject)) return;
    if (!this.deps.bus.isConnected('client')) return;
    attempt.resendDueMs =
      nowMs + this.reachability.resendIntervalMs * (1 + attempt.sendCount++ / resendsPerBackoffStep);
    attempt.lastSentMs = nowMs;
    attempt.serverConfirmedAtMs = Number.POSITIVE_INFINITY;
    attempt.isDisconnected = false;
    try {
      this.transmit(attempt, message);
    } catch (error) {
      // A copy that cannot be sent counts as lost.
      if (!isRingraftError(error)) throw error;
    }
  }

  private receive(message: BusMessage): void {
    const token = message.subject.slice(this.inbox.length + 1);
    const attempt = this.attemptsById.get(Number(token));
    if (attempt === undefined) {
      this.receiveRollCallOrReceipt(token, message.payload);
      return;
    }
    if (message.noResponders) {
      this.onNoResponders(attempt);
      return;
    }
    const stream = message.headers === undefined ? ackedStreamName(message.payload) : undefined;
    if (stream !== undefined) {
      // A JetStream stream captured the request and acknowledged it. Keep waiting for the node's response.
      for (const pending of attempt.requests) pending.markCaptured(stream);
      return;
    }
    const { binding } = this.deps;
    if (attempt.nodePass === undefined && binding?.isRefusal(message)) {
      if (!this.resendAfterRefusal(attempt))
        this.onUndelivered(attempt, binding.refusalError(attempt.subject, message));
      return;
    }
    this.reachability.onResponse(this.deps.clock.nowMs());
    this.markReceivedByNode(attempt);
    if (!attempt.handler.onResponse(attempt, message)) this.remove(attempt);
  }

  /** To its requests, the refusal by another cluster is only a delay. Returns false if the attempt must end instead. */
  private resendAfterRefusal(attempt: RequestAttempt): boolean {
    const { message, requests, awaitingRequests } = attempt;
    this.denials.onPermitted(attempt);
    if (message === undefined || awaitingRequests.length < requests.length) return false;
    if (++attempt.refusalCount > maxRefusalsByOtherClusters || !this.deps.bus.isConnected('client')) return false;
    try {
      this.transmit(attempt, message);
      return true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
  }

  private receiveRollCallOrReceipt(token: string, payload: Buffer): void {
    const id = Number(token.slice(1));
    if (token.startsWith(rollCallTokenPrefix)) this.reachability.receive(id, payload);
    const attempt = token.startsWith(receiptTokenPrefix) ? this.attemptsById.get(id) : undefined;
    if (attempt?.nodePass === undefined) return;
    this.reachability.renewPass(attempt.nodePass, payload.toString());
    this.markReceivedByNode(attempt);
  }

  private markReceivedByNode(attempt: RequestAttempt): void {
    attempt.isReceivedByNode = true;
    attempt.message = undefined;
    this.denials.onPermitted(attempt);
  }

  /** Says nothing about the other copies of the attempt. */
  private onNoResponders(attempt: RequestAttempt): void {
    const happened = attempt.sendCount > 1 ? 'unknown' : 'no';
    this.denials.onPermitted(attempt);
    if (happened === 'unknown' && !attempt.requests.every((pending) => pending.isRepeatable)) return;
    this.onUndelivered(
      attempt,
      new RingraftError(
        'UNREACHABLE',
        `no node is subscribed to ${attempt.subject}; check that the nodes are running`,
        { happened },
      ),
    );
  }

  private onUndelivered(attempt: RequestAttempt, error: RingraftError): void {
    this.remove(attempt);
    attempt.handler.onUndelivered(attempt, error);
  }

  private remove(attempt: RequestAttempt): void {
    if (!this.openAttempts.has(attempt)) return;
    this.openAttempts.remove(attempt);
    this.attemptsById.delete(attempt.id);
  }

  close(): void {
    this.subscription.unsubscribe();
    this.openAttempts.forEach((attempt) => void this.remove(attempt));
  }
}
