/**
 * A load process executes its parent's commands one at a time. It is a separate process so that the client's CPU time
 * can be measured apart from the servers'. It exits when its parent does.
 */
import { messageOf, RingraftError } from '../../../src/base/index.js';
import { connect, connectForChanges } from '../../../src/client/connection/index.js';
import { connectWire } from '../../../src/protocol/transport/index.js';
import { connectBare } from './bare/client.js';
import { connectEtcd } from './etcd/client.js';
import { type BucketCalls, JetStreamClient, messagesOn } from './jetstream/client.js';
import { loadDataset, runWorkload } from './jobs.js';
import type { Order, Report } from './load-protocol.js';
import { basePeerOf, type PeerClient, type Target } from './peer.js';
import { connectApplication } from './ringraft/application-client.js';
import { connectRingraft } from './ringraft/client.js';
import { connectPlain } from './ringraft/plain-client.js';

const progressEveryKeys = 10_000;

const connectBus = (url: string) => connectWire({ servers: [url], name: 'compare' }, ['client']);

/** nats.js is loaded only where it is measured. */
const connectBucket = async (url: string, usesNatsJs: boolean): Promise<BucketCalls> =>
  usesNatsJs ? (await import('./jetstream/nats-js.js')).connectNatsJs(url) : messagesOn(await connectBus(url));

async function connectTo({ peer: name, servers, configFile, usesNatsJs = false }: Target): Promise<PeerClient> {
  const peer = basePeerOf(name);
  switch (peer) {
    case 'plain':
      return connectPlain(servers, connectBus);
    case 'application':
      return connectApplication(servers, configFile as string);
    case 'bare':
      return connectBare(servers, connectBus);
    case 'ringraft':
      return connectRingraft(servers, connect, connectForChanges);
    case 'etcd':
      return connectEtcd(servers);
    case 'ordered':
    case 'jetstream':
    case 'jetstream-sync':
      return new JetStreamClient(await Promise.all(servers.map((url) => connectBucket(url, usesNatsJs))), {
        readsFromLeader: peer === 'jetstream-sync',
        hasLeadingServer: peer !== 'ordered',
      });
  }
}

const tell = (report: Report): void => {
  process.send?.(report);
};

let client: PeerClient | undefined;

async function obey(order: Order): Promise<void> {
  if (order.type === 'connect') {
    client = await connectTo(order.target);
    tell({ type: 'connected', routes: client.routes });
    return;
  }
  if (client === undefined) throw new RingraftError('CLOSED', 'not connected');
  if (order.type === 'run') {
    const counts = await runWorkload(client, order.job, (edge) => tell({ type: 'window', edge }));
    tell({ type: 'counted', counts });
    return;
  }
  await client.takeRoute(order.route);
  let loaded = 0;
  const counts = await loadDataset(client, order.dataset, (keys) => {
    loaded += keys;
    if (loaded < progressEveryKeys) return;
    tell({ type: 'progress', keys: loaded });
    loaded = 0;
  });
  tell({ type: 'counted', counts });
}

// The parent handles Ctrl-C, and ends this process when it is ready.
for (const name of ['SIGINT', 'SIGHUP'] as const) process.on(name, () => {});
process.on('disconnect', () => process.exit(0));
process.on('message', (order: Order) => {
  obey(order).catch((error: unknown) => {
    const isKnown = error instanceof RingraftError;
    tell({ type: 'failed', message: isKnown ? messageOf(error) : String((error as Error).stack ?? error) });
  });
});
