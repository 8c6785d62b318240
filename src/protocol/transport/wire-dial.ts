/** Takes a `WireConnection` through the greeting, TLS and the login, as a client or as a leaf node. */
import type { ServerInfo } from './connection.js';
import {
  DialTimeout,
  explain,
  malformedLogin,
  otherServer,
  type Refusal,
  unreachable,
  untrusted,
  withoutTls,
  withRejection,
} from './dial-refusal.js';
import { leafAdvice } from './leaf-advice.js';
import {
  type Attempt,
  type DialSettings,
  type DialTarget,
  dialAddresses,
  hasCredentials,
  isConnection,
  tlsOptionsOf,
  withCurrentLogin,
} from './nats-dial.js';
import type { NatsOptions } from './nats-options.js';
import type { PooledServer } from './server-pool.js';
import { knowsRemoteStandbys } from './standby-rules.js';
import { WireConnection } from './wire-connection.js';

const refusalOf = async (connection: WireConnection): Promise<Refusal> => explain(connection, await connection.closed);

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
const leafFields = (name: string, { version }: ServerInfo, isEncrypted: boolean) => ({
  name: name.replaceAll(' ', '-'),
  version,
  tls_required: isEncrypted,
  headers: true,
  verbose: false,
});

/** Returns undefined once the connection is encrypted and the server is verified. */
async function encrypt(
  connection: WireConnection,
  server: PooledServer,
  options: NatsOptions,
): Promise<Refusal | undefined> {
  try {
    return (await connection.startTls(tlsOptionsOf(options, server))) ? undefined : refusalOf(connection);
  } catch (cause) {
    return untrusted(cause);
  }
}

/** Returns undefined once the server has accepted the login. */
async function handshake(
  connection: WireConnection,
  target: DialTarget,
  isTlsFirst: boolean,
): Promise<Refusal | undefined> {
  const { server, options, login, wantsTls } = target;
  const { lane, accepts, namesCluster } = target.settings;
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
    } else if (wantsTls) return withoutTls;
  }
  if (accepts?.(info) === false) return otherServer;
  let credentials: object;
  try {
    credentials = login(info.nonce);
  } catch (cause) {
    return malformedLogin(cause);
  }
  const fields = connection.isLeaf
    ? leafFields(options.name, info, connection.isEncrypted)
    : connectFields(`${options.name} (${lane})`, info, connection.isEncrypted);
  // Older servers would mark their clients' subscriptions to the same subject with this origin too.
  const origin = namesCluster && knowsRemoteStandbys(info) && { cluster: fields.name };
  return (await connection.logIn({ ...fields, ...origin, ...credentials })) ? undefined : refusalOf(connection);
}

export async function openWire(target: DialTarget, isTlsFirst: boolean): Promise<Attempt<WireConnection>> {
  const connection = new WireConnection(target.address, target.server.port, target.settings.isLeaf);
  target.end.addEventListener('abort', () => connection.destroy(new DialTimeout()));
  const refusal = await handshake(connection, target, isTlsFirst);
  if (refusal === undefined) return connection;
  connection.destroy();
  const hasAdvice = connection.isLeaf && connection.hasConnected;
  const what = hasAdvice ? `${refusal.what.trimEnd()} (${leafAdvice(connection, target.wantsTls)})` : refusal.what;
  return withRejection({ ...refusal, what }, connection);
}

export async function dialWire(
  server: PooledServer,
  given: NatsOptions,
  settings: DialSettings,
): Promise<Attempt<WireConnection>> {
  const options = withCurrentLogin(given);
  const attempt = await dialInEitherOrder(server, options, settings);
  if (isConnection(attempt) || !settings.isLeaf || attempt.code !== 'DENIED') return attempt;
  if (!hasCredentials(options) || !hasCredentials(server)) return attempt;
  // `leafnodes.authorization` takes no token, and before 2.10.8 no nkey, so the port may need the login in its address.
  return dialInEitherOrder(server, { name: options.name, servers: options.servers, tls: options.tls }, settings);
}

async function dialInEitherOrder(
  server: PooledServer,
  options: NatsOptions,
  settings: DialSettings,
): Promise<Attempt<WireConnection>> {
  const isTlsFirst = options.tls?.handshakeFirst === true;
  const attempt = await dialAddresses(server, options, settings, (target) => openWire(target, isTlsFirst));
  if (isConnection(attempt) || !attempt.isOutOfOrder || !settings.isLeaf) return attempt;
  if (options.tls === undefined && !server.wantsTls) return attempt;
  // A leafnode port has its own `handshake_first`, which may differ from that of the client port.
  const other = await dialAddresses(server, options, settings, (target) => openWire(target, !isTlsFirst));
  return !isConnection(other) && other.isOutOfOrder ? attempt : other;
}
