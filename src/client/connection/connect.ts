/** How a program reaches a cluster: from its servers, its name and what a configuration says of both to a client. */
import { type Clock, type NodeId, type RingraftError, systemClock, systemRandom } from '../../base/index.js';
import type { ClusterConfig } from '../../protocol/config/index.js';
import { initHash } from '../../protocol/ring/index.js';
import {
  CredentialCheck,
  connectNats,
  type JetStreamEntry,
  type NatsOptions,
  readJetStreamBucket,
  tlsServersOf,
} from '../../protocol/transport/index.js';
import {
  type ChangePage,
  type ChangeReader,
  connectRequests,
  findCluster,
  type SiteReader,
  type Watched,
  Watcher,
} from '../api/index.js';
import { connectClient, type RingraftClient } from '../direct/index.js';

export type ConnectRequest = {
  /** How to log in, and other settings of NATS; undefined: the usual ones. */
  readonly config: Pick<ClusterConfig, 'nats'> | undefined;
  readonly servers: readonly string[];
  readonly cluster: string;
  readonly timeoutMs: number;
  /** Leaderless buckets: this node alone is asked. */
  readonly node?: NodeId | undefined;
};

const natsOptions = ({ config, servers, timeoutMs }: Omit<ConnectRequest, 'cluster'>): NatsOptions => ({
  ...config?.nats,
  servers,
  name: 'kvctl',
  connectTimeoutMs: timeoutMs,
});

/** When the certificates and the login that this connection depends on expire. */
export function checkCredentials({ config, servers }: Pick<ConnectRequest, 'config' | 'servers'>, clock: Clock) {
  const login = { ...config?.nats, servers };
  return new CredentialCheck(login, clock).run(tlsServersOf(login));
}

/** Every key of a key-value bucket of JetStream. */
export const readJetStream = (
  request: Omit<ConnectRequest, 'cluster'>,
  bucket: string,
): AsyncIterable<JetStreamEntry> => readJetStreamBucket(natsOptions(request), bucket);

export async function connect(request: ConnectRequest): Promise<RingraftClient> {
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

export type ReadingOptions = {
  /** Ends it. */
  readonly signal: AbortSignal;
  /** Called when the cluster has not answered several times in a row. It is asked again, for ever. */
  readonly onFailing: (error: RingraftError) => void;
};

/** The answers to one watcher, one after the other. */
export type Changes = Pick<ChangeReader, 'next' | 'confirm' | 'since' | 'close'>;

export type ChangesConnection = {
  read(watched: Watched, since: string | undefined): Changes;
  readForSite: (...args: Parameters<Watcher['readForSite']>) => Pick<SiteReader, 'next' | 'close'>;
  describe: Watcher['describe'];
  close(): Promise<void>;
};

/** `cluster` undefined: the one that is there. */
export type ChangesRequest = Omit<ConnectRequest, 'cluster'> & { readonly cluster: string | undefined };

/** A connection for watchers. It speaks on the public subjects alone, as applications may. */
export async function connectForChanges(
  request: ChangesRequest,
  onFailing?: ReadingOptions['onFailing'],
): Promise<ChangesConnection> {
  const { cluster, timeoutMs } = request;
  const bus = await connectNats(natsOptions(request), ['client']);
  try {
    const { prefix } = await findCluster(bus, systemClock, timeoutMs, cluster);
    const keys = connectRequests(bus, { prefix, timeoutMs });
    const parts = { bus, clock: systemClock, random: systemRandom, keys, ...(onFailing && { onFailing }) };
    const watcher = new Watcher({ ...parts, prefix: async () => prefix });
    const close = async (): Promise<void> => {
      watcher.close();
      await keys.close();
      await bus.close();
    };
    return {
      read: (watched, since) => watcher.read(watched, since),
      readForSite: (...args) => watcher.readForSite(...args),
      describe: (...args) => watcher.describe(...args),
      close,
    };
  } catch (error) {
    await bus.close();
    throw error;
  }
}

/** What there is, or has changed since a token, then each change, until the signal is aborted. */
export async function* readChanges(
  request: ConnectRequest,
  watched: Watched,
  since: string | undefined,
  { signal, onFailing }: ReadingOptions,
): AsyncGenerator<ChangePage> {
  const connection = await connectForChanges(request, onFailing);
  try {
    const changes = connection.read(watched, since);
    signal.addEventListener('abort', () => changes.close());
    while (!signal.aborted) yield await changes.next();
  } finally {
    await connection.close();
  }
}
