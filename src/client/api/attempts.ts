/**
 * The messages that the NATS API client has sent, with one subscription for all responses.
 *
 * Invariants:
 * 1. An attempt that is addressed to one node may be sent several times. That node executes only the first copy.
 * 2. An attempt is kept while a request may use its response, or a denial may be meant for it.
 * 3. An attempt counts as silent only after two round trips to the NATS server: one shows that the message has left, and
 *    a later one that its response is not waiting on a slow link.
 */
import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import {
  type Bus,
  type BusMessage,
  type BusSubscription,
  maxHeaderBytes,
  streamIn,
  type Traffic,
  trafficOf,
} from '../../protocol/transport/index.js';
import { onceHeader } from '../../protocol/wire/index.js';
import { LiveList, NumberedTable } from '../core/index.js';
import type { Outgoing } from './api-call.js';
import type { Attempt } from './attempt.js';
import { Denials } from './denials.js';
import { ReachabilityProbe } from './reachability-probe.js';

/**
 * The last token of a reply subject is the number of an attempt, or begins with one of these letters: for a response to
 * a roll call, or for a node's receipt (see `ReachabilityProbe`).
 */
const rollCallMark = 'c';
const receiptMark = 't';
/** Copies are sent at a growing interval, which gains its initial value over this many copies. */
const copiesPerStep = 16;
/** Round trips are made at this interval while there is an attempt of this age. */
const roundTripIntervalMs = 100;
/** How long the responses to a message without requests are awaited. */
const probeLifetimeMs = 60_000;

export type AttemptsDeps = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly prefix: string;
  readonly onRollCall: () => void;
  /** Called when NATS has denied the reply subscription: requests are delivered, but responses are not. */
  readonly onDeaf: (error: RingraftError) => void;
};

export class Attempts {
  readonly reachability: ReachabilityProbe;
  readonly denials: Denials;
  readonly subscription: BusSubscription;
  private readonly root: string;
  private readonly traffic: Traffic;
  private readonly numbers = new NumberedTable<Attempt>();
  private readonly open = new LiveList<Attempt>();
  /** When the last completed round trip began, and when the next may begin. */
  private roundTripMs = Number.NEGATIVE_INFINITY;
  private roundTripDueMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: AttemptsDeps) {
    const { bus, clock, prefix, onRollCall, onDeaf } = deps;
    this.root = bus.newInbox();
    this.traffic = trafficOf(bus, 'client');
    const replyRoot = `${this.root}.${rollCallMark}`;
    this.reachability = new ReachabilityProbe({ bus, clock, prefix, replyRoot, onResult: onRollCall });
    this.denials = new Denials({
      isShared: bus.isShared === true,
      attempts: () => this.open.all,
      onDenied: (attempt, error) => this.onUndelivered(attempt, error),
    });
    const replies = `${this.root}.*`;
    bus.onError((lane, error) => {
      const { subject } = error.fields;
      if (lane !== 'client' || error.code !== 'DENIED' || typeof subject !== 'string') return;
      if (subject === replies) onDeaf(error);
      else this.denials.add(subject, error);
      this.reachability.onDenied(subject);
    });
    this.subscription = bus.subscribe('client', replies, (message) => this.receive(message));
  }

  get needsSweep(): boolean {
    return this.open.all.some((attempt) => attempt.mayYetBeDenied);
  }

  get(number: number): Attempt | undefined {
    return this.numbers.get(number);
  }

  /** Throws if the bus refuses the message. */
  publish(attempt: Attempt, message: Outgoing): void {
    const { pass, copyIntervalMs } = this.reachability;
    attempt.number = this.numbers.add(attempt);
    this.open.add(attempt);
    if (pass !== undefined && message.payload.length + maxHeaderBytes <= this.deps.bus.maxPayloadBytes) {
      const once = `${pass} ${this.root}.${receiptMark}${attempt.number}`;
      attempt.pass = pass;
      attempt.message = { ...message, headers: { ...message.headers, [onceHeader]: once } };
      attempt.copyDueMs = attempt.sentMs + copyIntervalMs;
    }
    try {
      this.transmit(attempt, attempt.message ?? message);
    } catch (error) {
      this.remove(attempt);
      throw error;
    }
  }

  /** See invariant 3. */
  isSilent({ confirmedMs, isDisconnected, copies, position }: Attempt): boolean {
    if (copies > 1) return this.traffic.hasLeft(position);
    return isDisconnected || this.roundTripMs >= confirmedMs + roundTripIntervalMs;
  }

  onDisconnected(): void {
    for (const attempt of this.open.all) attempt.isDisconnected = true;
    this.roundTripDueMs = Number.NEGATIVE_INFINITY;
  }

  sweep(nowMs: number): void {
    let oldestMs = nowMs;
    this.open.forEach((attempt) => {
      const { requests, sentMs, message } = attempt;
      if (attempt.copiedMs < this.roundTripMs) attempt.confirmedMs = Math.min(attempt.confirmedMs, nowMs);
      if (attempt.mayYetBeDenied || requests.some((pending) => !pending.isSettled)) {
        if (!this.isSilent(attempt) || attempt.mayYetBeDenied) oldestMs = Math.min(oldestMs, sentMs);
        if (message !== undefined && nowMs >= attempt.copyDueMs) this.sendCopy(attempt, message, nowMs);
      } else if (requests.length > 0 || nowMs - sentMs >= probeLifetimeMs) this.remove(attempt);
    });
    this.denials.sweep();
    if (nowMs - oldestMs >= roundTripIntervalMs && nowMs >= this.roundTripDueMs) void this.roundTrip(nowMs);
  }

  private async roundTrip(beganMs: number): Promise<void> {
    this.roundTripDueMs = Number.POSITIVE_INFINITY;
    try {
      await this.deps.bus.flush('client');
      this.roundTripMs = Math.max(this.roundTripMs, beganMs);
    } catch {
      // The connection is lost, which `onDisconnected` handles.
    }
    this.roundTripDueMs = beganMs + roundTripIntervalMs;
  }

  private transmit(attempt: Attempt, { subject, payload, headers }: Outgoing): void {
    this.deps.bus.publish('client', subject, payload, { replyTo: `${this.root}.${attempt.number}`, headers });
    attempt.position = this.traffic.sentBytes;
  }

  private sendCopy(attempt: Attempt, message: Outgoing, nowMs: number): void {
    if (attempt.requests.length === 0 || attempt.awaiting.length < attempt.requests.length) {
      attempt.message = undefined;
      return;
    }
    if (!this.traffic.hasLeft(attempt.position) || this.denials.holds(attempt.subject)) return;
    if (!this.deps.bus.isConnected('client')) return;
    attempt.copyDueMs = nowMs + this.reachability.copyIntervalMs * (1 + attempt.copies++ / copiesPerStep);
    attempt.copiedMs = nowMs;
    attempt.confirmedMs = Number.POSITIVE_INFINITY;
    attempt.isDisconnected = false;
    try {
      this.transmit(attempt, message);
    } catch (error) {
      // A copy that cannot be sent counts as lost.
      if (!isRingraftError(error)) throw error;
    }
  }

  private receive(message: BusMessage): void {
    const token = message.subject.slice(this.root.length + 1);
    const attempt = this.numbers.get(Number(token));
    if (attempt === undefined) {
      this.receiveNotice(token, message.payload);
      return;
    }
    if (message.noResponders) {
      this.onNoResponders(attempt);
      return;
    }
    const stream = message.headers === undefined ? streamIn(message.payload) : undefined;
    if (stream !== undefined) {
      // A JetStream stream captured the request and acknowledged it. Keep waiting for the node's response.
      for (const pending of attempt.requests) pending.stream = stream;
      return;
    }
    this.reachability.noteResponse(this.deps.clock.nowMs());
    this.onReceived(attempt);
    if (!attempt.handler.onResponse(attempt, message)) this.remove(attempt);
  }

  private receiveNotice(token: string, payload: Buffer): void {
    const number = Number(token.slice(1));
    if (token.startsWith(rollCallMark)) this.reachability.receive(number, payload);
    const attempt = token.startsWith(receiptMark) ? this.numbers.get(number) : undefined;
    if (attempt?.pass === undefined) return;
    this.reachability.renew(attempt.pass, payload.toString());
    this.onReceived(attempt);
  }

  private onReceived(attempt: Attempt): void {
    attempt.isReceived = true;
    attempt.message = undefined;
    this.denials.onPermitted(attempt);
  }

  /** Says nothing about the other copies of the attempt. */
  private onNoResponders(attempt: Attempt): void {
    const happened = attempt.copies > 1 ? 'unknown' : 'no';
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

  private onUndelivered(attempt: Attempt, error: RingraftError): void {
    this.remove(attempt);
    attempt.handler.onUndelivered(attempt, error);
  }

  private remove(attempt: Attempt): void {
    if (!this.open.has(attempt)) return;
    this.open.remove(attempt);
    this.numbers.delete(attempt.number);
  }

  close(): void {
    this.subscription.unsubscribe();
    this.open.forEach((attempt) => void this.remove(attempt));
  }
}
