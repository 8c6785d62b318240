/** Goal: `kvctl import --from-server` connects with the settings of a remote, and never with the cluster's login. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { kvctl } from '../../../../../support/fakes/fake-client.js';
import { inDirectory } from '../../../../../support/temporary-directory.js';

test('--from-server takes the name of a remote, or URLs', (t) =>
  inDirectory('import-source', async (directory) => {
    const old = { servers: ['tls://old:4222'], tls: { handshakeFirst: true } };
    const settings = { cluster: 'c', replication: 1, nodes: [{ id: 'n1' }], nats: { token: 'ours' }, remotes: { old } };
    const config = join(directory, 'cluster.config.json');
    writeFileSync(config, JSON.stringify(settings));
    const requests: object[] = [];
    for (const source of ['old', 'nats://other:4222']) {
      const args = ['--config', config, 'import', '--from-nats-kv', 'orders', '--from-server', source];
      const { code, err } = await kvctl(args, { onJetStream: (request) => requests.push(request) });
      t.is(code, 0, err);
    }
    t.like(requests[0], { servers: old.servers, config: { nats: old } });
    t.like(requests[1], { servers: ['nats://other:4222'], config: undefined });
  }));
