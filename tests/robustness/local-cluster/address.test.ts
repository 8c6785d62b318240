/**
 * Goal: a local cluster keeps its address over `down` and `up`, says so if it cannot, and keeps its abilities when it
 * is secured. Method: real processes. A free port stands in for 4222.
 */
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import { join } from 'node:path';
import { connect, nkeyAuthenticator } from 'nats';
import t from '#tap';
import {
  findNatsServer,
  type LocalProcesses,
  realSystem,
  startLocalCluster,
  systemProcesses,
} from '../../../src/tools/local-cluster/index.js';
import { inProject, smallClusterArgs } from '../../support/real-cluster/local-project.js';

t.test('the ports are kept while they are free, and a taken port is reported but not contacted', (t) =>
  inProject(async ({ kvctl, ports, defaultPort }) => {
    const first = await kvctl('up', ...smallClusterArgs);
    t.equal(first.out, `nats://127.0.0.1:${defaultPort}`);
    const before = ports();
    await kvctl('down');
    t.notMatch((await kvctl('up')).err, 'note:');
    t.same(ports(), before);
    await kvctl('down');

    let connections = 0;
    const other = createServer(() => connections++).listen(defaultPort, '127.0.0.1');
    await once(other, 'listening');
    const moved = await kvctl('up').finally(() => other.close());
    t.match(
      moved.err,
      `note: port ${defaultPort} is in use, so the cluster is at ${moved.out} instead of ${first.out}.`,
    );
    t.equal(connections, 0);
    await kvctl('down');
    t.equal((await kvctl('up', '--fresh', ...smallClusterArgs)).out, moved.out);
  }),
);

t.test('no node starts against a server that took the preferred port at the last moment', (t) =>
  inProject(async ({ cwd, ports, defaultPort }) => {
    const configPath = join(cwd, 'cluster.config.json');
    writeFileSync(configPath, JSON.stringify({ cluster: 'late', shards: 1, replication: 1, nodes: [{ id: 'n1' }] }));
    let connections = 0;
    const rival = createServer(() => connections++);
    let isTaken = false;
    const processes: LocalProcesses = {
      ...systemProcesses,
      start(command, args, logPath) {
        // Without a host name to look up, `listen` binds at once.
        if (command === findNatsServer(process.env) && !isTaken) rival.listen(defaultPort);
        isTaken = true;
        return systemProcesses.start(command, args, logPath);
      },
    };
    const preferredPorts = { client: [defaultPort], leaf: [] };
    const options = { configPath, stateDirectory: join(cwd, '.ringraft'), port: 0, fresh: true, preferredPorts };
    await startLocalCluster(options, process.env, { ...realSystem, processes }).finally(() => rival.close());
    t.not(ports()[0]?.[0], defaultPort);
    t.equal(connections, 0);
  }),
);

t.test('a cluster that is secured keeps its name, data, ports, large values and JetStream KV API', (t) =>
  inProject(async ({ cwd, kvctl, ports }) => {
    await kvctl('up', '--cluster', 'shop', ...smallClusterArgs);
    await kvctl('bucket', 'create', 'orders', '--kind', 'ordered');
    await kvctl('-b', 'orders', 'put', 'first', 'chairs');
    const before = ports();
    const init = await kvctl('init', '--secure', 'keys', '--app', 'shop:orders');
    t.match(init.err, 'note: if the cluster lacks these buckets, add them with `kvctl bucket create`: orders\n');
    await kvctl('down');
    const { out: url } = await kvctl('up', '--secure', 'keys');
    t.same(ports(), before);
    t.equal((await kvctl('-s', url, '-b', 'orders', 'get', 'first')).out, 'chairs');
    t.match((await kvctl('-c', 'keys/admin.config.json', 'node', 'start', 'n1')).out, 'n1 is already running');

    const seed = readFileSync(join(cwd, 'keys', 'app-shop.nk'), 'utf8').trim();
    const connection = await connect({
      servers: url,
      tls: { caFile: join(cwd, 'keys', 'ca.pem') },
      authenticator: nkeyAuthenticator(Buffer.from(seed)),
      inboxPrefix: '_INBOX.app.shop',
      reconnect: false,
    });
    try {
      const orders = await connection.jetstream({ timeout: 60_000 }).views.kv('orders', { bindOnly: true });
      await orders.put('large', Buffer.alloc(1 << 20, 'x'));
      t.equal((await orders.get('large'))?.value.length, 1 << 20);
      const keys: string[] = [];
      for await (const key of await orders.keys()) keys.push(key);
      t.same(keys, ['first', 'large']);
      for await (const entry of await orders.watch({ key: 'first' })) {
        t.equal(entry.string(), 'chairs');
        break;
      }
    } finally {
      await connection.close();
    }
    await kvctl('down');
    t.equal((await kvctl('up', '-c', 'keys/cluster.config.json', '--state-dir', '.ringraft')).out, url);
    await kvctl('down');
    t.not((await kvctl('up', '--secure', 'keys', '--port', '0')).out, url, '--port 0 is not the configured port');
  }),
);

t.test('a secured cluster can be partitioned, and keeps the port of each server', (t) =>
  inProject(async ({ cwd, kvctl, ports, defaultPort }) => {
    await kvctl('init', '--secure', 'keys', '--port', String(defaultPort));
    await kvctl('up', '--secure', 'keys', '--topology', 'clustered', '--shards', '1');
    const before = ports();
    t.equal(before[0]?.[0], defaultPort);
    const brokerConfig = join(cwd, '.ringraft', 'brokers', 'nats-n1.conf');
    t.equal(statSync(brokerConfig).mode & 0o777, 0o600);
    const routePort = /^cluster \{\n.*\n {2}listen: ".*:(\d+)"/m.exec(readFileSync(brokerConfig, 'utf8'))?.[1];
    const route = createConnection(Number(routePort), '127.0.0.1');
    const [greeting] = await once(route, 'data').finally(() => route.destroy());
    t.match(String(greeting), '"auth_required":true', 'a route needs a login');
    await kvctl('-c', 'keys/admin.config.json', 'put', 'k', 'v');
    t.match((await kvctl('fault', 'isolate', 'n3', '--detach')).out, /^seen: .*nats-n3 -> nats-n1/m);
    await kvctl('fault', 'heal');
    await kvctl('down');
    await kvctl('up', '--topology', 'clustered');
    t.same(ports(), before);
    t.equal((await kvctl('get', 'k')).out, 'v');
  }),
);
