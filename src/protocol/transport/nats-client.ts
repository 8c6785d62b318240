/**
 * Makes one connection attempt to one server, and translates the client library's errors. This is the only file that
 * imports `nats`.
 *
 * The library (2.29) can reconnect too, but it waits by the wall clock, gives up after two refused logins, and leaves a
 * hung attempt open indefinitely. So connections are made with `reconnect: false`, and `NatsLane` does the
 * reconnecting.
 */
import { readFileSync } from 'node:fs';
import { createConnection, isIP, type Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import {
  type ConnectionOptions,
  connect,
  createInbox,
  credsAuthenticator,
  type Msg,
  headers as makeHeaders,
  type NatsConnection,
  NatsError,
  type PublishOptions as NatsPublishOptions,
  nkeyAuthenticator,
} from 'nats';
import { NodeTransport } from 'nats/lib/src/node_transport.js';
import { messageOf, RingraftError, systemClock } from '../../base/index.js';
import { expiryWords } from '../wire/index.js';
import { type BusHeaders, type BusMessage, type Lane, maxHeaderBytes, type PublishOptions } from './bus.js';
import { CredentialCheck } from './credential-check.js';
import { enableZeroCopySends } from './large-sends.js';
import type { NatsOptions } from './nats-options.js';
import type { PooledServer } from './server-pool.js';
import { WholeMessages } from './whole-messages.js';

export type { Msg, NatsConnection, Status, Subscription } from 'nats';
export { createInbox };

/**
 * Effectively disables the library's pings, which declare a connection dead if the pongs queue behind other traffic.
 * `NatsLane` checks liveness instead.
 */
const pingIntervalMs = 2_000_000_000;
const noRespondersCode = 503;

/**
 * Why a connection attempt failed. `what` has the placeholder `PLACES` for the address, so that identical failures of
 * several servers merge into one sentence.
 */
export type Refusal = {
  readonly code: 'DENIED' | 'UNREACHABLE';
  readonly what: string;
  readonly cause: unknown;
  /**
   * The server closed the connection and its error text was lost, because a write to a closed socket ends reading too.
   */
  readonly isMute?: true;
};

export type Attempt = NatsConnection | Refusal;

export const isConnection = (attempt: Attempt): attempt is NatsConnection => !('what' in attempt);

function readSecret(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (cause) {
    throw new RingraftError('CONFIG', `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
}

/**
 * Returns the first line that is a seed. The file may also have comments from the `nk` tool, and a trailing newline.
 */
function readSeed(path: string): Buffer {
  const seed = /^S[A-Z2-7]+$/m.exec(readSecret(path).toString())?.[0];
  if (seed === undefined) throw new RingraftError('CONFIG', `${path} holds no seed of an nkey user`);
  return Buffer.from(seed);
}

/** Credentials in the options take precedence over those in the server address. */
function accessOptions(options: NatsOptions, server: PooledServer): ConnectionOptions {
  const { credentialsFile, nkeySeedFile } = options;
  const given = [options.user, options.token, credentialsFile, nkeySeedFile];
  const { user, password, token } = given.some((each) => each !== undefined && each !== null) ? options : server;
  return {
    ...(user === undefined ? {} : { user }),
    ...(password === undefined ? {} : { pass: password }),
    ...(token === undefined ? {} : { token }),
    ...(credentialsFile === undefined ? {} : { authenticator: credsAuthenticator(readSecret(credentialsFile)) }),
    ...(nkeySeedFile === undefined ? {} : { authenticator: nkeyAuthenticator(readSeed(nkeySeedFile)) }),
  };
}

function tlsOptions({ tls }: NatsOptions, { wantsTls }: PooledServer): ConnectionOptions {
  if (tls === undefined && !wantsTls) return {};
  const { caFile, certFile, keyFile } = tls ?? {};
  return {
    tls: {
      ...(caFile === undefined ? {} : { caFile }),
      ...(certFile === undefined ? {} : { certFile }),
      ...(keyFile === undefined ? {} : { keyFile }),
    },
  };
}

/** The library passes all options to the transport that it creates, including unknown ones. */
type OwnOptions = ConnectionOptions & { readonly onRingraftTransport?: (transport: NodeTransport) => void };

const connectTransport = NodeTransport.prototype.connect;
/** The patch does not affect other connections in the process, because their options lack this field. */
NodeTransport.prototype.connect = function (server, options) {
  (options as OwnOptions).onRingraftTransport?.(this);
  return connectTransport.call(this, server, options);
};

/**
 * Dials like the library, but the socket reads into buffers from `WholeMessages`. With TLS this has no effect, since
 * TLS takes over the socket's reads.
 */
function dialSocket({ hostname, port }: { readonly hostname: string; readonly port: number }): Promise<Socket> {
  const pieces: Buffer[] = [];
  const messages = new WholeMessages((bytes) => pieces.push(bytes));
  let isDeferred = false;
  const deliver = (): void => {
    isDeferred = false;
    for (const bytes of pieces.splice(0)) socket.emit('data', bytes);
  };
  const callback = (count: number): boolean => {
    const isElsewhere = messages.take(count);
    if (isDeferred) return true;
    // Defer delivery when the buffer changes: if code called from this callback threw, Node.js would keep reading into
    // the old buffer.
    isDeferred = isElsewhere;
    if (isDeferred) setImmediate(deliver);
    else deliver();
    return true;
  };
  const onread = { buffer: () => messages.memory, callback };
  const socket: Socket = createConnection({ host: hostname, port, noDelay: true, onread });
  return new Promise((resolve, reject) => {
    socket.once('error', reject).once('connect', () => resolve(socket.off('error', reject)));
  });
}

/**
 * Observes one connection attempt at the transport level. The library exposes neither the transport nor what the server
 * sent before it closed the connection.
 */
class Handshake {
  private transport: NodeTransport | undefined;
  private heard = '';
  private readonly hear = (bytes: Uint8Array): void => {
    this.heard += Buffer.from(bytes).toString('latin1');
  };

  constructor(private readonly certificateName: string) {}

  /** Called once for each address, since a host name may resolve to several that are tried in turn. */
  follow(transport: NodeTransport): void {
    this.abandon();
    this.transport = transport;
    this.heard = '';
    transport.dial = dialSocket;
    const setUp = transport.setupHandlers.bind(transport);
    transport.setupHandlers = () => {
      transport.yields.forEach(this.hear);
      setUp();
      transport.socket.on('data', this.hear);
    };
    const startTls = transport.startTLS.bind(transport);
    transport.startTLS = () => {
      const { options } = transport;
      const tls = typeof options.tls === 'object' ? options.tls : {};
      // Without an explicit name, Node.js would verify the certificate against "localhost".
      const name = this.certificateName;
      const identity = isIP(name) === 0 ? { servername: name } : { host: name };
      transport.options = { ...options, tls: { ...tls, ...identity } as NonNullable<ConnectionOptions['tls']> };
      return startTls();
    };
  }

  /** Text of the server's `-ERR`. */
  get refusal(): string | undefined {
    return /^-ERR\s+'?(.*?)'?\s*$/im.exec(this.heard)?.[1];
  }

  get wasGreeted(): boolean {
    return this.heard.startsWith('INFO');
  }

  get hasConnected(): boolean {
    return this.transport?.socket !== undefined;
  }

  /** Called once the connection is established. */
  end(): void {
    this.transport?.socket?.off('data', this.hear);
    this.heard = '';
  }

  /** Destroys the socket, which the library leaks if it gives up before the server's greeting. */
  abandon(): void {
    this.transport?.socket?.on('error', () => {}).destroy();
  }
}

/**
 * Whether a server error is a login refusal, such as "Authorization Violation" or "User Authentication Expired". An
 * authentication timeout is not.
 */
export const isLoginRefusal = (said: string): boolean => /authorization|authentication (?!timeout)/i.test(said);

function refusalOf(error: unknown, handshake: Handshake): Refusal {
  const said = handshake.refusal;
  const code = error instanceof NatsError ? error.code : undefined;
  if (said !== undefined) {
    const isLogin = isLoginRefusal(said);
    const what = `NATS at PLACES refused the ${isLogin ? 'log-in' : 'connection'}: ${said}`;
    return { code: isLogin ? 'DENIED' : 'UNREACHABLE', what, cause: error };
  }
  const unreachable = (what: string): Refusal => ({ code: 'UNREACHABLE', what, cause: error });
  const isCutOff = error instanceof Error && 'syscall' in error;
  if (handshake.wasGreeted && isCutOff) {
    return { ...unreachable('NATS at PLACES refused the connection: it hung up'), isMute: true };
  }
  if (code === 'SERVER_OPT_NA') return unreachable('NATS at PLACES offers no TLS');
  if (code === 'BAD_AUTHENTICATION' || code === 'BAD_CREDS') {
    return { code: 'DENIED', what: `cannot log in to NATS at PLACES: ${messageOf(error)}`, cause: error };
  }
  if (code === 'TIMEOUT' && handshake.hasConnected) {
    return unreachable('no NATS server answers at PLACES: something takes connections there, and says nothing');
  }
  return isAboutTls(error)
    ? unreachable(`cannot trust NATS at PLACES: ${messageOf(error)}`)
    : unreachable('no NATS server answers at PLACES');
}

/** An error of Node.js itself comes from the TLS handshake unless it names a system call, as socket errors do. */
const isAboutTls = (error: unknown): boolean =>
  error instanceof NatsError ? error.code === 'TLS' : error instanceof Error && !('syscall' in error);

/**
 * Adds any expired credentials to the refusal. Node.js does not report which certificate of a chain has expired, and a
 * server does not report why it refuses a certificate or a JWT.
 */
async function withExpired(
  refusal: Refusal,
  server: PooledServer,
  options: NatsOptions,
  signal: AbortSignal,
): Promise<Refusal> {
  const isChainExpired = (refusal.cause as { readonly code?: unknown } | undefined)?.code === 'CERT_HAS_EXPIRED';
  const { expiries } = await new CredentialCheck(options, systemClock).run(isChainExpired ? [server] : [], signal);
  const expired = expiries.filter(({ leftMs }) => leftMs < 0).map(expiryWords);
  return expired.length === 0 ? refusal : { ...refusal, what: `${refusal.what.trimEnd()} (${expired.join('; ')})` };
}

/** Throws CONFIG if a file named in the options cannot be read. Any other failure is returned as a `Refusal`. */
export async function dialNats(
  server: PooledServer,
  options: NatsOptions,
  { lane, timeoutMs, signal }: { readonly lane: Lane; readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<Attempt> {
  const handshake = new Handshake(server.certificateName);
  const wanted: OwnOptions = {
    ...accessOptions(options, server),
    ...tlsOptions(options, server),
    servers: [server.host.includes(':') ? `[${server.host}]:${server.port}` : `${server.host}:${server.port}`],
    name: `${options.name} (${lane})`,
    pingInterval: pingIntervalMs,
    reconnect: false,
    ignoreClusterUpdates: true,
    timeout: timeoutMs,
    ...(options.inboxPrefix === undefined ? {} : { inboxPrefix: options.inboxPrefix }),
    onRingraftTransport: (transport) => handshake.follow(transport),
  };
  const abandon = (): void => handshake.abandon();
  signal.addEventListener('abort', abandon);
  try {
    const connection = await connect(wanted);
    handshake.end();
    enableZeroCopySends(connection);
    return connection;
  } catch (error) {
    handshake.abandon();
    const refusal = refusalOf(error, handshake);
    const wasAnswered = handshake.hasConnected || handshake.wasGreeted || isAboutTls(error);
    return wasAnswered ? await withExpired(refusal, server, options, signal) : refusal;
  } finally {
    signal.removeEventListener('abort', abandon);
  }
}

/** The client library's internal state: the server's last error, and the socket. */
type Inner = { readonly protocol: { readonly lastError?: Error; readonly transport?: { readonly socket?: Socket } } };

/** Destroys the socket of a silent server. The library's own close would wait for all pending output to be accepted. */
export const hangUp = (connection: NatsConnection): void => {
  (connection as unknown as Inner).protocol.transport?.socket?.destroy();
};

export const isEncrypted = (connection: NatsConnection): boolean =>
  (connection as unknown as Inner).protocol.transport?.socket instanceof TLSSocket;

/** The library's type for the server info lacks this field. */
export const streamDomainOf = ({ info }: NatsConnection): string | undefined =>
  (info as { readonly domain?: string } | undefined)?.domain;

/** The server's text of the last error that did not close the connection. */
export const lastErrorOf = (connection: NatsConnection): string =>
  (connection as unknown as Inner).protocol.lastError?.message ?? 'an error';

/**
 * Exposes the header length that the library knows before it parses them. A conformance test checks this internal
 * field.
 */
type ParsedMsg = Msg & { readonly _msg: { readonly hdr: number } };

/**
 * Parses untrusted headers safely. The library parses them on first access, in time quadratic in their number. It
 * throws for malformed ones, which would end its read loop for the connection.
 */
export function readHeaders(message: Msg): Pick<BusMessage, 'headers' | 'hasBadHeaders' | 'noResponders'> {
  const { data } = message;
  const headerBytes = Math.max(0, (message as ParsedMsg)._msg.hdr);
  if (headerBytes === 0) return { headers: undefined, noResponders: false };
  if (headerBytes > maxHeaderBytes) return { headers: undefined, hasBadHeaders: true, noResponders: false };
  try {
    const { headers } = message;
    if (headers === undefined) return { headers, noResponders: false };
    const read: BusHeaders = Object.fromEntries([...headers].map(([name, values]) => [name, values[0] ?? '']));
    return { headers: read, noResponders: data.length === 0 && headers.code === noRespondersCode };
  } catch (error) {
    if (!(error instanceof NatsError)) throw error;
    return { headers: undefined, hasBadHeaders: true, noResponders: false };
  }
}

export function publishOptions({ replyTo, headers, status }: PublishOptions): NatsPublishOptions {
  let natsHeaders: ReturnType<typeof makeHeaders> | undefined;
  if (headers !== undefined || status !== undefined) {
    natsHeaders = makeHeaders(status?.code, status?.description);
    for (const [name, value] of Object.entries(headers ?? {})) natsHeaders.set(name, value);
  }
  return {
    ...(replyTo === undefined ? {} : { reply: replyTo }),
    ...(natsHeaders === undefined ? {} : { headers: natsHeaders }),
  };
}

/** Whether the library refused a message as too large. Only it knows the encoded size of the headers. */
export const isTooLong = (error: unknown): boolean =>
  error instanceof NatsError && error.code === 'MAX_PAYLOAD_EXCEEDED';
