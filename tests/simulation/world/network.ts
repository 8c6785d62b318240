/**
 * The simulated network. Every process has its own NATS server, and the servers are joined by links that drop, delay,
 * duplicate and reorder messages, in each direction separately. `servers/shared-network.ts` has shared servers instead.
 *
 * The servers notice a cut link only after a while. Until then messages vanish. Afterwards the sender gets "no
 * responders", although the subscriber may be alive on the other side (docs/internals/consistency.md).
 *
 * Queue groups work as in nats-server (tests/conformance/queue-groups.test.ts). Other servers learn of a subscription
 * and of its end late, but before any later message from its server. A server passes on a message whose member has left.
 * A paused process stays a member.
 */
import { crc32 } from 'node:zlib';
import { emptyBytes, RingraftError } from '../../../src/base/index.js';
import type {
  Bus,
  BusMessage,
  BusSubscription,
  Lane,
  PublishOptions,
  SubscribeOptions,
} from '../../../src/protocol/transport/index.js';
import { matches } from '../../support/fakes/local-bus.js';
import type { SimProcess } from './sim-process.js';
import type { SimWorld } from './world.js';

/** Unlike the product's bus, the simulated one shows a message's status, which JetStream clients read. */
export type SimMessage = BusMessage & Pick<PublishOptions, 'status'>;

export type SimListener = {
  readonly owner: SimEndpoint;
  /** The process at whose server it subscribes. Only a standby's can differ from its owner. */
  readonly server: string;
  readonly lane: Lane;
  readonly pattern: readonly string[];
  readonly handler: (message: BusMessage) => void;
  readonly queue: string | undefined;
  readonly weight: number;
  /** It subscribes over a leaf connection. */
  readonly isStandby: boolean;
};

/** The time during which a listener's own server has its subscription. */
type SubscriptionSpan = { fromMs: number; untilMs: number };

/** The current network faults. Rates are probabilities per message. */
export type SimNetworkFaults = {
  loss: number;
  duplication: number;
  reorder: number;
  /** The maximum extra delay of a message. */
  jitterMs: number;
  /** The rate of bit flips in payloads, on the lanes between nodes. */
  damage: number;
};

const lanesWithChecksums: ReadonlySet<Lane> = new Set<Lane>(['raft', 'snapshot']);

/** A message in flight to one listener. */
export type SimDelivery = {
  readonly from: string;
  readonly to: string;
  readonly lane: Lane;
  readonly message: BusMessage;
};

/** Subscriptions to inboxes and internal subjects are known everywhere at once, which keeps the simulation fast. */
const hasDelayedInterest = ({ queue, pattern }: SimListener): boolean =>
  queue !== undefined || !pattern[0]?.startsWith('_');

const minDelayMs = 0.05;
const defaultDelayMs = 0.4;
const replayDelayMs = 400;
/** By this time every server knows that a subscription has ended. */
const forgetAfterMs = 5000;

export class Network {
  readonly faults: SimNetworkFaults = { loss: 0, duplication: 0, reorder: 0, jitterMs: 0, damage: 0 };
  private readonly listeners = new Map<SimListener, SubscriptionSpan>();
  /** The listeners that have unsubscribed, and stay in `listeners` for the other servers. */
  private readonly departedListeners = new Set<SimListener>();
  /** A cache of listeners by subject, valid until a subscription that may match changes. */
  private readonly listenerCache = new Map<string, readonly SimListener[]>();
  /** The cut links, as `from>to`, with the time at which the servers notice. */
  private readonly cutLinks = new Map<string, { readonly atMs: number; readonly noticedAtMs: number }>();
  private readonly lastArrivalMs = new Map<string, number>();
  /** When the delayed subscriptions of each server last changed. */
  private readonly changedAtMs = new Map<string, number>();
  private inboxCount = 0;
  /** Sees every message before random faults apply. Returning false drops it. */
  intercept: (delivery: SimDelivery) => boolean = () => true;
  /** Whether the subscriptions of `to` exist for `from` at all. No fault changes that. */
  hasRoute: (from: string, to: string) => boolean = () => true;
  /** Whether a message with this subject may be duplicated. */
  mayDuplicate: (subject: string) => boolean = () => true;
  /** The processes whose messages get no jitter and keep their order, as the order of JetStream writes requires. */
  readonly orderedSenders = new Set<string>();
  /** Whether duplication also repeats whole snapshot transfers, so late that the receiver has newer entries. */
  replaysSnapshots = false;
  /** What clients learn about the number of servers. Undefined means unknown. */
  hasSingleServer: boolean | undefined;
  /** The extra one-way latency between two processes. */
  distanceMs: (from: string, to: string) => number = () => 0;
  /** How long a change of a subscription takes to reach another server. By default it differs by link and seed. */
  interestDelayMs = (from: string, to: string): number =>
    minDelayMs + (crc32(`${from}>${to}`, this.world.seed >>> 0) / 2 ** 32) * defaultDelayMs;
  /** Whether a server can tell that a member at another server is a standby, as from nats-server 2.10.23 on. */
  knowsRemoteStandbys = true;
  readonly counts = { messages: 0, lost: 0, doubled: 0, reordered: 0, refused: 0, damaged: 0 };

  maxPayloadBytes = 64 * 1024;

  constructor(readonly world: SimWorld) {}

  connect(name: string, process: SimProcess): SimEndpoint {
    return new SimEndpoint(this, name, process);
  }

  newInbox(): string {
    return `_INBOX.${this.inboxCount++}`;
  }

  /** Drops all messages in this direction until `healLink`. */
  cutLink(from: string, to: string, noticedAfterMs: number): void {
    const key = `${from}>${to}`;
    if (!this.cutLinks.has(key))
      this.cutLinks.set(key, { atMs: this.world.nowMs, noticedAtMs: this.world.nowMs + noticedAfterMs });
  }

  healLink(from: string, to: string): void {
    this.cutLinks.delete(`${from}>${to}`);
  }

  healAllLinks(): void {
    this.cutLinks.clear();
  }

  isLinkCut(from: string, to: string): boolean {
    return from !== to && this.cutLinks.size > 0 && this.cutLinks.has(`${from}>${to}`);
  }

  /** Whether the server of `from` still believes that `to`'s subscriptions can be reached. */
  isReachable(from: string, to: string): boolean {
    if (!this.hasRoute(from, to)) return false;
    if (this.cutLinks.size === 0) return true;
    const cut = this.cutLinks.get(`${from}>${to}`);
    return from === to || cut === undefined || this.world.nowMs < cut.noticedAtMs;
  }

  subscribe(listener: SimListener): BusSubscription {
    const { owner } = listener;
    if (hasDelayedInterest(listener)) this.changedAtMs.set(listener.server, this.world.nowMs);
    this.invalidate(listener);
    this.listeners.set(listener, { fromMs: this.world.nowMs, untilMs: owner.connected ? Infinity : -Infinity });
    return {
      unsubscribe: () => this.remove(listener),
      drain: async () => {
        // Messages keep arriving during the round trip to the server.
        if (hasDelayedInterest(listener) && !owner.process.isDead) {
          await new Promise<void>((resolve) => owner.process.schedule(2 * minDelayMs, resolve));
        }
        this.remove(listener);
      },
    };
  }

  private remove(listener: SimListener): void {
    const span = this.listeners.get(listener);
    if (!hasDelayedInterest(listener) || span === undefined) {
      this.forget(listener);
      return;
    }
    const { nowMs } = this.world;
    span.untilMs = Math.min(span.untilMs, nowMs);
    this.changedAtMs.set(listener.server, nowMs);
    this.departedListeners.add(listener);
    for (const departedListener of this.departedListeners) {
      if ((this.listeners.get(departedListener) as SubscriptionSpan).untilMs + forgetAfterMs < nowMs)
        this.forget(departedListener);
    }
  }

  private forget(listener: SimListener): void {
    this.invalidate(listener);
    this.departedListeners.delete(listener);
    this.listeners.delete(listener);
  }

  private invalidate({ pattern }: SimListener): void {
    if (pattern.includes('*') || pattern.includes('>')) this.listenerCache.clear();
    else this.listenerCache.delete(pattern.join('.'));
  }

  private listenersTo(subject: string): readonly SimListener[] {
    const cached = this.listenerCache.get(subject);
    if (cached !== undefined) return cached;
    const tokens = subject.split('.');
    const listeners = [...this.listeners.keys()].filter(({ pattern }) => matches(pattern, tokens));
    this.listenerCache.set(subject, listeners);
    return listeners;
  }

  /** The subscriptions to a subject that their own servers have now. */
  subscribersOf(subject: string): readonly SimListener[] {
    return this.listenersTo(subject).filter(
      (listener) => listener.owner.connected && !this.departedListeners.has(listener),
    );
  }

  /** Removes a dead process and its subscriptions. */
  disconnect(endpoint: SimEndpoint): void {
    for (const listener of this.listeners.keys()) if (listener.owner === endpoint) this.remove(listener);
  }

  /** A process loses its subscriptions with its connection, and renews them with the next. */
  onConnectionChange(endpoint: SimEndpoint): void {
    const { nowMs } = this.world;
    for (const [listener, span] of this.listeners) {
      if (listener.owner !== endpoint || this.departedListeners.has(listener)) continue;
      Object.assign(span, endpoint.connected ? { fromMs: nowMs, untilMs: Infinity } : { untilMs: nowMs });
    }
  }

  /** Whether the server of `at` believes that the listener subscribes. */
  private knowsSubscription(observer: string, listener: SimListener): boolean {
    const { server, owner } = listener;
    if (!hasDelayedInterest(listener)) return this.isReachable(observer, server);
    const span = this.listeners.get(listener);
    if (span === undefined || !this.isReachable(observer, server)) return false;
    if (server !== owner.name && !this.isReachable(server, owner.name)) return false;
    // No news of subscriptions crosses a cut.
    const cutMs = this.isLinkCut(server, observer) ? this.cutLinks.get(`${server}>${observer}`)?.atMs : undefined;
    const knownMs = (cutMs ?? this.world.nowMs) - (observer === server ? 0 : this.interestDelayMs(server, observer));
    return span.fromMs <= knownMs && knownMs < span.untilMs;
  }

  /** A time by which the server of `to` knows the current subscriptions at that of `from`. */
  private interestKnownAtMs(from: string, to: string): number {
    const changedAtMs = this.changedAtMs.get(from) ?? -Infinity;
    if (from === to || changedAtMs + forgetAfterMs < this.world.nowMs) return 0;
    return changedAtMs + this.interestDelayMs(from, to) + minDelayMs;
  }

  /** The member that the server of `at` chooses: by weight, and a standby only if it knows of no other. */
  chooseMember(observer: string, members: readonly SimListener[]): SimListener {
    const preferred = members.filter(
      ({ isStandby, server }) => !isStandby || (server !== observer && !this.knowsRemoteStandbys),
    );
    const candidates = preferred.length > 0 ? preferred : members;
    let ticket = this.world.between(0, candidates.reduce((sum, { weight }) => sum + weight, 0) - 1);
    return candidates.find(({ weight }) => {
      ticket -= weight;
      return ticket < 0;
    }) as SimListener;
  }

  /** Whether the server of `from` knows a subscription to exactly this subject or pattern, outside a queue group. */
  hasSubscriber(from: string, subject: string): boolean {
    return this.listenersTo(subject).some(
      (listener) =>
        listener.queue === undefined &&
        listener.owner.connected &&
        this.knowsSubscription(from, listener) &&
        listener.pattern.join('.') === subject,
    );
  }

  publish(
    from: SimEndpoint,
    lane: Lane,
    subject: string,
    payload: Buffer,
    options: PublishOptions,
    deliveredSubject = subject,
  ): void {
    this.counts.messages++;
    const recipients: SimListener[] = [];
    let queues: Map<string, SimListener[]> | undefined;
    for (const listener of this.listenersTo(subject)) {
      if (!this.knowsSubscription(from.name, listener)) continue;
      if (listener.queue === undefined) {
        recipients.push(listener);
        continue;
      }
      queues ??= new Map();
      const queue = queues.get(listener.queue);
      if (queue === undefined) queues.set(listener.queue, [listener]);
      else queue.push(listener);
    }
    for (const queue of queues?.values() ?? []) recipients.push(this.chooseMember(from.name, queue));
    const { replyTo, headers, status } = options;
    if (recipients.length === 0) {
      if (replyTo !== undefined) this.sendNoResponders(from, replyTo);
      return;
    }
    const message: SimMessage = {
      subject: deliveredSubject,
      payload,
      replyTo,
      headers,
      noResponders: false,
      ...(status && { status }),
    };
    for (const listener of recipients) this.send(from, lane, listener, message);
  }

  private sendNoResponders(from: SimEndpoint, replyTo: string): void {
    this.counts.refused++;
    const message = { subject: replyTo, payload: emptyBytes, replyTo: undefined, headers: undefined };
    for (const listener of this.listenersTo(replyTo)) {
      if (listener.owner !== from) continue;
      from.process.schedule(2 * minDelayMs, () => this.deliver(listener, { ...message, noResponders: true }));
    }
  }

  private send(sender: SimEndpoint, lane: Lane, listener: SimListener, message: BusMessage): void {
    const { world, faults, counts } = this;
    const from = sender.name;
    const to = listener.server;
    if (
      !this.intercept({ from, to, lane, message }) ||
      this.isLinkCut(from, to) ||
      (from !== to && world.chance(faults.loss))
    ) {
      counts.lost++;
      return;
    }
    if (this.replaysSnapshots && lane === 'snapshot' && faults.duplication > 0)
      world.schedule(replayDelayMs, () => listener.owner.process.run(() => this.deliver(listener, message)));
    let deliveryCount = 1;
    if (from !== to && world.chance(faults.duplication) && this.mayDuplicate(message.subject)) {
      counts.doubled++;
      deliveryCount = 2;
    }
    const isOrdered = this.orderedSenders.has(from);
    for (; deliveryCount > 0; deliveryCount--) {
      let delayMs = minDelayMs + world.fraction() * defaultDelayMs + this.distanceMs(from, to);
      if (from !== to && faults.jitterMs > 0 && !isOrdered) delayMs += world.fraction() * faults.jitterMs;
      const key = `${from}>${to}>${lane}`;
      const earliestMs = this.lastArrivalMs.get(key) ?? 0;
      let arrivalMs = Math.max(world.nowMs + delayMs, lane === 'client' ? this.interestKnownAtMs(from, to) : 0);
      if (!isOrdered && world.chance(faults.reorder)) counts.reordered++;
      else {
        // A connection is FIFO.
        arrivalMs = Math.max(arrivalMs, earliestMs);
        this.lastArrivalMs.set(key, arrivalMs);
      }
      const { owner } = listener;
      world.schedule(arrivalMs - world.nowMs, () => {
        if (this.isLinkCut(from, to) || sender.hasLostUnsent) counts.lost++;
        else if (listener.queue !== undefined) this.routeToMember(listener, message);
        else owner.process.run(() => this.deliver(listener, this.maybeCorrupt(lane, message)));
      });
    }
  }

  /**
   * A message for a queue group has reached the server of the chosen member, which chooses again: one of its clients,
   * or else one of its standbys, or else another server. Without any member the message is dropped silently.
   */
  private routeToMember(chosen: SimListener, message: BusMessage): void {
    const { server, queue } = chosen;
    let member = chosen;
    if (chosen.isStandby || !this.knowsSubscription(server, chosen)) {
      const members = this.listenersTo(message.subject).filter(
        (listener) => listener.queue === queue && this.knowsSubscription(server, listener),
      );
      if (members.length === 0) {
        this.counts.lost++;
        return;
      }
      const localMembers = members.filter((listener) => listener.server === server);
      // Among other servers it takes any, even a standby's.
      member = localMembers.length > 0 ? this.chooseMember(server, localMembers) : this.world.pick(members);
    }
    const { owner } = member;
    const deliver = (): void => owner.process.run(() => this.deliver(member, message));
    if (member.server !== server) this.forward(server, member.server, () => this.routeToMember(member, message));
    else if (!this.isLinkCut(server, owner.name)) deliver();
    else this.counts.lost++;
  }

  private forward(from: string, to: string, onArrival: () => void): void {
    this.world.schedule(defaultDelayMs + this.distanceMs(from, to), () => {
      if (this.isLinkCut(from, to)) this.counts.lost++;
      else onArrival();
    });
  }

  private maybeCorrupt(lane: Lane, message: BusMessage): BusMessage {
    const { world, faults, counts } = this;
    const { payload } = message;
    if (faults.damage === 0 || payload.length === 0 || !lanesWithChecksums.has(lane)) return message;
    if (!world.chance(faults.damage)) return message;
    counts.damaged++;
    const bytes = Buffer.from(payload);
    const offset = Math.floor(world.fraction() * bytes.length);
    bytes[offset] = (bytes[offset] as number) ^ (1 << Math.floor(world.fraction() * 8));
    return { ...message, payload: bytes };
  }

  private deliver(listener: SimListener, message: BusMessage): void {
    if (!this.listeners.has(listener) || this.departedListeners.has(listener) || !listener.owner.connected) return;
    this.world.addToDigest(message.payload.length);
    // Each handler gets its own copy, which it may keep or change.
    listener.handler({ ...message, payload: Buffer.from(message.payload) });
  }
}

/** The bus of one process. */
export class SimEndpoint implements Bus {
  readonly hasSingleServer?: boolean;
  connected = true;
  /** Whether the process died with sent messages still in its buffers. */
  hasLostUnsent = false;
  protected readonly connectionListeners: ((lane: Lane, connected: boolean) => void)[] = [];

  constructor(
    private readonly network: Network,
    readonly name: string,
    readonly process: SimProcess,
  ) {
    if (network.hasSingleServer !== undefined) this.hasSingleServer = network.hasSingleServer;
  }

  subscribe(
    lane: Lane,
    subject: string,
    handler: (message: BusMessage) => void,
    { queue, weight = 1 }: SubscribeOptions = {},
  ): BusSubscription {
    const location = { owner: this, server: this.name, lane, isStandby: false };
    return this.network.subscribe({ ...location, pattern: subject.split('.'), handler, queue, weight });
  }

  serverOf(): string | undefined {
    return this.connected ? this.name : undefined;
  }

  get maxPayloadBytes(): number {
    return this.network.maxPayloadBytes;
  }

  publish(lane: Lane, subject: string, payload: Buffer, options: PublishOptions = {}): void {
    if (payload.length > this.maxPayloadBytes) throw new RingraftError('TOO_LARGE', 'too large for the bus');
    if (this.connected && !this.process.isDead) this.network.publish(this, lane, subject, payload, options);
  }

  isConnected(): boolean {
    return this.connected;
  }

  onConnectionChange(listener: (lane: Lane, connected: boolean) => void): void {
    this.connectionListeners.push(listener);
  }

  /** Drops or restores the connections to the process's own server. */
  setConnected(connected: boolean): void {
    if (this.connected === connected) return;
    this.connected = connected;
    this.network.onConnectionChange(this);
    this.process.run(() => {
      for (const lane of ['raft', 'snapshot', 'client'] as const) {
        for (const listener of this.connectionListeners) listener(lane, connected);
      }
    });
  }

  onError(): void {}

  newInbox(): string {
    return this.network.newInbox();
  }

  flush(): Promise<void> {
    return Promise.resolve();
  }

  close(): Promise<void> {
    this.network.disconnect(this);
    return Promise.resolve();
  }
}
