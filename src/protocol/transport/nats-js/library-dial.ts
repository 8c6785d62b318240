/**
 * Opens one connection with the `nats` package, which does the greeting, TLS and the login. Its reconnects are off,
 * because they send stale messages, wait by the wall clock and outlast `close`. `NatsLane` replaces the connection.
 *
 * The package cannot abort an attempt, and leaves the socket open if the server never greets. So the attempt obtains
 * that socket from Node.js, to observe and to close it. It never writes to it.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Socket } from 'node:net';
import { nextTick, systemClock } from '../../../base/index.js';
import {
  type Connection,
  NotNatsError,
  parseInfo,
  type ServerInfo,
  unquoteServerError,
} from '../connections/connection.js';
import {
  type DialProgress,
  type DialRefusal,
  DialTimeout,
  explainDialFailure,
  malformedLoginRefusal,
  noTlsRefusal,
  untrustedRefusal,
  withRejectionFlag,
  wrongServerRefusal,
} from '../connections/dial-refusal.js';
import {
  type Dial,
  type DialAttempt,
  type DialTarget,
  dialAddresses,
  tlsOptionsOf,
  withCurrentLogin,
} from '../connections/nats-dial.js';
import type { Auth, ConnectionOptions, NatsConnection } from '../nats-package.js';
import { LibraryConnection } from './library-connection.js';

type NatsPackage = typeof import('../nats-package.js');

const socketDiagnosticsChannel = 'net.client.socket';
const maxGreetingBytes = 1024 * 1024;

class LibraryDialAttempt implements DialProgress {
  hasConnected = false;
  hasReceivedInfo = false;
  isEncrypted = false;
  lastError: string | undefined;
  private socket: Socket | undefined;
  private greeting = '';
  /** Set if this side has ended the attempt. */
  private refusal: DialRefusal | undefined;

  constructor(
    private readonly nats: NatsPackage,
    private readonly target: DialTarget,
  ) {}

  /** The server offers TLS to an attempt without TLS options. The package would send no name, and verify "localhost". */
  get isMissingTlsOptions(): boolean {
    return this.isEncrypted && !this.target.requiresTls;
  }

  async run(): Promise<DialAttempt<LibraryConnection>> {
    const { abortSignal, settings } = this.target;
    abortSignal.addEventListener('abort', () => this.closeSocket());
    try {
      const client = await this.connect();
      const connection = new LibraryConnection(client, this.nats.headers, this.socket, this.isEncrypted, false);
      void connection.closed.then(() => client.close());
      if (settings.acceptsServer?.(connection.info as ServerInfo) !== false) return connection;
      connection.destroy();
      return withRejectionFlag(wrongServerRefusal, this);
    } catch (error) {
      this.closeSocket();
      return withRejectionFlag(
        this.refusal ?? this.toRefusal(abortSignal.aborted ? new DialTimeout() : (error as Error)),
        this,
      );
    }
  }

  /**
   * Closing must cause no `error` event, because the package may have removed its listeners by then. Its TLS socket ends
   * only at this socket's `close` event, and a write until then would fail with EBADF. So that event is emitted first.
   */
  private closeSocket(): void {
    if (this.socket === undefined || this.socket.destroyed) return;
    this.socket.emit('close', false);
    this.socket.destroy();
  }

  private async connect(): Promise<NatsConnection> {
    // The package creates its socket before this turn ends, and no other code runs in it.
    await new Promise<void>((resolve) => systemClock.defer(resolve));
    this.target.abortSignal.throwIfAborted();
    const onSocket = (message: unknown): void => {
      if (this.socket === undefined) this.observeSocket((message as { readonly socket: Socket }).socket);
    };
    subscribe(socketDiagnosticsChannel, onSocket);
    const stopObserving = (): boolean => unsubscribe(socketDiagnosticsChannel, onSocket);
    nextTick(stopObserving);
    try {
      return await this.nats.connect(this.connectOptions());
    } finally {
      // A failure without a socket reaches the program within this turn, and the next socket would be the program's.
      stopObserving();
    }
  }

  private observeSocket(socket: Socket): void {
    this.socket = socket;
    socket.once('connect', () => {
      this.hasConnected = true;
      // The package removes all listeners now, and again after the greeting.
      nextTick(() => socket.on('data', (bytes: Buffer) => this.onGreeting(bytes)));
    });
  }

  private onGreeting(bytes: Buffer): void {
    if (this.hasReceivedInfo) return;
    this.greeting += bytes.toString('latin1');
    if (this.greeting.length > maxGreetingBytes) {
      this.refusal = explainDialFailure(this, new NotNatsError('the INFO message of the server is too long'));
      this.closeSocket();
      return;
    }
    const [, json = '', error] = /^INFO (.*)\r\n(?:-ERR (.*)\r\n)?/i.exec(this.greeting) ?? [];
    const info = parseInfo(json);
    if (info === undefined) return;
    this.hasReceivedInfo = true;
    this.isEncrypted = info.tls_required === true || info.tls_available === true;
    // A server at its connection limit hangs up at once, and the package reports only its failed write.
    this.lastError = error && unquoteServerError(error);
    if (this.isMissingTlsOptions) this.closeSocket();
  }

  private connectOptions(): ConnectionOptions {
    const { address, server, options, settings } = this.target;
    return {
      servers: `${address.includes(':') ? `[${address}]` : address}:${server.port}`,
      name: `${options.name} (${settings.lane})`,
      authenticator: (nonce) => this.credentials(nonce),
      ...(this.target.requiresTls && { tls: this.tlsOptions() }),
      // The package would query DNS directly, and miss the hosts file.
      resolve: false,
      reconnect: false,
      ignoreClusterUpdates: true,
      // `target.abortSignal` and `closeWhenSilent` decide when a server is too slow.
      timeout: 2 * settings.timeoutMs,
      maxPingOut: Number.MAX_SAFE_INTEGER,
    };
  }

  private tlsOptions(): object {
    try {
      return tlsOptionsOf(this.target.options, this.target.server);
    } catch (cause) {
      this.refusal = untrustedRefusal(cause);
      throw cause;
    }
  }

  /**
   * TLS must protect all that follows the greeting. The package does not ensure that: it stays in plain text if
   * `tls_available` is merely truthy, and parses whatever arrived with the greeting as if TLS had protected it.
   */
  private plainTextRefusal(): DialRefusal | undefined {
    if (!this.isEncrypted) return this.target.requiresTls ? noTlsRefusal : undefined;
    const isGreetingAlone = this.greeting.indexOf('\r\n') === this.greeting.length - 2;
    return isGreetingAlone ? undefined : untrustedRefusal(new Error('it sent plain text after its greeting'));
  }

  private credentials(nonce: string | undefined): Auth {
    this.hasReceivedInfo = true;
    this.refusal ??= this.plainTextRefusal();
    if (this.refusal !== undefined) throw new Error(this.refusal.messageTemplate);
    try {
      return this.target.login(nonce) as Auth;
    } catch (cause) {
      this.refusal = malformedLoginRefusal(cause);
      throw cause;
    }
  }

  private toRefusal(error: Error): DialRefusal {
    const { ErrorCode, NatsError } = this.nats;
    if (error instanceof DialTimeout) return explainDialFailure(this, error);
    // Errors of sockets and of TLS have a code. The package's error for a malformed greeting has none.
    if (!(error instanceof NatsError))
      return explainDialFailure(this, 'code' in error ? error : new NotNatsError(error.message));
    switch (error.code) {
      case ErrorCode.ServerOptionNotAvailable:
        return noTlsRefusal;
      case ErrorCode.Tls:
        return untrustedRefusal(error.chainedError ?? error);
      case ErrorCode.Timeout:
        return explainDialFailure(this, new DialTimeout());
      case ErrorCode.ConnectionRefused:
        // It also has this code if the peer hangs up.
        return explainDialFailure(this, this.hasConnected ? undefined : error.chainedError);
      default:
        this.lastError = unquoteServerError(error.message);
        return explainDialFailure(this, error);
    }
  }
}

/** The package takes TLS options only as a requirement of TLS, so a server that alone asks for TLS is dialled again. */
async function openConnection(nats: NatsPackage, target: DialTarget): Promise<DialAttempt<Connection>> {
  const attempt = new LibraryDialAttempt(nats, target);
  const outcome = await attempt.run();
  return attempt.isMissingTlsOptions ? openConnection(nats, { ...target, requiresTls: true }) : outcome;
}

/**
 * A client's dial. Two settings need Ringraft's own code instead of the package. With `handshakeFirst`, a proxy may end
 * TLS, and the package refuses a greeting that does not mention TLS. And it cannot parse an IPv6 address with a zone.
 */
export const dialLibrary: Dial<Connection> = async (server, baseOptions, settings) => {
  const options = withCurrentLogin(baseOptions);
  if (options.tls?.handshakeFirst === true || server.host.includes('%')) {
    const { dialWire } = await import('../wire-client/wire-dial.js');
    return dialWire(server, baseOptions, settings);
  }
  const nats = await import('../nats-package.js');
  return dialAddresses(server, options, settings, (target) => openConnection(nats, target));
};
