/** Makes one connection attempt to one server (name lookup, greeting, TLS, login), and explains why it failed. */
import { lookup } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { messageOf, RingraftError, resultUnlessAborted, systemClock } from '../../base/index.js';
import { expiryWords } from '../wire/index.js';
import type { Lane } from './bus.js';
import { CredentialCheck } from './credential-check.js';
import { leafAdvice } from './leaf-advice.js';
import { isLoginRefusal, NatsConnection, NotNatsError, type ServerInfo } from './nats-connection.js';
import type { NatsOptions } from './nats-options.js';
import { currentLoginOf } from './reloadable-login.js';
import { type Secret, seedLine, textOfSecret } from './secret-values.js';
import { type PooledServer, shuffled } from './server-pool.js';
import { knowsRemoteStandbys } from './standby-rules.js';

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
  /** The server may expect the other order of greeting and TLS handshake. */
  readonly isOutOfOrder?: true;
  /** True if a server has turned the attempt down, and false if the peer was silent. Absent without a TCP connection. */
  readonly isRejection?: boolean;
};

export type Attempt = NatsConnection | Refusal;

export const isConnection = (attempt: Attempt): attempt is NatsConnection => attempt instanceof NatsConnection;

export type ServerFilter = (info: ServerInfo) => boolean;

/** `timeoutMs` applies to the name lookup, and to each address. */
export type DialSettings = {
  readonly lane: Lane;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly isLeaf?: boolean;
  /** The leaf connection names a cluster of its own, so that other servers recognize its subscriptions as a standby. */
  readonly namesCluster?: boolean;
  /** A server that this rejects is left before the login. */
  readonly accepts?: ServerFilter | undefined;
};

/** Returns the credentials for `CONNECT`. */
type Login = (nonce: string | undefined) => object;

class DialTimeout extends Error {}

const nobodyAnswers = 'no NATS server answers at PLACES';
const unreachable = (what: string, cause?: unknown): Refusal => ({ code: 'UNREACHABLE', what, cause });

/** A server with `handshake_first` waits for the client's handshake, and hangs up after its TLS timeout. */
const ungreeted = (does: string, cause: unknown): Refusal => ({
  ...unreachable(
    `${nobodyAnswers}: something takes connections there, and ${does} (a server with handshake_first needs nats.tls.handshakeFirst)`,
    cause,
  ),
  isOutOfOrder: true,
});

/** OpenSSL reports these when it reads plain text as a TLS record. */
const plainTextCodes: readonly unknown[] = ['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'];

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
function seedIn(text: Secret, path: string | undefined): Buffer {
  const seed = seedLine.exec(textOfSecret(text))?.[0];
  if (seed === undefined) throw new RingraftError('CONFIG', `${path} holds no seed of an nkey user`);
  return Buffer.from(seed);
}

/** A secret that is given as a value or as a path. */
const secretOf = (value: Secret | undefined, path: string | undefined): Buffer | undefined =>
  value === undefined ? (path === undefined ? undefined : readSecret(path)) : Buffer.from(value);

const credentialNames = ['user', 'token', 'credentials', 'credentialsFile', 'nkeySeed', 'nkeySeedFile'] as const;

/** Whether these options, or this server address, have a login. */
export const hasCredentials = (given: { readonly [Name in (typeof credentialNames)[number]]?: unknown }): boolean =>
  credentialNames.some((name) => given[name] !== undefined && given[name] !== null);

/** Credentials in the options take precedence over those in the server address. */
async function loginOf(options: NatsOptions, server: PooledServer): Promise<Login> {
  const { credentials, credentialsFile, nkeySeed, nkeySeedFile } = options;
  const { user, password, token } = hasCredentials(options) ? options : server;
  const plain = { ...(token && { auth_token: token }), ...(user && { user, pass: password ?? undefined }) };
  const file = secretOf(credentials, credentialsFile);
  const seedText = secretOf(nkeySeed, nkeySeedFile);
  const seed = seedText && seedIn(seedText, nkeySeedFile);
  if (file === undefined && seed === undefined) return () => plain;
  const { signWithCredentials, signWithSeed } = await import('./nats-signing.js');
  return (nonce) => ({ ...(seed ? signWithSeed(seed, nonce) : signWithCredentials(file as Buffer, nonce)), ...plain });
}

/** The files are read for each attempt, because they may have been renewed. */
function tlsOptionsOf({ tls }: NatsOptions, { certificateName: name }: PooledServer): ConnectionOptions {
  const { ca, caFile, cert, certFile, key, keyFile } = tls ?? {};
  return {
    ...((ca || caFile) && { ca: secretOf(ca, caFile) }),
    ...((cert || certFile) && { cert: secretOf(cert, certFile) }),
    ...((key || keyFile) && { key: secretOf(key, keyFile) }),
    // Without an explicit name, Node.js would verify the certificate against "localhost".
    ...(isIP(name) === 0 ? { servername: name } : { host: name }),
  };
}

/** Explains the end of a connection that was not established. */
async function refusalOf(connection: NatsConnection): Promise<Refusal> {
  const cause = await connection.closed;
  const { lastError: said, info, hasConnected, isEncrypted } = connection;
  if (said !== undefined) {
    const isLogin = isLoginRefusal(said);
    const what = `NATS at PLACES refused the ${isLogin ? 'log-in' : 'connection'}: ${said}`;
    return { code: isLogin ? 'DENIED' : 'UNREACHABLE', what, cause };
  }
  if (!hasConnected) return unreachable(nobodyAnswers, cause);
  if (cause instanceof NotNatsError) return unreachable(`${nobodyAnswers}: another kind of server does`, cause);
  if (info === undefined && !isEncrypted)
    return ungreeted(cause instanceof DialTimeout ? 'says nothing' : 'hangs up', cause);
  if (info === undefined && plainTextCodes.includes((cause as NodeJS.ErrnoException | undefined)?.code)) {
    const what =
      'cannot begin with TLS at PLACES: nats.tls.handshakeFirst is set, but the server has no handshake_first';
    return { ...unreachable(what, cause), isOutOfOrder: true };
  }
  if (cause instanceof DialTimeout) {
    return unreachable(`${nobodyAnswers}: something takes connections there, and says nothing`, cause);
  }
  // An error of Node.js comes from TLS unless it names a system call, as socket errors do.
  if (isEncrypted && cause !== undefined && !('syscall' in cause)) {
    return unreachable(`cannot trust NATS at PLACES: ${cause.message}`, cause);
  }
  if (info === undefined) return unreachable(nobodyAnswers, cause);
  return { ...unreachable('NATS at PLACES refused the connection: it hung up', cause), isMute: true };
}

/** The fields of `CONNECT` other than the credentials. `protocol: 1` asks the server for changes of its `INFO`. */
const connectFields = (name: string, { headers = false }: ServerInfo, isEncrypted: boolean) => ({
  ...{ name, lang: 'ringraft', protocol: 1, verbose: false, pedantic: false, tls_required: isEncrypted },
  ...{ headers, no_responders: headers },
});

/**
 * The server takes a `CONNECT` with `lang` for that of a client, and a leaf node's name must have no spaces. The server
 * uses `version` only for `leafnodes.min_version`. A node has no nats-server version, so it states the server's own.
 */
const leafFields = (name: string, { version }: ServerInfo, isEncrypted: boolean) => ({
  name: name.replaceAll(' ', '-'),
  version,
  tls_required: isEncrypted,
  headers: true,
  verbose: false,
});

/** Returns undefined once the connection is encrypted and the server is verified. */
async function encrypt(
  connection: NatsConnection,
  server: PooledServer,
  options: NatsOptions,
): Promise<Refusal | undefined> {
  try {
    return (await connection.startTls(tlsOptionsOf(options, server))) ? undefined : refusalOf(connection);
  } catch (cause) {
    return unreachable(`cannot trust NATS at PLACES: ${messageOf(cause)}`, cause);
  }
}

/** Returns undefined once the server has accepted the login. */
async function handshake(
  connection: NatsConnection,
  server: PooledServer,
  options: NatsOptions,
  {
    lane,
    accepts,
    namesCluster,
    login,
    isTlsFirst,
  }: DialSettings & { readonly login: Login; readonly isTlsFirst: boolean },
): Promise<Refusal | undefined> {
  if (isTlsFirst) {
    const refusal = await ((await connection.connected())
      ? encrypt(connection, server, options)
      : refusalOf(connection));
    if (refusal !== undefined) return refusal;
  }
  const info = await connection.greeting();
  if (info === undefined) return refusalOf(connection);
  if (connection.isLeaf && !info.info_on_connect) return unreachable('PLACES is not a leafnode port');
  if (!isTlsFirst) {
    if (info.tls_required === true || info.tls_available === true) {
      const refusal = await encrypt(connection, server, options);
      if (refusal !== undefined) return refusal;
    } else if (options.tls !== undefined || server.wantsTls) return unreachable('NATS at PLACES offers no TLS');
  }
  if (accepts?.(info) === false) return unreachable('another NATS server answers at PLACES');
  let credentials: object;
  try {
    credentials = login(info.nonce);
  } catch (cause) {
    return { code: 'DENIED', what: `cannot log in to NATS at PLACES: ${messageOf(cause)}`, cause };
  }
  const fields = connection.isLeaf
    ? leafFields(options.name, info, connection.isEncrypted)
    : connectFields(`${options.name} (${lane})`, info, connection.isEncrypted);
  // Older servers would mark their clients' subscriptions to the same subject with this origin too.
  const origin = namesCluster && knowsRemoteStandbys(info) && { cluster: fields.name };
  return (await connection.logIn({ ...fields, ...origin, ...credentials })) ? undefined : refusalOf(connection);
}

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

/** Runs `work` with a signal that is aborted at the timeout, or with the caller's signal. */
async function withinTimeout<T>(
  { timeoutMs, signal }: DialSettings,
  work: (end: AbortSignal) => Promise<T>,
): Promise<T> {
  const end = new AbortController();
  const abort = (): void => end.abort();
  const timer = systemClock.after(timeoutMs, abort);
  signal.addEventListener('abort', abort);
  try {
    return await work(end.signal);
  } finally {
    timer.cancel();
    signal.removeEventListener('abort', abort);
  }
}

/** The addresses are shuffled, so that the clients of one name spread over its servers. */
async function addressesOf(host: string, settings: DialSettings): Promise<readonly string[]> {
  if (isIP(host) !== 0) return [host];
  const found = await withinTimeout(settings, (end) => resultUnlessAborted(lookup(host, { all: true }), end));
  return shuffled(found ?? [], Math.random).map(({ address }) => address);
}

/** Throws CONFIG if a file with a secret cannot be read. Any other failure is returned as a `Refusal`. */
export async function dialNats(server: PooledServer, given: NatsOptions, settings: DialSettings): Promise<Attempt> {
  const login = currentLoginOf(given);
  const options = login === undefined ? given : { ...given, ...login };
  const attempt = await dialInEitherOrder(server, options, settings);
  if (isConnection(attempt) || !settings.isLeaf || attempt.code !== 'DENIED') return attempt;
  if (!hasCredentials(options) || !hasCredentials(server)) return attempt;
  // `leafnodes.authorization` takes no token, and before 2.10.8 no nkey, so the port may need the login in its address.
  return dialInEitherOrder(server, { name: options.name, servers: options.servers, tls: options.tls }, settings);
}

async function dialInEitherOrder(server: PooledServer, options: NatsOptions, settings: DialSettings): Promise<Attempt> {
  const isTlsFirst = options.tls?.handshakeFirst === true;
  const attempt = await dialAddresses(server, options, settings, isTlsFirst);
  if (isConnection(attempt) || !attempt.isOutOfOrder || !settings.isLeaf) return attempt;
  if (options.tls === undefined && !server.wantsTls) return attempt;
  // A leafnode port has its own `handshake_first`, which may differ from that of the client port.
  const other = await dialAddresses(server, options, settings, !isTlsFirst);
  return !isConnection(other) && other.isOutOfOrder ? attempt : other;
}

/** Completes the refusal of a peer that has accepted the TCP connection. */
function withDetails(refusal: Refusal, connection: NatsConnection, wantsTls: boolean): Refusal {
  const { info, isEncrypted, isLeaf } = connection;
  const isRejection = (info !== undefined || isEncrypted) && !(refusal.cause instanceof DialTimeout);
  const what = isLeaf ? `${refusal.what.trimEnd()} (${leafAdvice(connection, wantsTls)})` : refusal.what;
  return { ...refusal, what, isRejection };
}

/** Tries each address of the server's name until one accepts. */
async function dialAddresses(
  server: PooledServer,
  options: NatsOptions,
  settings: DialSettings,
  isTlsFirst: boolean,
): Promise<Attempt> {
  const { signal } = settings;
  const login = await loginOf(options, server);
  const wantsTls = options.tls !== undefined || server.wantsTls;
  // A refusal by a server says more than the silence at the name's other addresses.
  let answered: Refusal | undefined;
  let unanswered = unreachable(nobodyAnswers);
  try {
    for (const address of await addressesOf(server.host, settings)) {
      if (signal.aborted) break;
      const connection = new NatsConnection(address, server.port, settings.isLeaf);
      const refusal = await withinTimeout(settings, (end) => {
        end.addEventListener('abort', () => connection.destroy(new DialTimeout('the connection attempt timed out')));
        return handshake(connection, server, options, { ...settings, login, isTlsFirst });
      });
      if (refusal === undefined) return connection;
      connection.destroy();
      if (connection.hasConnected) answered = withDetails(refusal, connection, wantsTls);
      else unanswered = refusal;
    }
  } catch (cause) {
    // The name is unknown, or the port is out of range.
    if (!(cause instanceof Error && 'code' in cause)) throw cause;
    const isLookup = 'syscall' in cause && cause.syscall === 'getaddrinfo';
    unanswered = unreachable(
      isLookup ? `${nobodyAnswers}: the name does not resolve (${cause.code})` : nobodyAnswers,
      cause,
    );
  }
  return answered === undefined ? unanswered : withExpired(answered, server, options, signal);
}
