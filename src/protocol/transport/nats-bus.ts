/**
 * The NATS implementation of `Bus`, with one connection per lane.
 *
 * Invariants:
 * 1. Nothing published while a lane is down is sent when it is up again, because stale consensus traffic is worse than
 *    none.
 * 2. No message is delivered with an internal reply subject. NATS does not check who may publish on a reply subject, so
 *    an application could otherwise make one node send data of its choice to another, with the node's permissions.
 */
import { randomBytes } from 'node:crypto';
import { lowest, RingraftError, systemClock, validateNatsAddress, warnOnce } from '../../base/index.js';
import type {
  Bus,
  BusMessage,
  BusSubscription,
  Lane,
  LaneTraffic,
  PublishOptions,
  SubscribeOptions,
  TlsServer,
} from './bus.js';
import type { Connection } from './connections/connection.js';
import type { Dial } from './connections/nats-dial.js';
import { ClientPlacer } from './lanes/client-placer.js';
import { type LaneEvents, NatsLane } from './lanes/nats-lane.js';
import { NatsSpares } from './lanes/spares.js';
import { serverKey } from './leaf/standby-rules.js';
import { dialLibrary } from './nats-js/library-dial.js';
import type { NatsOptions } from './nats-options.js';
import { validateNatsOptions } from './nats-options.js';
import { subscribeWeighted, withoutInternalReply } from './subscriptions.js';

/**
 * For this long after switching to a server with a lower size limit, a message sized for the former limit is dropped
 * rather than treated as an error.
 */
const previousLimitGraceMs = 10_000;
/** The random bytes in the last token of an inbox. */
const inboxRandomBytes = 11;

/** The server would take the next field of the control line for the subject. */
function checkSubject(subject: string): void {
  if (!subject) throw new RingraftError('BAD_REQUEST', 'the subject must not be empty');
}

export type BusLane = Pick<
  NatsLane,
  'connection' | 'maxPayloadBytes' | 'tlsServers' | 'traffic' | 'subscriptions' | 'open' | 'close'
>;

export class NatsBus implements Bus {
  maxPayloadBytes: number;
  placer: ClientPlacer | undefined;
  private previousMaxPayload = { bytes: 0, untilMs: 0 };
  private didCutSubjectsAtSign = true;
  /** The lanes hold the login. `util.inspect` and loggers cannot see a private field. */
  readonly #lanes: ReadonlyMap<Lane, BusLane>;
  private readonly connectionListeners: ((lane: Lane, connected: boolean) => void)[] = [];
  private readonly errorListeners: ((lane: Lane, error: RingraftError) => void)[] = [];
  private closePromise: Promise<void> | undefined;

  constructor(
    laneNames: readonly Lane[],
    createLane: (name: Lane, events: LaneEvents) => BusLane,
    private readonly inboxPrefix: string | undefined,
    private readonly onPayload?: (bytes: number) => void,
  ) {
    const events = {
      onConnectionChange: (lane: Lane, connected: boolean): void => {
        for (const listener of this.connectionListeners) listener(lane, connected);
      },
      onError: (lane: Lane, error: RingraftError): void => {
        for (const listener of this.errorListeners) listener(lane, error);
      },
      onMaxPayloadChange: (): void => this.refreshMaxPayload(),
    };
    this.#lanes = new Map(laneNames.map((name) => [name, createLane(name, events)]));
    this.maxPayloadBytes = this.lowestMaxPayload();
  }

  /** Connects all lanes. If any fails, closes them all and rejects. */
  async open(): Promise<void> {
    const openResults = await Promise.allSettled([...this.#lanes.values()].map((lane) => lane.open()));
    const failure = openResults.find((result) => result.status === 'rejected');
    this.previousMaxPayload.bytes = 0;
    if (failure === undefined) return;
    await this.close();
    throw failure.reason;
  }

  get keepsStreams(): boolean {
    return [...this.#lanes.values()].some(({ connection }) => connection?.info?.jetstream === true);
  }

  get streamDomain(): string | undefined {
    const connections = [...this.#lanes.values()].flatMap(({ connection }) => connection ?? []);
    return connections.map(({ info }) => info?.domain).find((domain) => domain !== undefined);
  }

  get hasOldServer(): boolean {
    return [...this.#lanes.values()].some(({ connection }) => /^2\.\d\./.test(connection?.info?.version ?? ''));
  }

  /** nats-server does so before 2.10.28, and in 2.11 before 2.11.2. While no lane is connected, the last answer stays. */
  get cutsSubjectsAtSign(): boolean {
    const versions = [...this.#lanes.values()].flatMap(({ connection }) => connection?.info?.version ?? []);
    if (versions.length > 0)
      this.didCutSubjectsAtSign = versions.some((version) => /^2\.(?:\d|10\.(?:1?\d|2[0-7])|11\.[01])\b/.test(version));
    return this.didCutSubjectsAtSign;
  }

  get hasSingleServer(): boolean {
    return [...this.#lanes.values()].every(({ connection }) => {
      const { info } = connection ?? {};
      // Check both: a server that has lost all its peers still names its cluster, and some versions of nats-server list peers
      // without naming one.
      return info !== undefined && info.cluster === undefined && (info.connect_urls ?? []).length === 0;
    });
  }

  get tlsServers(): readonly TlsServer[] {
    const servers = [...this.#lanes.values()].flatMap(({ tlsServers }) => tlsServers);
    const withoutLogins = servers.map(({ host, port, shown, certificateName }) => ({
      host,
      port,
      shown,
      certificateName,
    }));
    return [...new Map(withoutLogins.map((server) => [server.shown, server])).values()];
  }

  lane(name: Lane): BusLane {
    const lane = this.#lanes.get(name);
    if (lane === undefined) throw new RangeError(`this bus was connected without the lane ${name}`);
    return lane;
  }

  /** Lanes may be connected to different servers. */
  private lowestMaxPayload(): number {
    return lowest([...this.#lanes.values()].map(({ maxPayloadBytes }) => maxPayloadBytes));
  }

  private refreshMaxPayload(): void {
    const bytes = this.lowestMaxPayload();
    if (bytes < this.maxPayloadBytes) {
      this.previousMaxPayload = { bytes: this.maxPayloadBytes, untilMs: systemClock.nowMs() + previousLimitGraceMs };
    }
    this.maxPayloadBytes = bytes;
  }

  subscribe(
    lane: Lane,
    subject: string,
    handler: (message: BusMessage) => void,
    options: SubscribeOptions = {},
  ): BusSubscription {
    checkSubject(subject);
    const { traffic, subscriptions } = this.lane(lane);
    const receive = (message: BusMessage): void => {
      this.onPayload?.(message.payload.length);
      traffic.onReceived(message.payload.length);
      handler(withoutInternalReply(message));
    };
    return subscribeWeighted(options, () => subscriptions.subscribe(subject, options.queue, receive));
  }

  publish(lane: Lane, subject: string, payload: Buffer, options?: PublishOptions): void {
    // JavaScript programs may pass text.
    const bytes = typeof payload === 'string' ? Buffer.from(payload) : payload;
    this.send(lane, subject, bytes, bytes.length, options);
  }

  publishPieces(lane: Lane, subject: string, chunks: readonly Buffer[], replyTo: string): void {
    const bytes = chunks.reduce((sum, { length }) => sum + length, 0);
    this.send(lane, subject, chunks, bytes, { replyTo });
  }

  private send(
    lane: Lane,
    subject: string,
    payload: Buffer | readonly Buffer[],
    bytes: number,
    options: PublishOptions | undefined,
  ): void {
    checkSubject(subject);
    const { connection, traffic } = this.lane(lane);
    if (bytes > this.maxPayloadBytes) this.refuseTooLarge(bytes, '');
    else if (connection !== undefined && !connection.isClosed && this.closePromise === undefined) {
      this.onPayload?.(bytes);
      if (connection.publish(subject, payload, bytes, options)) traffic.onSent(bytes);
      else this.refuseTooLarge(bytes, ' with headers');
    }
  }

  private refuseTooLarge(bytes: number, qualifier: string): void {
    if (bytes <= this.previousMaxPayload.bytes && systemClock.nowMs() < this.previousMaxPayload.untilMs) return;
    const message = `a message of ${bytes} bytes${qualifier} exceeds the NATS max_payload of ${this.maxPayloadBytes}`;
    throw new RingraftError('TOO_LARGE', message);
  }

  traffic(lane: Lane): LaneTraffic {
    return this.lane(lane).traffic;
  }

  isConnected(name: Lane): boolean {
    const { connection } = this.lane(name);
    return connection !== undefined && !connection.isClosed && this.closePromise === undefined;
  }

  serverOf(lane: Lane): string | undefined {
    const info = this.lane(lane).connection?.info;
    return info && serverKey(info);
  }

  onConnectionChange(listener: (lane: Lane, connected: boolean) => void): void {
    this.connectionListeners.push(listener);
  }

  onError(listener: (lane: Lane, error: RingraftError) => void): void {
    this.errorListeners.push(listener);
  }

  private get inboxRoot(): string {
    return `${this.inboxPrefix || '_INBOX'}.`;
  }

  inboxRefusal(lane: Lane): RingraftError | undefined {
    return this.lane(lane).subscriptions.refusalBelow(this.inboxRoot);
  }

  deniedSubjects(lane: Lane): readonly string[] {
    return this.lane(lane).subscriptions.deniedSubjects;
  }

  newInbox(): string {
    return `${this.inboxRoot}${randomBytes(inboxRandomBytes).toString('hex')}`;
  }

  async flush(lane: Lane): Promise<void> {
    const isAnswered = await this.lane(lane).connection?.flush();
    if (!isAnswered) throw new RingraftError('UNREACHABLE', 'the connection to NATS is lost');
  }

  close(): Promise<void> {
    this.placer?.close();
    this.closePromise ??= Promise.all([...this.#lanes.values()].map((lane) => lane.close())).then(() => {});
    return this.closePromise;
  }
}

/** Opens a bus whose lanes connect through `dial`. */
export async function connectWith(
  dial: Dial<Connection>,
  options: NatsOptions,
  laneNames: readonly Lane[],
  onPayload?: (bytes: number) => void,
  firstServer?: number,
): Promise<NatsBus> {
  const validationError = validateNatsOptions(options);
  if (validationError !== undefined) throw validationError;
  if (options.servers.length === 0)
    throw new RingraftError('CONFIG', 'no NATS server specified; the list of servers is empty');
  for (const reason of options.servers.map(validateNatsAddress)) {
    if (reason !== undefined) warnOnce(`${reason}. Trying this address over TCP instead`);
  }
  const createLane = (name: Lane, events: LaneEvents): BusLane => {
    const lane = new NatsLane(name, options, events, dial);
    if (firstServer !== undefined) lane.pool.startAt(firstServer);
    return lane;
  };
  const bus = new NatsBus(laneNames, createLane, options.inboxPrefix, onPayload);
  await bus.open();
  return bus;
}

/**
 * Connects to NATS, with one connection per lane. Rejects with UNREACHABLE if no server accepts the connection in time,
 * DENIED if one refuses the login, and BAD_REQUEST for an unknown option.
 *
 * After a later interruption the bus reconnects indefinitely. It reports the interruption to `onConnectionChange`, and
 * the reasons why it lasts to `onError`. `onPayload` is called with the size of every message sent or received.
 */
export async function connectNats(
  options: NatsOptions,
  laneNames: readonly Lane[],
  onPayload?: (bytes: number) => void,
): Promise<Bus> {
  const bus = await connectWith(dialLibrary, options, laneNames, onPayload);
  if (options.servers.length > 1 && laneNames.includes('client')) {
    const lane = bus.lane('client') as NatsLane;
    const openSpares = () => new NatsSpares(lane, bus.newInbox(), 'configured');
    bus.placer = new ClientPlacer({ bus, clock: systemClock, lane, openSpares });
  }
  return bus;
}
