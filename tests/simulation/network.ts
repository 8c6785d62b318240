/**
 * The simulated network. Every process has its own NATS server, and the servers are joined by links that drop, delay,
 * duplicate and reorder messages, in each direction separately.
 *
 * The servers notice a cut link only after a while. Until then messages vanish. Afterwards the sender gets "no
 * responders", although the subscriber may be alive on the other side (docs/internals/consistency.md).
 *
 * Queue groups work as in nats-server (tests/conformance/queue-groups.test.ts). Other servers learn of a subscription
 * and of its end late, but before any later message from its server. A server passes on a message whose member has left.
 * A paused process stays a member.
 */
import { crc32 } from 'node:zlib';
import { emptyBytes, RingraftError } from '../../src/base/index.js';
import type {
  Bus,
  BusMessage,
  BusSubscription,
  Lane,
  PublishOptions,
  SubscribeOptions,
} from '../../src/protocol/transport/index.js';
import { matches } from '../support/subjects.js';
import type { Life } from './life.js';
import type { World } from './world.js';

/** Unlike the product's bus, the simulated one shows a message's status, which JetStream clients read. */
export type SimMessage = BusMessage & Pick<PublishOptions, 'status'>;

export type Listener = {
  readonly owner: Endpoint;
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
type Span = { fromMs: number; untilMs: number };

/** The current network faults. Rates are probabilities per message. */
export type NetworkWeather = {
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
export type Passage = {
  readonly from: string;
  readonly to: string;
  readonly lane: Lane;
  readonly message: BusMessage;
};

/** Subscriptions to inboxes and internal subjects are known everywhere at once, which keeps the simulation fast. */
const isDelayed = ({ queue, pattern }: Listener): boolean => queue !== undefined || !pattern[0]?.startsWith('_');

const minDelayMs = 0.05;
const usualDelayMs = 0.4;
const replayDelayMs = 400;
/** By this time every server knows that a subscription has ended. */
const forgetAfterMs = 5000;

export class Network {
  readonly weather: NetworkWeather = { loss: 0, duplication: 0, reorder: 0, jitterMs: 0, damage: 0 };
  private readonly listeners = new Map<Listener, Span>();
  /** The listeners that have unsubscribed, and stay in `listeners` for the other servers. */
  private readonly departed = new Set<Listener>();
  /** A cache of listeners by subject, valid until a subscription that may match changes. */
  private readonly found = new Map<string, readonly Listener[]>();
  /** The cut links, as `from>to`, with the time at which the servers notice. */
  private readonly cuts = new Map<string, { readonly atMs: number; readonly noticedAtMs: number }>();
  private readonly lastArrivalMs = new Map<string, number>();
  /** When the delayed subscriptions of each server last changed. */
  private readonly changedMs = new Map<string, number>();
  private inboxes = 0;
  /** Sees every message before random faults apply. Returning false drops it. */
  watch: (passage: Passage) => boolean = () => true;
  /** Whether the subscriptions of `to` exist for `from` at all. No fault changes that. */
  hasRoute: (from: string, to: string) => boolean = () => true;
  /** Whether a message with this subject may be duplicated. */
  mayDouble: (subject: string) => boolean = () => true;
  /** The processes whose messages get no jitter and keep their order, as the order of JetStream writes requires. */
  readonly steadySenders = new Set<string>();
  /** Whether duplication also repeats whole snapshot transfers, so late that the receiver has newer entries. */
  replaysSnapshots = false;
  /** What clients learn about the number of servers. Undefined means unknown. */
  hasSingleServer: boolean | undefined;
  /** The extra one-way latency between two processes. */
  distanceMs: (from: string, to: string) => number = () => 0;
  /** How long a change of a subscription takes to reach another server. By default it differs by link and seed. */
  interestDelayMs = (from: string, to: string): number =>
    minDelayMs + (crc32(`${from}>${to}`, this.world.seed >>> 0) / 2 ** 32) * usualDelayMs;
  /** Whether a server can tell that a member at another server is a standby, as from nats-server 2.10.23 on. */
  knowsRemoteStandbys = true;
  readonly counts = { messages: 0, lost: 0, doubled: 0, reordered: 0, refused: 0, damaged: 0 };

  maxPayloadBytes = 64 * 1024;

  constructor(readonly world: World) {}

  connect(name: string, life: Life): Endpoint {
    return new Endpoint(this, name, life);
  }

  newInbox(): string {
    return `_INBOX.${this.inboxes++}`;
  }

  /** Drops all messages in this direction until `mend`. */
  cut(from: string, to: string, noticedAfterMs: number): void {
    const key = `${from}>${to}`;
    if (!this.cuts.has(key))
      this.cuts.set(key, { atMs: this.world.nowMs, noticedAtMs: this.world.nowMs + noticedAfterMs });
  }

  mend(from: string, to: string): void {
    this.cuts.delete(`${from}>${to}`);
  }

  mendAll(): void {
    this.cuts.clear();
  }

  isCut(from: string, to: string): boolean {
    return from !== to && this.cuts.size > 0 && this.cuts.has(`${from}>${to}`);
  }

  /** Whether the server of `from` still believes that `to`'s subscriptions can be reached. */
  isReachable(from: string, to: string): boolean {
    if (!this.hasRoute(from, to)) return false;
    if (this.cuts.size === 0) return true;
    const cut = this.cuts.get(`${from}>${to}`);
    return from === to || cut === undefined || this.world.nowMs < cut.noticedAtMs;
  }

  subscribe(listener: Listener): BusSubscription {
    const { owner } = listener;
    if (isDelayed(listener)) this.changedMs.set(listener.server, this.world.nowMs);
    this.invalidate(listener);
    this.listeners.set(listener, { fromMs: this.world.nowMs, untilMs: owner.connected ? Infinity : -Infinity });
    return {
      unsubscribe: () => this.remove(listener),
      drain: async () => {
        // Messages keep arriving during the round trip to the server.
        if (isDelayed(listener) && !owner.life.isDead) {
          await new Promise<void>((resolve) => owner.life.schedule(2 * minDelayMs, resolve));
        }
        this.remove(listener);
      },
    };
  }

  private remove(listener: Listener): void {
    const span = this.listeners.get(listener);
    if (!isDelayed(listener) || span === undefined) {
      this.forget(listener);
      return;
    }
    const { nowMs } = this.world;
    span.untilMs = Math.min(span.untilMs, nowMs);
    this.changedMs.set(listener.server, nowMs);
    this.departed.add(listener);
    for (const other of this.departed) {
      if ((this.listeners.get(other) as Span).untilMs + forgetAfterMs < nowMs) this.forget(other);
    }
  }

  private forget(listener: Listener): void {
    this.invalidate(listener);
    this.departed.delete(listener);
    this.listeners.delete(listener);
  }

  private invalidate({ pattern }: Listener): void {
    if (pattern.includes('*') || pattern.includes('>')) this.found.clear();
    else this.found.delete(pattern.join('.'));
  }

  private listenersTo(subject: string): readonly Listener[] {
    const known = this.found.get(subject);
    if (known !== undefined) return known;
    const tokens = subject.split('.');
    const listeners = [...this.listeners.keys()].filter(({ pattern }) => matches(pattern, tokens));
    this.found.set(subject, listeners);
    return listeners;
  }

  /** The subscriptions to a subject that their own servers have now. */
  subscribersOf(subject: string): readonly Listener[] {
    return this.listenersTo(subject).filter((one) => one.owner.connected && !this.departed.has(one));
  }

  /** Removes a dead process and its subscriptions. */
  disconnect(endpoint: Endpoint): void {
    for (const listener of this.listeners.keys()) if (listener.owner === endpoint) this.remove(listener);
  }

  /** A process loses its subscriptions with its connection, and renews them with the next. */
  onConnectionChange(endpoint: Endpoint): void {
    const { nowMs } = this.world;
    for (const [listener, span] of this.listeners) {
      if (listener.owner !== endpoint || this.departed.has(listener)) continue;
      Object.assign(span, endpoint.connected ? { fromMs: nowMs, untilMs: Infinity } : { untilMs: nowMs });
    }
  }

  /** Whether the server of `at` believes that the listener subscribes. */
  private knows(at: string, listener: Listener): boolean {
    const { server, owner } = listener;
    if (!isDelayed(listener)) return this.isReachable(at, server);
    const span = this.listeners.get(listener);
    if (span === undefined || !this.isReachable(at, server)) return false;
    if (server !== owner.name && !this.isReachable(server, owner.name)) return false;
    // No news of subscriptions crosses a cut.
    const cutMs = this.isCut(server, at) ? this.cuts.get(`${server}>${at}`)?.atMs : undefined;
    const knownMs = (cutMs ?? this.world.nowMs) - (at === server ? 0 : this.interestDelayMs(server, at));
    return span.fromMs <= knownMs && knownMs < span.untilMs;
  }

  /** A time by which the server of `to` knows the current subscriptions at that of `from`. */
  private informedMs(from: string, to: string): number {
    const changedMs = this.changedMs.get(from) ?? -Infinity;
    if (from === to || changedMs + forgetAfterMs < this.world.nowMs) return 0;
    return changedMs + this.interestDelayMs(from, to) + minDelayMs;
  }

  /** The member that the server of `at` chooses: by weight, and a standby only if it knows of no other. */
  private choose(at: string, members: readonly Listener[]): Listener {
    const preferred = members.filter(
      ({ isStandby, server }) => !isStandby || (server !== at && !this.knowsRemoteStandbys),
    );
    const candidates = preferred.length > 0 ? preferred : members;
    let ticket = this.world.between(0, candidates.reduce((sum, { weight }) => sum + weight, 0) - 1);
    return candidates.find(({ weight }) => {
      ticket -= weight;
      return ticket < 0;
    }) as Listener;
  }

  /** Whether the server of `from` knows a subscription to exactly this subject or pattern, outside a queue group. */
  hasSubscriber(from: string, subject: string): boolean {
    return this.listenersTo(subject).some(
      (one) =>
        one.queue === undefined && one.owner.connected && this.knows(from, one) && one.pattern.join('.') === subject,
    );
  }

  publish(
    from: Endpoint,
    lane: Lane,
    subject: string,
    payload: Buffer,
    options: PublishOptions,
    shownSubject = subject,
  ): void {
    this.counts.messages++;
    const found: Listener[] = [];
    let queues: Map<string, Listener[]> | undefined;
    for (const listener of this.listenersTo(subject)) {
      if (!this.knows(from.name, listener)) continue;
      if (listener.queue === undefined) {
        found.push(listener);
        continue;
      }
      queues ??= new Map();
      const queue = queues.get(listener.queue);
      if (queue === undefined) queues.set(listener.queue, [listener]);
      else queue.push(listener);
    }
    for (const queue of queues?.values() ?? []) found.push(this.choose(from.name, queue));
    const { replyTo, headers, status } = options;
    if (found.length === 0) {
      if (replyTo !== undefined) this.refuse(from, replyTo);
      return;
    }
    const message: SimMessage = {
      subject: shownSubject,
      payload,
      replyTo,
      headers,
      noResponders: false,
      ...(status && { status }),
    };
    for (const listener of found) this.send(from, lane, listener, message);
  }

  private refuse(from: Endpoint, replyTo: string): void {
    this.counts.refused++;
    const message = { subject: replyTo, payload: emptyBytes, replyTo: undefined, headers: undefined };
    for (const listener of this.listenersTo(replyTo)) {
      if (listener.owner !== from) continue;
      from.life.schedule(2 * minDelayMs, () => this.deliver(listener, { ...message, noResponders: true }));
    }
  }

  private send(sender: Endpoint, lane: Lane, listener: Listener, message: BusMessage): void {
    const { world, weather, counts } = this;
    const from = sender.name;
    const to = listener.server;
    if (
      !this.watch({ from, to, lane, message }) ||
      this.isCut(from, to) ||
      (from !== to && world.chance(weather.loss))
    ) {
      counts.lost++;
      return;
    }
    if (this.replaysSnapshots && lane === 'snapshot' && weather.duplication > 0)
      world.at(replayDelayMs, () => listener.owner.life.run(() => this.deliver(listener, message)));
    let copies = 1;
    if (from !== to && world.chance(weather.duplication) && this.mayDouble(message.subject)) {
      counts.doubled++;
      copies = 2;
    }
    const isSteady = this.steadySenders.has(from);
    for (; copies > 0; copies--) {
      let delayMs = minDelayMs + world.fraction() * usualDelayMs + this.distanceMs(from, to);
      if (from !== to && weather.jitterMs > 0 && !isSteady) delayMs += world.fraction() * weather.jitterMs;
      const key = `${from}>${to}>${lane}`;
      const earliest = this.lastArrivalMs.get(key) ?? 0;
      let arrivalMs = Math.max(world.nowMs + delayMs, lane === 'client' ? this.informedMs(from, to) : 0);
      if (!isSteady && world.chance(weather.reorder)) counts.reordered++;
      else {
        // A connection is FIFO.
        arrivalMs = Math.max(arrivalMs, earliest);
        this.lastArrivalMs.set(key, arrivalMs);
      }
      const { owner } = listener;
      world.at(arrivalMs - world.nowMs, () => {
        if (this.isCut(from, to) || sender.lostUnsent) counts.lost++;
        else if (listener.queue !== undefined) this.arrive(listener, message);
        else owner.life.run(() => this.deliver(listener, this.damage(lane, message)));
      });
    }
  }

  /**
   * A message for a queue group has reached the server of the chosen member, which chooses again: one of its clients,
   * or else one of its standbys, or else another server. Without any member the message is dropped silently.
   */
  private arrive(chosen: Listener, message: BusMessage): void {
    const { server, queue } = chosen;
    let member = chosen;
    if (chosen.isStandby || !this.knows(server, chosen)) {
      const members = this.listenersTo(message.subject).filter((one) => one.queue === queue && this.knows(server, one));
      if (members.length === 0) {
        this.counts.lost++;
        return;
      }
      const local = members.filter((one) => one.server === server);
      // Among other servers it takes any, even a standby's.
      member = local.length > 0 ? this.choose(server, local) : this.world.pick(members);
    }
    const { owner } = member;
    const deliver = (): void => owner.life.run(() => this.deliver(member, message));
    if (member.server !== server) this.forward(server, member.server, () => this.arrive(member, message));
    else if (!this.isCut(server, owner.name)) deliver();
    else this.counts.lost++;
  }

  private forward(from: string, to: string, onArrival: () => void): void {
    this.world.at(usualDelayMs + this.distanceMs(from, to), () => {
      if (this.isCut(from, to)) this.counts.lost++;
      else onArrival();
    });
  }

  private damage(lane: Lane, message: BusMessage): BusMessage {
    const { world, weather, counts } = this;
    const { payload } = message;
    if (weather.damage === 0 || payload.length === 0 || !lanesWithChecksums.has(lane)) return message;
    if (!world.chance(weather.damage)) return message;
    counts.damaged++;
    const bytes = Buffer.from(payload);
    const at = Math.floor(world.fraction() * bytes.length);
    bytes[at] = (bytes[at] as number) ^ (1 << Math.floor(world.fraction() * 8));
    return { ...message, payload: bytes };
  }

  private deliver(listener: Listener, message: BusMessage): void {
    if (!this.listeners.has(listener) || this.departed.has(listener) || !listener.owner.connected) return;
    this.world.note(message.payload.length);
    // Each handler gets its own copy, which it may keep or change.
    listener.handler({ ...message, payload: Buffer.from(message.payload) });
  }
}

/** The bus of one process. */
export class Endpoint implements Bus {
  readonly hasSingleServer?: boolean;
  connected = true;
  /** Whether the process died with sent messages still in its buffers. */
  lostUnsent = false;
  private readonly onChange: ((lane: Lane, connected: boolean) => void)[] = [];

  constructor(
    private readonly network: Network,
    readonly name: string,
    readonly life: Life,
  ) {
    if (network.hasSingleServer !== undefined) this.hasSingleServer = network.hasSingleServer;
  }

  subscribe(
    lane: Lane,
    subject: string,
    handler: (message: BusMessage) => void,
    { queue, weight = 1 }: SubscribeOptions = {},
  ): BusSubscription {
    const place = { owner: this, server: this.name, lane, isStandby: false };
    return this.network.subscribe({ ...place, pattern: subject.split('.'), handler, queue, weight });
  }

  serverOf(): string | undefined {
    return this.connected ? this.name : undefined;
  }

  get maxPayloadBytes(): number {
    return this.network.maxPayloadBytes;
  }

  publish(lane: Lane, subject: string, payload: Buffer, options: PublishOptions = {}): void {
    if (payload.length > this.maxPayloadBytes) throw new RingraftError('TOO_LARGE', 'too large for the bus');
    if (this.connected && !this.life.isDead) this.network.publish(this, lane, subject, payload, options);
  }

  isConnected(): boolean {
    return this.connected;
  }

  onConnectionChange(listener: (lane: Lane, connected: boolean) => void): void {
    this.onChange.push(listener);
  }

  /** Drops or restores the connections to the process's own server. */
  setConnected(connected: boolean): void {
    if (this.connected === connected) return;
    this.connected = connected;
    this.network.onConnectionChange(this);
    this.life.run(() => {
      for (const lane of ['raft', 'snapshot', 'client'] as const) {
        for (const listener of this.onChange) listener(lane, connected);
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
