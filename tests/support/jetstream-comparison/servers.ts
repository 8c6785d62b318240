/** The two kinds of server that the comparison talks to. Both use the same nats-server program, and stop with the test. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type JetStreamManager, jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { TestCluster } from '../cluster.js';
import { readyCluster } from '../cluster.js';
import { leafListen, startNatsServer } from '../nats/nats-server.js';
import { until } from '../until.js';
import { logLines } from '../wordings.js';

type Test = { teardown(end: () => Promise<void>): unknown };

export type ComparedServer = {
  readonly url: string;
  readonly manager: JetStreamManager;
  readonly version: string;
  /** Whether the release of nats-server is older than 2.10. */
  readonly isBefore210: boolean;
};

async function connectTo(t: Test, url: string): Promise<ComparedServer> {
  const connection = await connect({ servers: url });
  t.teardown(() => connection.close());
  const manager = await until('JetStream answers', () => jetstreamManager(connection, { timeout: 60_000 }));
  const version = connection.info?.version ?? '';
  return { url, manager, version, isBefore210: /^2\.\d\./.test(version) };
}

export async function startJetStream(t: Test): Promise<ComparedServer> {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-jetstream-'));
  const nats = await startNatsServer(`jetstream { store_dir: ${JSON.stringify(directory)} }`);
  t.teardown(async () => {
    await nats.stop();
    rmSync(directory, { recursive: true, force: true });
  });
  return connectTo(t, nats.url);
}

export async function startRingraft(t: Test): Promise<ComparedServer & { readonly cluster: TestCluster }> {
  const cluster = await readyCluster(t, {
    inProcess: true,
    shards: 2,
    natsConfig: `leafnodes { ${leafListen} }`,
    settings: ({ leafAddress }) => ({
      jetstreamDefault: true,
      jetstreamManagesBuckets: true,
      jetstreamLeafServers: [`nats://${leafAddress}`],
    }),
  });
  const lines = [logLines.servedWithoutDomain, logLines.consumersServed];
  await until('every node serves', () =>
    cluster.nodeIds.every((id) => lines.every((line) => cluster.logOf(id).includes(line))),
  );
  return { ...(await connectTo(t, cluster.nats.url)), cluster };
}
