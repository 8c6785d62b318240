/** What connection attempts of both kinds share: the name lookup, the timeout, the login and the TLS settings. */
import { lookup } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { isError, messageOf, RingraftError, resultUnlessAborted, systemClock } from '../../../base/index.js';
import { expiryMessage } from '../../wire/index.js';
import type { Lane } from '../bus.js';
import { CredentialExpiryCheck } from '../credentials/credential-check.js';
import { currentLoginOf } from '../credentials/reloadable-login.js';
import { nkeySeedLinePattern, type Secret, textOfSecret } from '../credentials/secret-values.js';
import { type PooledServer, shuffled } from '../lanes/server-pool.js';
import type { NatsOptions } from '../nats-options.js';
import type { Connection, ServerInfo } from './connection.js';
import { type DialRefusal, noServerMessage, unreachableRefusal } from './dial-refusal.js';

export type DialAttempt<C extends Connection> = C | DialRefusal;

export const isConnection = <C extends Connection>(attempt: DialAttempt<C>): attempt is C =>
  !('messageTemplate' in attempt);

/** Throws CONFIG if a file with a secret cannot be read. Any other failure is returned as a `DialRefusal`. */
export type Dial<C extends Connection> = (
  server: PooledServer,
  options: NatsOptions,
  settings: DialSettings,
) => Promise<DialAttempt<C>>;

export type ServerFilter = (info: ServerInfo) => boolean;

/** `timeoutMs` applies to the name lookup, and to each address. */
export type DialSettings = {
  readonly lane: Lane | 'spare';
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly isLeaf?: boolean;
  /** The leaf connection remembers which subjects have subscribers. */
  readonly keepsInterest?: boolean;
  /** The leaf connection names a cluster of its own, so that other servers recognize its subscriptions as a standby. */
  readonly sendsOriginCluster?: boolean;
  /** A server that this rejects is left before the login. */
  readonly acceptsServer?: ServerFilter | undefined;
};

/** Returns the credentials for `CONNECT`. */
type LoginFactory = (nonce: string | undefined) => object;

/** An attempt at one IP address of a server. */
export type DialTarget = {
  readonly address: string;
  readonly server: PooledServer;
  readonly options: NatsOptions;
  readonly settings: DialSettings;
  readonly login: LoginFactory;
  /** A server without TLS must be refused. */
  readonly requiresTls: boolean;
  /** Aborted at the timeout, or when the lane closes. */
  readonly abortSignal: AbortSignal;
  /** Replaces the timeout by one that begins now. */
  readonly restartTimeout: (timeoutMs: number) => void;
};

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
function parseSeed(text: Secret, path: string | undefined): Buffer {
  const seed = nkeySeedLinePattern.exec(textOfSecret(text))?.[0];
  if (seed === undefined) throw new RingraftError('CONFIG', `${path} contains no nkey user seed`);
  return Buffer.from(seed);
}

/** A secret that is given as a value or as a path. */
const loadSecret = (value: Secret | undefined, path: string | undefined): Buffer | undefined =>
  value === undefined ? (path === undefined ? undefined : readSecret(path)) : Buffer.from(value);

const credentialNames = ['user', 'token', 'credentials', 'credentialsFile', 'nkeySeed', 'nkeySeedFile'] as const;

/** Whether these options, or this server address, have a login. */
export const hasCredentials = (login: { readonly [Name in (typeof credentialNames)[number]]?: unknown }): boolean =>
  credentialNames.some((name) => login[name] !== undefined && login[name] !== null);

/** Credentials in the options take precedence over those in the server address. */
async function createLoginFactory(options: NatsOptions, server: PooledServer): Promise<LoginFactory> {
  const { credentials, credentialsFile, nkeySeed, nkeySeedFile } = options;
  const { user, password, token } = hasCredentials(options) ? options : server;
  const plainCredentials = { ...(token && { auth_token: token }), ...(user && { user, pass: password ?? undefined }) };
  const credentialsText = loadSecret(credentials, credentialsFile);
  const seedText = loadSecret(nkeySeed, nkeySeedFile);
  const seed = seedText && parseSeed(seedText, nkeySeedFile);
  if (credentialsText === undefined && seed === undefined) return () => plainCredentials;
  const { signWithCredentials, signWithSeed } = await import('../credentials/nats-signing.js');
  return (nonce) => ({
    ...(seed ? signWithSeed(seed, nonce) : signWithCredentials(credentialsText as Buffer, nonce)),
    ...plainCredentials,
  });
}

/** The files are read for each attempt, because they may have been renewed. */
export function tlsOptionsOf({ tls }: NatsOptions, { certificateName: name }: PooledServer): ConnectionOptions {
  const { ca, caFile, cert, certFile, key, keyFile } = tls ?? {};
  return {
    ...((ca || caFile) && { ca: loadSecret(ca, caFile) }),
    ...((cert || certFile) && { cert: loadSecret(cert, certFile) }),
    ...((key || keyFile) && { key: loadSecret(key, keyFile) }),
    // Without an explicit name, Node.js would verify the certificate against "localhost".
    ...(isIP(name) === 0 ? { servername: name } : { host: name }),
  };
}

/**
 * Adds any expired credentials to the refusal. Node.js does not report which certificate of a chain has expired, and a
 * server does not report why it refuses a certificate or a JWT.
 */
async function withExpiryDetails(
  refusal: DialRefusal,
  server: PooledServer,
  options: NatsOptions,
  signal: AbortSignal,
): Promise<DialRefusal> {
  const isChainExpired = (refusal.cause as { readonly code?: unknown } | undefined)?.code === 'CERT_HAS_EXPIRED';
  const { expiries } = await new CredentialExpiryCheck(options, systemClock).run(
    isChainExpired ? [server] : [],
    signal,
  );
  const expiredMessages = expiries.filter(({ leftMs }) => leftMs < 0).map(expiryMessage);
  if (expiredMessages.length === 0) return refusal;
  return {
    ...refusal,
    isPersistent: true,
    isUnauthorized: false,
    messageTemplate: `${refusal.messageTemplate.trimEnd()} (${expiredMessages.join('; ')})`,
  };
}

/** Runs `work` with a signal that is aborted at the timeout, or with the caller's signal. */
async function withAbortOnTimeout<T>(
  { timeoutMs, signal }: DialSettings,
  work: (abortSignal: AbortSignal, restartTimeout: DialTarget['restartTimeout']) => Promise<T>,
): Promise<T> {
  const abortController = new AbortController();
  const abort = (): void => abortController.abort();
  let timer = systemClock.after(timeoutMs, abort);
  signal.addEventListener('abort', abort);
  try {
    return await work(abortController.signal, (newTimeoutMs) => {
      timer.cancel();
      timer = systemClock.after(newTimeoutMs, abort);
    });
  } finally {
    timer.cancel();
    signal.removeEventListener('abort', abort);
  }
}

/** The addresses are shuffled, so that the clients of one name spread over its servers. */
async function resolveAddresses(host: string, settings: DialSettings): Promise<readonly string[]> {
  if (isIP(host) !== 0) return [host];
  const lookupResults = await withAbortOnTimeout(settings, (abortSignal) =>
    resultUnlessAborted(lookup(host, { all: true }), abortSignal),
  );
  return shuffled(lookupResults ?? [], Math.random).map(({ address }) => address);
}

/** A node can reload its login while it runs. */
export const withCurrentLogin = (options: NatsOptions): NatsOptions => ({ ...options, ...currentLoginOf(options) });

/** Tries each address of the server's name until one accepts. */
export async function dialAddresses<C extends Connection>(
  server: PooledServer,
  options: NatsOptions,
  settings: DialSettings,
  open: (target: DialTarget) => Promise<DialAttempt<C>>,
): Promise<DialAttempt<C>> {
  const { signal } = settings;
  const login = await createLoginFactory(options, server);
  const requiresTls = options.tls !== undefined || server.requiresTls;
  // A refusal by a server says more than the silence at the name's other addresses.
  let serverRefusal: DialRefusal | undefined;
  let connectFailure = unreachableRefusal(noServerMessage);
  try {
    for (const address of signal.aborted ? [] : await resolveAddresses(server.host, settings)) {
      if (signal.aborted) break;
      const attempt = await withAbortOnTimeout(settings, (abortSignal, restartTimeout) =>
        open({ address, server, options, settings, login, requiresTls, abortSignal, restartTimeout }),
      );
      if (isConnection(attempt)) return attempt;
      if (attempt.isRejection === undefined) connectFailure = attempt;
      else serverRefusal = attempt;
    }
  } catch (cause) {
    // The name is unknown, or the port is out of range.
    if (!(isError(cause) && 'code' in cause)) throw cause;
    const isLookupError = 'syscall' in cause && cause.syscall === 'getaddrinfo';
    connectFailure = unreachableRefusal(
      isLookupError ? `${noServerMessage}: the name does not resolve (${cause.code})` : noServerMessage,
      cause,
    );
  }
  return serverRefusal === undefined ? connectFailure : withExpiryDetails(serverRefusal, server, options, signal);
}
