/**
 * One attempt to connect to one server, and what the client library says in our words. The only file that imports `nats`.
 *
 * The library (2.29) mends connections too, but waits by the wall clock, gives up after two refused log-ins, and leaves an attempt that
 * hangs open, to end whenever it likes. So each connection here lives once (`reconnect: false`), and `NatsLane` makes the next.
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
import { sendLargeAsItIs } from './large-sends.js';
import type { NatsOptions } from './nats-options.js';
import type { PooledServer } from './server-pool.js';
import { WholeMessages } from './whole-messages.js';

export type { Msg, NatsConnection, Status, Subscription } from 'nats';
export { createInbox };

/** As good as never: the library takes a connection for dead whose answers wait behind much else. `NatsLane` looks after it. */
const pingIntervalMs = 2_000_000_000;
const noRespondersCode = 503;

/** Why a server was not entered. `what` says it of `PLACES`, so that several of one kind become one sentence. */
export type Refusal = {
  readonly code: 'DENIED' | 'UNREACHABLE';
  readonly what: string;
  readonly cause: unknown;
  /** It hung up, and with that its last words were lost: who writes to a closed socket reads no more. */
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

/** The first line that is one: the `nk` tool writes remarks, and everybody a line end. */
function readSeed(path: string): Buffer {
  const seed = /^S[A-Z2-7]+$/m.exec(readSecret(path).toString())?.[0];
  if (seed === undefined) throw new RingraftError('CONFIG', `${path} holds no seed of an nkey user`);
  return Buffer.from(seed);
}

/** Whom the options name goes before whom the address names. */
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

/** The library hands all options on to the transport it makes, those it does not know included. */
type OwnOptions = ConnectionOptions & { readonly onRingraftTransport?: (transport: NodeTransport) => void };

const connectTransport = NodeTransport.prototype.connect;
/** Nobody else's connections are touched: their options have no such field. */
NodeTransport.prototype.connect = function (server, options) {
  (options as OwnOptions).onRingraftTransport?.(this);
  return connectTransport.call(this, server, options);
};

/** As the library does it, but the socket reads into memory of ours. TLS takes the socket over, and reads in its own way. */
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
    // Node goes on reading into the former memory where anything throws that this callback has set off.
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

/** One attempt as its transport knows it: the library tells neither of it nor of what the server said before it hung up. */
class Handshake {
  private transport: NodeTransport | undefined;
  private heard = '';
  private readonly hear = (bytes: Uint8Array): void => {
    this.heard += Buffer.from(bytes).toString('latin1');
  };

  constructor(private readonly certificateName: string) {}

  /** A name may stand for several addresses, which are tried one after another. */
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
      // Where no name is given, Node.js takes a certificate for "localhost".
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

  get hasReachedSomebody(): boolean {
    return this.transport?.socket !== undefined;
  }

  /** The connection stands. */
  end(): void {
    this.transport?.socket?.off('data', this.hear);
    this.heard = '';
  }

  /** The library leaves open what it gives up before it was greeted. */
  abandon(): void {
    this.transport?.socket?.on('error', () => {}).destroy();
  }
}

/** Of what a server says, such as "Authorization Violation" or "User Authentication Expired"; not that the log-in took too long. */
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
  if (code === 'TIMEOUT' && handshake.hasReachedSomebody) {
    return unreachable('no NATS server answers at PLACES: something takes connections there, and says nothing');
  }
  return isAboutTls(error)
    ? unreachable(`cannot trust NATS at PLACES: ${messageOf(error)}`)
    : unreachable('no NATS server answers at PLACES');
}

/** Node's own errors come from the handshake, or from the socket with the name of the system call. */
const isAboutTls = (error: unknown): boolean =>
  error instanceof NatsError ? error.code === 'TLS' : error instanceof Error && !('syscall' in error);

/** Node.js does not say which certificate of a chain has expired, and a server does not say why it refuses a certificate or a JWT. */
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

/** Throws CONFIG where a file of the options cannot be read; everything else is told. */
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
    sendLargeAsItIs(connection);
    return connection;
  } catch (error) {
    handshake.abandon();
    const refusal = refusalOf(error, handshake);
    const wasAnswered = handshake.hasReachedSomebody || handshake.wasGreeted || isAboutTls(error);
    return wasAnswered ? await withExpired(refusal, server, options, signal) : refusal;
  } finally {
    signal.removeEventListener('abort', abandon);
  }
}

/** What the client keeps: what the server said last, and the socket. */
type Inner = { readonly protocol: { readonly lastError?: Error; readonly transport?: { readonly socket?: Socket } } };

/** For a server that has fallen silent: the client would wait until it had taken everything that was sent before. */
export const hangUp = (connection: NatsConnection): void => {
  (connection as unknown as Inner).protocol.transport?.socket?.destroy();
};

export const isEncrypted = (connection: NatsConnection): boolean =>
  (connection as unknown as Inner).protocol.transport?.socket instanceof TLSSocket;

/** What the library says of a server lacks it. */
export const streamDomainOf = ({ info }: NatsConnection): string | undefined =>
  (info as { readonly domain?: string } | undefined)?.domain;

/** An error that left the connection as it is, in the server's words. */
export const lastErrorOf = (connection: NatsConnection): string =>
  (connection as unknown as Inner).protocol.lastError?.message ?? 'an error';

/** Where the client keeps how long the headers are, before it reads them. A conformance test needs it to be there. */
type ParsedMsg = Msg & { readonly _msg: { readonly hdr: number } };

/**
 * Anybody can send any headers. The client reads them when they are first looked at, throws for those it does not like,
 * which ends its reading of the connection, and takes time that grows with the square of their number.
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

/** Only the client knows how long headers become. */
export const isTooLong = (error: unknown): boolean =>
  error instanceof NatsError && error.code === 'MAX_PAYLOAD_EXCEEDED';
