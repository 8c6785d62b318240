/** Takes a `WireConnection` through the greeting, TLS and the login, as a client or as a leaf node. */
import type { ServerInfo } from '../connections/connection.js';
import {
  type DialRefusal,
  DialTimeout,
  explainDialFailure,
  malformedLoginRefusal,
  noTlsRefusal,
  unreachableRefusal,
  untrustedRefusal,
  withRejectionFlag,
  wrongServerRefusal,
} from '../connections/dial-refusal.js';
import {
  type DialAttempt,
  type DialSettings,
  type DialTarget,
  dialAddresses,
  hasCredentials,
  isConnection,
  tlsOptionsOf,
  withCurrentLogin,
} from '../connections/nats-dial.js';
import type { PooledServer } from '../lanes/server-pool.js';
import { leafAdvice } from '../leaf/leaf-advice.js';
import { supportsRemoteStandbys } from '../leaf/standby-rules.js';
import type { NatsOptions } from '../nats-options.js';
import { SubjectSet } from './subject-set.js';
import { WireConnection } from './wire-connection.js';

/**
 * Before it answers a leaf login, the server lists all subscriptions of the account, which can take many seconds. It finishes
 * that even for a closed connection, so each further attempt would only slow it down.
 */
const leafLoginTimeoutMs = 60_000;

const refusalAfterClose = async (connection: WireConnection): Promise<DialRefusal> =>
  explainDialFailure(connection, await connection.closed);

/** The fields of `CONNECT` other than the credentials. `protocol: 1` asks the server for changes of its `INFO`. */
const connectFields = (name: string, { headers = false }: ServerInfo, isEncrypted: boolean) => ({
  name,
  lang: 'ringraft',
  protocol: 1,
  verbose: false,
  pedantic: false,
  tls_required: isEncrypted,
  headers,
  no_responders: headers,
});

/**
 * The server takes a `CONNECT` with `lang` for that of a client, and a leaf node's name must have no spaces. The server
 * uses `version` only for `leafnodes.min_version`. A node has no nats-server version, so it states the server's own.
 */
const leafConnectFields = (name: string, { version }: ServerInfo, isEncrypted: boolean) => ({
  name: name.replaceAll(' ', '-'),
  version,
  tls_required: isEncrypted,
  headers: true,
  verbose: false,
});

/** Returns undefined once the connection is encrypted and the server is verified. */
async function upgradeToTls(
  connection: WireConnection,
  server: PooledServer,
  options: NatsOptions,
): Promise<DialRefusal | undefined> {
  try {
    return (await connection.startTls(tlsOptionsOf(options, server))) ? undefined : refusalAfterClose(connection);
  } catch (cause) {
    return untrustedRefusal(cause);
  }
}

/** Returns undefined once the server has accepted the login. */
async function handshake(
  connection: WireConnection,
  target: DialTarget,
  isTlsFirst: boolean,
): Promise<DialRefusal | undefined> {
  const { server, options, login, requiresTls } = target;
  const { lane, acceptsServer, sendsOriginCluster } = target.settings;
  if (isTlsFirst) {
    const refusal = await ((await connection.waitForConnect())
      ? upgradeToTls(connection, server, options)
      : refusalAfterClose(connection));
    if (refusal !== undefined) return refusal;
  }
  const info = await connection.waitForGreeting();
  if (info === undefined) return refusalAfterClose(connection);
  if (connection.isLeaf && !info.info_on_connect) return unreachableRefusal('PLACES is not a leafnode port');
  if (!isTlsFirst) {
    if (info.tls_required === true || info.tls_available === true) {
      const refusal = await upgradeToTls(connection, server, options);
      if (refusal !== undefined) return refusal;
    } else if (requiresTls) return noTlsRefusal;
  }
  if (acceptsServer?.(info) === false) return wrongServerRefusal;
  let credentials: object;
  try {
    credentials = login(info.nonce);
  } catch (cause) {
    return malformedLoginRefusal(cause);
  }
  const fields = connection.isLeaf
    ? leafConnectFields(options.name, info, connection.isEncrypted)
    : connectFields(`${options.name} (${lane})`, info, connection.isEncrypted);
  // Older servers would mark their clients' subscriptions to the same subject with this origin too.
  const originCluster = sendsOriginCluster && supportsRemoteStandbys(info) && { cluster: fields.name };
  if (connection.isLeaf) target.restartTimeout(leafLoginTimeoutMs);
  return (await connection.logIn({ ...fields, ...originCluster, ...credentials }))
    ? undefined
    : refusalAfterClose(connection);
}

export async function openWire(target: DialTarget, isTlsFirst: boolean): Promise<DialAttempt<WireConnection>> {
  const connection = new WireConnection(target.address, target.server.port, target.settings.isLeaf);
  if (target.settings.keepsInterest) connection.subscribedSubjects = new SubjectSet();
  target.abortSignal.addEventListener('abort', () => connection.destroy(new DialTimeout()));
  const refusal = await handshake(connection, target, isTlsFirst);
  if (refusal === undefined) return connection;
  connection.destroy();
  const hasAdvice = connection.isLeaf && connection.hasConnected;
  const messageTemplate = hasAdvice
    ? `${refusal.messageTemplate.trimEnd()} (${leafAdvice(connection, target.requiresTls)})`
    : refusal.messageTemplate;
  return withRejectionFlag({ ...refusal, messageTemplate }, connection);
}

export async function dialWire(
  server: PooledServer,
  baseOptions: NatsOptions,
  settings: DialSettings,
): Promise<DialAttempt<WireConnection>> {
  const options = withCurrentLogin(baseOptions);
  const attempt = await dialInEitherTlsOrder(server, options, settings);
  if (isConnection(attempt) || !settings.isLeaf || attempt.code !== 'DENIED') return attempt;
  if (!hasCredentials(options) || !hasCredentials(server)) return attempt;
  // `leafnodes.authorization` takes no token, and before 2.10.8 no nkey, so the port may need the login in its address.
  return dialInEitherTlsOrder(server, { name: options.name, servers: options.servers, tls: options.tls }, settings);
}

async function dialInEitherTlsOrder(
  server: PooledServer,
  options: NatsOptions,
  settings: DialSettings,
): Promise<DialAttempt<WireConnection>> {
  const isTlsFirst = options.tls?.handshakeFirst === true;
  const attempt = await dialAddresses(server, options, settings, (target) => openWire(target, isTlsFirst));
  if (isConnection(attempt) || !attempt.isTlsOrderMismatch || !settings.isLeaf) return attempt;
  if (options.tls === undefined && !server.requiresTls) return attempt;
  // A leafnode port has its own `handshake_first`, which may differ from that of the client port.
  const secondAttempt = await dialAddresses(server, options, settings, (target) => openWire(target, !isTlsFirst));
  return !isConnection(secondAttempt) && secondAttempt.isTlsOrderMismatch ? attempt : secondAttempt;
}
