/**
 * One lane: a connection to NATS that is replaced whenever it ends or its server is about to shut down.
 *
 * Invariants:
 * 1. Until the lane is closed, there is always a connection or an attempt to make one. Nothing that a server sends ends
 *    the lane.
 * 2. All waiting uses the monotonic clock.
 * 3. Every subscription exists on every connection in use. When a server shuts down gracefully (lame duck mode), or the lane
 *    moves, there are briefly two, so a message may be received twice, unless it is a request on the client lane. None is
 *    lost between the lane and either server, but the old server drops what reaches it from other servers after the
 *    subscription has moved.
 */
import { setMaxListeners } from 'node:events';
import {
  copyOfError,
  isError,
  isRingraftError,
  pauseUnlessAborted,
  RingraftError,
  resultUnlessAborted,
  systemClock,
  withDeadline,
} from '../../../base/index.js';
import type { Lane, TlsServer } from '../bus.js';
import { type Connection, isLoginRefusal, type ServerInfo } from '../connections/connection.js';
import type { DialRefusal } from '../connections/dial-refusal.js';
import {
  type Dial,
  type DialAttempt,
  type DialSettings,
  hasCredentials,
  isConnection,
  type ServerFilter,
} from '../connections/nats-dial.js';
import { closeWhenSilent } from '../connections/pings.js';
import type { NatsOptions } from '../nats-options.js';
import { LaneSubscriptions } from './lane-subscriptions.js';
import type { MovableLane } from './movable-lane.js';
import { type PooledServer, ServerPool } from './server-pool.js';
import { TrafficMeter } from './traffic-meter.js';

const defaultConnectTimeoutMs = 5000;
/** The pause between two rounds through all servers. It is longer after a refusal, which costs the server more. */
const retryMs = 100;
const refusedRetryMs = 1000;
/** Limits one attempt regardless of the caller's timeout, because another server may respond. */
const maxAttemptMs = 10_000;
/** A frozen server accepts the connection and never greets. After this time, the next server is dialled as well. */
const headStartMs = 1500;
/**
 * How long a moving Raft lane keeps both connections, so that the other servers learn its new place. Its users tolerate
 * duplicates, but take "no responders" for a dead node.
 */
const raftOverlapMs = 50;
export const defaultPayloadBytes = 1024 * 1024;

export type DialledConnection<C> = { readonly connection: C; readonly server: PooledServer };

export type LaneEvents = {
  readonly onConnectionChange: (lane: Lane, connected: boolean) => void;
  readonly onError: (lane: Lane, error: RingraftError) => void;
  /** Called when `maxPayloadBytes` changes. */
  readonly onMaxPayloadChange: () => void;
  /** Present if the lane is a leaf connection. Called when a subject gets its first subscriber or loses its last. */
  readonly onInterestChange?: (subject: string) => void;
};

/** A dial throws if a certificate or key file is missing, as it may be briefly while it is renewed. */
function asRingraftError(error: unknown): RingraftError {
  if (isRingraftError(error)) return error;
  throw error;
}

const mergeRefusals = (refusals: ReadonlyMap<PooledServer, DialRefusal>): RingraftError => {
  const addressesByMessage = new Map<string, string[]>();
  for (const [{ shown: displayAddress }, { messageTemplate }] of refusals)
    addressesByMessage.set(messageTemplate, [...(addressesByMessage.get(messageTemplate) ?? []), displayAddress]);
  const sentences = [...addressesByMessage].map(([messageTemplate, displayAddress]) =>
    messageTemplate.replace('PLACES', () => displayAddress.sort().join(', ')),
  );
  const allRefusals = [...refusals.values()];
  const primaryRefusal = allRefusals.find(({ code }) => code === 'DENIED') ?? allRefusals[0];
  return new RingraftError(primaryRefusal?.code ?? 'UNREACHABLE', sentences.join('; '), {
    cause: primaryRefusal?.cause,
  });
};

/** NATS gives the same error for a missing, a wrong and an unknown login. */
function withLoginAdvice(
  error: RingraftError,
  refusals: ReadonlyMap<PooledServer, DialRefusal>,
  options: NatsOptions,
): RingraftError {
  const servers = [...refusals].filter(([, { isUnauthorized }]) => isUnauthorized).map(([server]) => server);
  if (servers.length === 0) return error;
  // With `verify_and_map`, the client certificate is the login.
  const hasLogin = [options, ...servers].some(hasCredentials) || Boolean(options.tls?.cert || options.tls?.certFile);
  if (!hasLogin)
    return copyOfError(error, { message: `${error.message}. No login was given`, fields: { isLoginMissing: true } });
  const advice =
    "Check that the server's configuration has this login (for generated logins: it includes the generated file, and lists the user in the account), and that the server has reloaded it";
  return copyOfError(error, { message: `${error.message}. ${advice}` });
}

export const attemptTimeoutMsOf = ({ connectTimeoutMs }: NatsOptions): number =>
  Math.min(connectTimeoutMs ?? defaultConnectTimeoutMs, maxAttemptMs);

export class NatsLane<C extends Connection = Connection> implements MovableLane {
  /** The connection to publish on. Undefined while the lane is disconnected. */
  connection: C | undefined;
  maxPayloadBytes = defaultPayloadBytes;
  /** Supplies an open connection in place of the lost one to `server`. */
  takeSpare: ((server: string | undefined) => DialledConnection<C> | undefined) | undefined;
  readonly pool: ServerPool;
  readonly traffic = new TrafficMeter(async () => this.connection?.flush());
  private readonly closeController = new AbortController();
  readonly subscriptions = new LaneSubscriptions(
    () => this.connection,
    this.closeController.signal,
    (error) => this.events.onError(this.name, error),
  );
  /** The last informative failure of each server since the lane was last connected. */
  private readonly lastRefusals = new Map<PooledServer, DialRefusal>();
  private usesTls = false;
  /** The last reported error is a refused login. The next different failure is reported too, because it supersedes that. */
  private isLoginRefused = false;
  private isDialling = false;
  private isReportingSubscriptionLimit = false;

  constructor(
    readonly name: Lane,
    private readonly options: NatsOptions,
    private readonly events: LaneEvents,
    private readonly dialServer: Dial<C>,
  ) {
    this.pool = new ServerPool(options.servers);
    // `find` adds a listener for each address.
    setMaxListeners(0, this.closeController.signal);
  }

  /** Makes the first connection. Retries until the timeout, since servers and clients may start together. */
  async open(): Promise<void> {
    const deadlineMs = systemClock.nowMs() + (this.options.connectTimeoutMs ?? defaultConnectTimeoutMs);
    for (;;) {
      const refusals = await this.dialUntilOneAccepts();
      if (refusals === undefined) return;
      if (this.isClosed) throw new RingraftError('CLOSED', 'the connection to NATS was closed');
      const error = mergeRefusals(refusals);
      const isFinal = error.code === 'DENIED' || [...refusals.values()].every(({ isUnknownCa }) => isUnknownCa);
      if (isFinal || systemClock.nowMs() >= deadlineMs) throw withLoginAdvice(error, refusals, this.options);
      await this.pause(retryMs);
    }
  }

  /** The id of the connected server. */
  get server(): string | undefined {
    return this.connection?.info?.server_id;
  }

  async moveTo(targets: Parameters<MovableLane['moveTo']>[0]): Promise<boolean> {
    const previousConnection = this.connection;
    if (previousConnection === undefined) return false;
    // A server that has lost its routes no longer advertises the others, so the lane's own pool may lack them.
    const spareAddresses = new Set(this.isLeaf ? [] : targets.flatMap(({ address }) => address ?? []));
    const dialled = await this.dialFirstMatching(
      spareAddresses.size > 0 ? [...spareAddresses] : this.pool.configured,
      (info) => targets.some(({ server }) => server === info.server_id),
    );
    if (dialled === undefined || this.connection !== previousConnection || this.isDialling || this.isClosed) {
      dialled?.connection.destroy();
      return false;
    }
    if (this.name !== 'raft') this.reportDisconnect();
    this.useConnection(dialled.connection, dialled.server, previousConnection);
    return true;
  }

  private reportDisconnect(): void {
    this.connection = undefined;
    this.events.onConnectionChange(this.name, false);
  }

  /** Dials all the servers at once, so that a frozen one delays nothing. */
  private dialFirstMatching(
    servers: readonly PooledServer[],
    acceptsServer: ServerFilter,
  ): Promise<DialledConnection<C> | undefined> {
    return new Promise((resolve, reject) => {
      let isFound = false;
      const attempts = servers.map(async (server) => {
        const connection = await this.dial(server, acceptsServer).catch(asRingraftError);
        if (isRingraftError(connection) || !isConnection(connection)) return;
        if (isFound) connection.destroy();
        else resolve({ connection, server });
        isFound = true;
      });
      Promise.all(attempts).then(() => resolve(undefined), reject);
    });
  }

  get tlsServers(): readonly TlsServer[] {
    return this.usesTls ? this.pool.all : [];
  }

  private get isLeaf(): boolean {
    return this.events.onInterestChange !== undefined;
  }

  /** Tries each server once. Returns undefined as soon as one accepts, otherwise the reason for each failure. */
  private async dialUntilOneAccepts(): Promise<ReadonlyMap<PooledServer, DialRefusal> | undefined> {
    const refusals = new Map<PooledServer, DialRefusal>();
    /** Aborted once a server has accepted, or an attempt has thrown. */
    const ended = new AbortController();
    const tryServer = async (server: PooledServer): Promise<void> => {
      const attempt = await this.dial(server);
      if (!isConnection(attempt)) {
        if (ended.signal.aborted) return;
        if (attempt.isReasonLost !== true) this.lastRefusals.set(server, attempt);
        refusals.set(server, this.lastRefusals.get(server) ?? attempt);
      } else if (ended.signal.aborted) attempt.destroy();
      else {
        ended.abort();
        this.useConnection(attempt, server);
      }
    };
    const attempts: Promise<void>[] = [];
    try {
      while (attempts.length < this.pool.size && !ended.signal.aborted && !this.isClosed) {
        const attempt = tryServer(this.pool.next());
        attempts.push(attempt);
        await withDeadline(systemClock, headStartMs, resultUnlessAborted(attempt, ended.signal), undefined);
      }
      await resultUnlessAborted(Promise.all(attempts), ended.signal);
      return ended.signal.aborted ? undefined : refusals;
    } finally {
      ended.abort();
    }
  }

  /** Opens a connection that the lane does not use yet. */
  async dial(
    server: PooledServer,
    acceptsServer?: ServerFilter,
    lane: DialSettings['lane'] = this.name,
  ): Promise<DialAttempt<C>> {
    const { signal } = this.closeController;
    const settings = {
      lane,
      timeoutMs: attemptTimeoutMsOf(this.options),
      signal,
      isLeaf: this.isLeaf,
      acceptsServer: (info: ServerInfo) =>
        !this.pool.isStranger(server, info.cluster) && acceptsServer?.(info) !== false,
    };
    const attempt = await this.dialServer(server, this.options, settings);
    if (!isConnection(attempt)) return attempt;
    const isLameDuck = attempt.info?.ldm === true;
    if (!isLameDuck && !this.isClosed) {
      void closeWhenSilent(attempt);
      return attempt;
    }
    attempt.destroy();
    return { code: 'UNREACHABLE', messageTemplate: 'NATS at PLACES is shutting down', cause: undefined };
  }

  private useConnection(connection: C, server: PooledServer, previousConnection = this.connection): void {
    const wasConnected = this.connection !== undefined;
    this.connection = connection;
    this.usesTls = connection.isEncrypted;
    this.lastRefusals.clear();
    this.isLoginRefused = false;
    this.pool.moveToEnd(server);
    this.applyServerInfo(connection, server);
    this.subscriptions.resubscribeOn(connection);
    connection.events = {
      onInfo: () => this.onInfo(connection, server),
      onViolation: (violation) => this.subscriptions.onViolation(violation),
      onInterest: (subject) => this.events.onInterestChange?.(subject),
      onError: (text) => void this.onServerError(connection, text),
    };
    void connection.closed.then((error) => this.onEnd(connection, error));
    if (!wasConnected) this.events.onConnectionChange(this.name, true);
    if (previousConnection !== undefined) void this.retireConnection(previousConnection, connection);
  }

  /** Closes the former connection without losing messages in either direction. */
  private async retireConnection(previousConnection: C, nextConnection: C): Promise<void> {
    if (this.name === 'client') void this.subscriptions.dropCopiesSharedWith(previousConnection);
    // The new server must have the subscriptions before the former one drops them.
    await nextConnection.flush();
    if (this.name === 'raft') await this.pause(raftOverlapMs);
    await previousConnection.close();
  }

  private applyServerInfo({ info }: C, server: PooledServer): void {
    if (info === undefined) return;
    // These are the addresses for clients.
    if (!this.isLeaf) this.pool.updateDiscovered(server, info.connect_urls ?? [], info.cluster);
    if (info.max_payload === this.maxPayloadBytes) return;
    this.maxPayloadBytes = info.max_payload;
    this.events.onMaxPayloadChange();
  }

  private onInfo(connection: C, server: PooledServer): void {
    if (connection !== this.connection) return;
    this.applyServerInfo(connection, server);
    if (connection.info?.ldm === true) void this.keepDialling();
  }

  /** The server reports every subscription above its limit. Those that were sent together become one error. */
  private async onServerError(connection: C, text: string): Promise<void> {
    const message = `NATS reports: ${text}`;
    if (!/^maximum subscriptions exceeded/i.test(text)) return this.reportError('UNREACHABLE', message);
    if (this.isReportingSubscriptionLimit) return;
    this.isReportingSubscriptionLimit = true;
    await connection.flush();
    this.isReportingSubscriptionLimit = false;
    this.events.onError(
      this.name,
      new RingraftError('UNREACHABLE', message, { fields: { limit: 'max_subscriptions' } }),
    );
  }

  private onEnd(connection: C, error: unknown): void {
    if (connection !== this.connection || this.isClosed) return;
    this.reportDisconnect();
    if (isError(error) && !('syscall' in error)) {
      const code = isLoginRefusal(error.message) ? 'DENIED' : 'UNREACHABLE';
      this.reportError(code, `NATS closed the connection: ${error.message}`);
    }
    const spare = this.takeSpare?.(connection.info?.server_id);
    if (spare === undefined) void this.keepDialling();
    else this.useConnection(spare.connection, spare.server);
  }

  /** Connects, retrying until it succeeds or the lane is closed. */
  async keepDialling(): Promise<void> {
    if (this.isDialling) return;
    this.isDialling = true;
    let lastReportedMessage = '';
    while (!this.isClosed) {
      const refusals = await this.dialUntilOneAccepts().catch(asRingraftError);
      if (refusals === undefined || this.isClosed) break;
      const error = isRingraftError(refusals) ? refusals : mergeRefusals(refusals);
      const allRefusals = isRingraftError(refusals) ? [] : [...refusals.values()];
      // A leaf lane has no `open` that would report a port with the wrong settings.
      const isWrongPort = this.isLeaf && allRefusals.some((refusal) => refusal.isRejection !== undefined);
      const isRefused =
        isRingraftError(refusals) ||
        allRefusals.some((refusal) => refusal.isPersistent || (this.isLeaf && refusal.isRejection));
      // The server may have been restarted with `handshake_first`.
      const isTlsOrderMismatch = this.usesTls && allRefusals.some((refusal) => refusal.isTlsOrderMismatch);
      if (
        (isRefused || isTlsOrderMismatch || isWrongPort || this.isLoginRefused) &&
        error.message !== lastReportedMessage &&
        this.connection === undefined
      ) {
        lastReportedMessage = error.message;
        this.reportError(error.code, error.message);
      }
      await this.pause(isRefused ? refusedRetryMs : retryMs + Math.random() * retryMs);
    }
    this.isDialling = false;
  }

  private reportError(code: RingraftError['code'], message: string): void {
    this.isLoginRefused = code === 'DENIED';
    this.events.onError(this.name, new RingraftError(code, message));
  }

  private async pause(delayMs: number): Promise<void> {
    await pauseUnlessAborted(systemClock, delayMs, this.closeController.signal);
  }

  private get isClosed(): boolean {
    return this.closeController.signal.aborted;
  }

  /** Sends what is pending, then closes the connection. */
  async close(): Promise<void> {
    this.closeController.abort();
    await this.connection?.close();
  }
}
