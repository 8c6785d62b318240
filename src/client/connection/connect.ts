/** Connects to a cluster over NATS, given its servers, its name and the NATS settings of a configuration. */
import { type Clock, type NodeId, type RingraftError, systemClock, systemRandom } from '../../base/index.js';
import type { ClusterConfig } from '../../protocol/config/index.js';
import { initHash } from '../../protocol/ring/index.js';
import {
  type Bus,
  CredentialExpiryCheck,
  connectNats,
  gather,
  type JetStreamStream,
  type NatsOptions,
  openJetStreamStream,
  type StreamAddress,
  tlsServersOf,
} from '../../protocol/transport/index.js';
import {
  adminSubject,
  clusterIdOf,
  establishedMapOf,
  everyCluster,
  managerSubject,
  noClusterId,
  parseNodeResponse,
} from '../../protocol/wire/index.js';
import {
  type ChangePage,
  type ChangeReader,
  connectRequests,
  findCluster,
  findClusters,
  findPublicObstacle,
  type PublicObstacle,
  type SiteReader,
  WatchClient,
  type WatchedKeyRange,
} from '../api/index.js';
import type { KeyClient } from '../core/index.js';
import { connectClient, type DirectClient } from '../direct/index.js';

export type ConnectRequest = {
  /** The login and other NATS settings; undefined for the defaults. */
  readonly config: Pick<ClusterConfig, 'nats'> | undefined;
  readonly servers: readonly string[];
  readonly cluster: string;
  readonly timeoutMs: number;
  /** If set, all operations on leaderless buckets go to this node. */
  readonly node?: NodeId | undefined;
};

const natsOptions = ({ config, servers, timeoutMs }: Omit<ConnectRequest, 'cluster'>): NatsOptions => ({
  ...config?.nats,
  servers,
  name: 'kvctl',
  connectTimeoutMs: timeoutMs,
});

/** Checks when the certificates and the login that this connection depends on expire. */
export function checkCredentials({ config, servers }: Pick<ConnectRequest, 'config' | 'servers'>, clock: Clock) {
  const login = { ...config?.nats, servers };
  return new CredentialExpiryCheck(login, clock).run(tlsServersOf(login));
}

/** Opens the stream of a JetStream key-value bucket. */
export const openJetStream = (
  request: Omit<ConnectRequest, 'cluster'>,
  address: StreamAddress,
): Promise<JetStreamStream> => openJetStreamStream(natsOptions(request), address, request.timeoutMs);

export async function connect(request: ConnectRequest): Promise<DirectClient> {
  const { cluster, timeoutMs, node } = request;
  await initHash();
  const bus = await connectNats(natsOptions(request), ['client']);
  try {
    return await connectClient(bus, { cluster, timeoutMs, node, ownsBus: true });
  } catch (error) {
    await bus.close();
    throw error;
  }
}

export async function findServingClusterIds(request: ConnectRequest, waitMs: number): Promise<readonly string[]> {
  const bus = await connectNats(natsOptions(request), ['client']);
  return discoverClusterIds(bus, systemClock, request.cluster, waitMs).finally(() => bus.close());
}

/** Returns those of the founding nodes that run. Until all of them do, they serve no map, and respond only to this request. */
export async function findRunningFounders(
  request: ConnectRequest,
  founders: readonly NodeId[],
): Promise<readonly NodeId[]> {
  const bus = await connectNats(natsOptions(request), ['client']);
  const ask = (founder: NodeId): Promise<NodeId[]> =>
    gather(bus, systemClock, {
      subject: adminSubject(request.cluster, founder),
      payload: Buffer.from('{"op":"founding"}'),
      timeoutMs: request.timeoutMs,
      parse: parseNodeResponse,
      waitMsAfter: () => 0,
    }).then(([response]) => (response?.founding === undefined ? [] : [founder]));
  return (await Promise.all(founders.map(ask)).finally(() => bus.close())).flat();
}

export async function checkPublicSubjects(
  request: ConnectRequest,
  bucket: string,
): Promise<PublicObstacle | undefined> {
  const bus = await connectNats(natsOptions(request), ['client']);
  return findPublicObstacle(bus, systemClock, { ...request, bucket }).finally(() => bus.close());
}

/** Returns the sorted names of the clusters on the servers. An application's permissions suffice. */
export async function findClusterNames(request: Omit<ConnectRequest, 'cluster'>): Promise<readonly string[]> {
  const bus = await connectNats(natsOptions(request), ['client']);
  const clusters = await findClusters(bus, systemClock, request.timeoutMs, everyCluster).finally(() => bus.close());
  return [...new Set(clusters.map(({ cluster }) => cluster))].sort();
}

export type ReadChangesOptions = {
  /** Stops the reading. */
  readonly signal: AbortSignal;
  /** Called when the cluster has not responded several times in a row. Retries continue indefinitely. */
  readonly onFailing: (error: RingraftError) => void;
};

/** The pages of one watch, in order. */
export type ChangePageReader = Pick<ChangeReader, 'next' | 'requestCatchUpCheck' | 'since' | 'close'>;

export type ChangesConnection = {
  openReader(watchTarget: WatchedKeyRange, since: string | undefined): ChangePageReader;
  openSiteReader: (...args: Parameters<WatchClient['openSiteReader']>) => Pick<SiteReader, 'next' | 'close'>;
  describe: WatchClient['describe'];
  close(): Promise<void>;
};

/** If `cluster` is undefined, service discovery finds the only cluster. */
export type ChangesConnectRequest = Omit<ConnectRequest, 'cluster'> & { readonly cluster: string | undefined };

/** Opens a connection for watches and keys. It uses only the public subjects, so an application's permissions suffice. */
export async function connectForChanges(
  request: ChangesConnectRequest,
  onFailing?: ReadChangesOptions['onFailing'],
): Promise<ChangesConnection & { readonly keyClient: KeyClient }> {
  const { cluster, timeoutMs } = request;
  const bus = await connectNats(natsOptions(request), ['client']);
  try {
    const binding = await findCluster(bus, systemClock, timeoutMs, cluster);
    const { prefix } = binding;
    const keyClient = connectRequests(bus, { prefix, timeoutMs }, binding);
    const watcherDeps = { bus, clock: systemClock, random: systemRandom, keyClient, ...(onFailing && { onFailing }) };
    const watcher = new WatchClient({ ...watcherDeps, prefix: async () => prefix, binding: () => binding });
    const close = async (): Promise<void> => {
      watcher.close();
      await keyClient.close();
      await bus.close();
    };
    return {
      keyClient,
      openReader: (watchTarget, since) => watcher.openReader(watchTarget, since),
      openSiteReader: (...args) => watcher.openSiteReader(...args),
      describe: (...args) => watcher.describe(...args),
      close,
    };
  } catch (error) {
    await bus.close();
    throw error;
  }
}

/** Yields the existing keys, or the changes since a token, and then each new change until the signal is aborted. */
export async function* readChanges(
  request: ConnectRequest,
  watchTarget: WatchedKeyRange,
  resumeToken: string | undefined,
  { signal, onFailing }: ReadChangesOptions,
): AsyncGenerator<ChangePage> {
  const connection = await connectForChanges(request, onFailing);
  try {
    const reader = connection.openReader(watchTarget, resumeToken);
    signal.addEventListener('abort', () => reader.close());
    while (!signal.aborted) yield await reader.next();
  } finally {
    await connection.close();
  }
}

const remoteTimeoutMs = 5000;

/**
 * The connection settings of another cluster. `remote` is a name under `remotes` in the configuration, or a list of
 * servers.
 */
export function remoteConnectRequest({ remotes }: ClusterConfig, remote: string): ChangesConnectRequest {
  const nats = remotes[remote];
  const servers = nats?.servers ?? remote.split(',');
  return { config: nats && { nats }, servers, cluster: undefined, timeoutMs: remoteTimeoutMs };
}

/**
 * Finds all clusters of one name that have a majority. A client hears only the manager that responds first. Returns the
 * ids of the clusters whose managers respond within `waitMs`, sorted.
 */
async function discoverClusterIds(bus: Bus, clock: Clock, cluster: string, waitMs: number): Promise<readonly string[]> {
  const maps = await gather(bus, clock, {
    subject: managerSubject(cluster),
    payload: Buffer.from('{"op":"map"}'),
    timeoutMs: waitMs,
    joinsParts: true,
    ignoresDenial: true,
    parse: (message) => establishedMapOf(parseNodeResponse(message)),
  });
  return [...new Set(maps.map((map) => clusterIdOf(map) ?? noClusterId))].sort();
}
