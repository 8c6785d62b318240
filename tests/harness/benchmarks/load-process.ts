/**
 * A load process executes its parent's commands one at a time. It is a separate process so that the client's CPU time
 * can be measured apart from the servers'. It exits when its parent does.
 */
import { messageOf, packageRoot, RingraftError } from '../../../src/base/index.js';
import { connectWire } from '../../../src/protocol/transport/index.js';
import { connectBare } from './bare/client.js';
import { connectEtcd } from './etcd/client.js';
import { type BucketCalls, JetStreamPeerClient, rawBucketCalls } from './jetstream/client.js';
import { loadDataset, runWorkload } from './jobs.js';
import type { LoadCommand, LoadProcessReport } from './load-protocol.js';
import { basePeerOf, type PeerClient, type PeerTarget } from './peer.js';
import { connectApplication } from './ringraft/application-client.js';
import { connectRingraft } from './ringraft/client.js';
import { connectPlain } from './ringraft/plain-client.js';
import { importFrom } from './shared/build-clients.js';
import { hotKey } from './workload.js';

const progressIntervalKeys = 10_000;

const connectBus = (url: string) => connectWire({ servers: [url], name: 'compare' }, ['client']);

/** nats.js is loaded only where it is measured. */
const connectBucket = async (url: string, usesNatsJs: boolean): Promise<BucketCalls> =>
  usesNatsJs ? (await import('./jetstream/nats-js.js')).connectNatsJs(url) : rawBucketCalls(await connectBus(url));

async function connectTo(target: PeerTarget): Promise<PeerClient> {
  const { peer: name, servers, configFile, authorityPem, buildRoot = packageRoot(), usesNatsJs = false } = target;
  const peer = basePeerOf(name);
  switch (peer) {
    case 'plain':
      return connectPlain(servers, connectBus);
    case 'application':
      return connectApplication(servers, configFile as string, await importFrom(buildRoot, 'client/sdk'));
    case 'bare':
      return connectBare(servers, connectBus);
    case 'ringraft':
      return connectRingraft(
        servers,
        await importFrom(buildRoot, 'client/connection'),
        await importFrom(buildRoot, 'client/sdk'),
      );
    case 'etcd':
      return connectEtcd(servers, authorityPem);
    case 'ordered':
    case 'jetstream':
    case 'jetstream-sync':
      return new JetStreamPeerClient(await Promise.all(servers.map((url) => connectBucket(url, usesNatsJs))), {
        readsFromLeader: peer === 'jetstream-sync',
        hasLeadingServer: peer !== 'ordered',
      });
  }
}

const sendReport = (report: LoadProcessReport): void => {
  process.send?.(report);
};

let client: PeerClient | undefined;

async function execute(command: LoadCommand): Promise<void> {
  if (command.type === 'connect') {
    client = await connectTo(command.target);
    sendReport({ type: 'connected', routes: client.routes });
    return;
  }
  if (client === undefined) throw new RingraftError('CLOSED', 'not connected');
  if (command.type === 'run') {
    const counts = await runWorkload(client, command.job, (edge) => sendReport({ type: 'window', edge }));
    sendReport({ type: 'counted', counts });
    return;
  }
  if (command.type === 'read-hot-key') {
    const value = await client.get(hotKey, 'linearizable');
    sendReport({ type: 'hot-key', value: Number(Buffer.from(value ?? []).toString()) });
    return;
  }
  await client.useRoute(command.route);
  let loadedKeys = 0;
  const counts = await loadDataset(client, command.dataset, (keys) => {
    loadedKeys += keys;
    if (loadedKeys < progressIntervalKeys) return;
    sendReport({ type: 'progress', keys: loadedKeys });
    loadedKeys = 0;
  });
  sendReport({ type: 'counted', counts });
}

// The parent handles Ctrl-C, and ends this process when it is ready.
for (const name of ['SIGINT', 'SIGHUP'] as const) process.on(name, () => {});
process.on('disconnect', () => process.exit(0));
process.on('message', (command: LoadCommand) => {
  execute(command).catch((error: unknown) => {
    const isOperatingError = error instanceof RingraftError;
    sendReport({
      type: 'failed',
      message: isOperatingError ? messageOf(error) : String((error as Error).stack ?? error),
    });
  });
});
