/**
 * Goal: `kvctl status` names a node whose wall clock is wrong, and that node's public API and mirror follower go by the cluster's time.
 * Method: three real nodes that mirror a bucket of another cluster. Each node's clock in turn is a day ahead, since any node may be the follower.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { connectRequests } from '../../../src/client/api/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { readState } from '../../../src/tools/local-cluster/state.js';
import { readyCluster } from '../../support/cluster.js';
import { kvctl as inProcess } from '../../support/kvctl.js';
import { until } from '../../support/until.js';

const hourMs = 3_600_000;
const root = mkdtempSync(join(tmpdir(), 'ringraft wrong clock '));
const stateDirectory = join(root, '.ringraft');

async function kvctl(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await inProcess(['--state-dir', stateDirectory, '--timeout', '60s', ...args]);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${stderr}`);
  return stdout.toString();
}

t.teardown(async () => {
  await kvctl('down');
  rmSync(root, { recursive: true, force: true });
});

const ids = ['n1', 'n2', 'n3'];
const configPath = join(root, 'cluster.config.json');
writeFileSync(configPath, JSON.stringify({ cluster: 'second', shards: 1, nodes: ids.map((id) => ({ id, zone: id })) }));
await kvctl('--config', configPath, 'up', '--topology', 'clustered');
const urls = readState(stateDirectory)?.brokers.map(({ url }) => url) ?? [];
const source = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true });
await source.output('bucket', 'create', 'sessions');
await kvctl('mirror', 'create', 'sessions', '--from', source.nats.url);
await kvctl('put', 'own', 'v', '--ttl', '1h');

for (const [at, id] of ids.entries()) {
  await t.test(`the clock of ${id} is a day ahead`, async (t) => {
    const bus = await connectNats({ servers: urls.slice(at, at + 1), name: 'test' }, ['client']);
    const client = connectRequests(bus, { prefix: 'kv', ownsBus: true, timeoutMs: 60_000 });
    t.teardown(() => client.close());
    await kvctl('fault', 'clock-jump', id, '24h', '--detach');
    const warning = new RegExp(`warning: the clock of ${id} is .* ahead of the cluster's`);
    await until('kvctl status names the node', async () => warning.test(await kvctl('status')));

    // NATS chooses the node of each request.
    const request = () =>
      new Promise<number>((resolve) => {
        const replyTo = bus.newInbox();
        bus.subscribe('client', replyTo, ({ payload }) => resolve(Number(payload.toString())));
        bus.publish('client', 'kv.ttl.default.own', Buffer.alloc(0), { replyTo });
      });
    const ttlsMs = await Promise.all(Array.from({ length: 30 }, request));
    t.same(
      ttlsMs.filter((ttlMs) => !(ttlMs > hourMs / 2)),
      [],
      'every node reports the TTL that is left',
    );

    await source.output('put', '-b', 'sessions', id, 'v', '--ttl', '1h');
    await source.output('put', '-b', 'sessions', `after-${id}`, 'v');
    await until('the mirror has followed', async () => (await client.get('sessions', `after-${id}`)) !== undefined);
    t.ok(await client.get('sessions', id), 'the mirror has the key with a TTL');

    await kvctl('fault', 'heal');
    await until('the warning is gone', async () => !warning.test(await kvctl('status')));
  });
}
