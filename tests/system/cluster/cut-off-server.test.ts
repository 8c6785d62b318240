/**
 * Goal: programs that know all nats-servers are served although one is cut off, and kvctl judges no node from
 * one side of a partition.
 * Method: three nodes that can use only their own server. The routes of n1's server are cut.
 */
import t from '#tap';
import { connect } from '../../../src/index.js';
import { TestCluster } from '../../support/cluster.js';
import { freePort } from '../../support/free-port.js';
import { kvctl } from '../../support/kvctl.js';
import { startNatsServer } from '../../support/nats/nats-server.js';
import { ProxiedMesh, serverNames } from '../../support/nats/proxied-mesh.js';
import { until } from '../../support/until.js';

const timeout = 60_000;
const cluster = await TestCluster.create({ shards: 2, inProcess: true });
const mesh = await ProxiedMesh.start(cluster.nodeIds);
t.teardown(() => cluster.stop().finally(() => mesh.stop()));
const urls = serverNames.map((name) => mesh.server(name).url);
const cutOffUrl = mesh.server('s1').url;

async function run(servers: readonly string[], ...args: string[]) {
  const { code, stdout, stderr } = await kvctl([
    '--cluster',
    'test',
    '-s',
    servers.join(),
    '--timeout',
    '60s',
    ...args,
  ]);
  return { code, text: `${stdout}${stderr}` };
}

/** A store chooses its first server by chance. */
async function connectAtCutOffServer(name: string) {
  return until('a store is at s1', async () => {
    const store = await connect({ servers: urls, name, timeout });
    if ((await mesh.connectionsOf(name)).some(({ server }) => server === 's1')) return store;
    await store.close();
    return until('its connection is gone', async () => (await mesh.connectionsOf(name)).length === 0).then(
      () => false as const,
    );
  });
}

for (const [index, id] of cluster.nodeIds.entries())
  cluster.startNode(id, mesh.nodeArgsOf(id, serverNames.slice(index, index + 1)));
await until('the cluster is healthy', async () => (await run(urls, 'status', '--check')).code === 0);

t.test('calls, a watch and a lock leave the small side', async (t) => {
  const [writer, reader] = [await connectAtCutOffServer('writer'), await connectAtCutOffServer('reader')];
  t.teardown(() => Promise.all([writer.close(), reader.close()]));
  const bucket = writer.bucket('default');
  const lock = await bucket.lock('job', { ttl: '30s' });
  await bucket.put('watched', 'before');
  const watch = reader.bucket('default').watch({ prefix: 'watched' })[Symbol.asyncIterator]();
  const untilWatched = async (value: string): Promise<void> => {
    while (String(((await watch.next()).value as { value?: unknown }).value) !== value);
  };
  await untilWatched('before');
  await Promise.all(mesh.pathsOf('s1').map((path) => path.kind === 'route' && path.refuse()));

  t.same(await Promise.all([1, 2, 3].map(async () => (await bucket.incr('count')).value)), [1, 2, 3]);
  await bucket.put('watched', 'after');
  await untilWatched('after');
  t.equal(lock.isHeld, true);
  await lock.release();
});

t.test('status asks through every server before it calls a node down', async (t) => {
  t.match((await run([cutOffUrl], 'status')).text, /^Down: n2 and n3 are down/, 'one server shows one side');
  for (let round = 0; round < 3; round++) {
    const { text } = await run(urls, 'status');
    t.match(text, /^Degraded: n1 /);
    t.match(text, /warning: n\d responds only through another nats-server, s\d/);
    t.notMatch(text, /is down|are down|cluster recover/);
  }
});

t.test('node ready names only the node that is cut off', async (t) => {
  for (let round = 0; round < 2; round++)
    t.match((await run(urls, 'node', 'ready')).text, /^n1 is not ready: .*\nn2 is ready\nn3 is ready/);
});

t.test('an export of what the replicas have reads from one side', async (t) => {
  for (let round = 0; round < 2; round++)
    t.match(await run(urls, 'export', '--consistency', 'one'), { code: 0, text: /count/ });
});

t.test('a forced recovery gives up the other side only with a further flag', async (t) => {
  const recover = ['cluster', 'recover', '--lost', 'n2,n3'];
  const refused = await run(urls, ...recover);
  t.match(refused.text, /CONFLICT: --lost names nodes that are still running: n2, n3/);
  const planned = await run(urls.toReversed(), ...recover, '--ignore-other-side');
  t.same([planned.code, planned.text.split('\n')[0]], [0, 'lost: n2, n3; surviving: n1']);
});

t.test('a forced recovery says which servers it has not asked', async (t) => {
  const recover = ['cluster', 'recover', '--lost', 'n2,n3'];
  t.match(await run([cutOffUrl], ...recover), { code: 0, text: /only one nats-server was asked about n2, n3/ });
  const withDeadServer = await run([cutOffUrl, `127.0.0.1:${await freePort()}`], ...recover);
  t.match(withDeadServer, { code: 0, text: /could not ask through nats-server 2 of 2: / });
  const closedServer = await startNatsServer('authorization { token: other }');
  t.teardown(() => closedServer.stop());
  const withRefusal = await run([cutOffUrl, closedServer.url], ...recover);
  t.match(withRefusal.text, /DENIED: could not ask through nats-server 2 of 2: .*--ignore-other-side/s);
  t.notMatch(withRefusal.text, /surviving: n1/);
});
