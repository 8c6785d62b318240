/**
 * Goal: two clusters on one prefix or JetStream domain never answer for each other in silence.
 * Method: real clusters with the same node names share one NATS account, and start and stop in turn.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectToNats, type NatsConnection } from 'nats';
import t, { type Test } from '#tap';
import { findClusterNames } from '../../../src/client/connection/index.js';
import { connect } from '../../../src/index.js';
import { metricsText } from '../../../src/protocol/metrics/index.js';
import { nodePermissions } from '../../../src/tools/security/permissions.js';
import { readyCluster, type TestCluster, type TestClusterOptions } from '../../support/cluster.js';
import { leafListen, startNatsServer } from '../../support/nats/nats-server.js';
import {
  checkCalls,
  checkWatches,
  keysIn,
  natsConfigWith,
  openStore,
  startNodes,
  stopNodes,
  untilStatusSays,
  userEntry,
} from '../../support/real-cluster/two-clusters.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const small = { nodes: 1, shards: 1, inProcess: true } as const;

async function startNamed(t: Test, options: TestClusterOptions): Promise<TestCluster> {
  const cluster = await readyCluster(t, { ...small, ...options });
  await (await cluster.client()).put('default', 'owner', cluster.name);
  return cluster;
}

/** The different responses to many equal requests. */
async function responsesTo(connection: NatsConnection, subject: string): Promise<string[]> {
  const requests = Array.from({ length: 100 }, () => connection.request(subject, '', { timeout: 60_000 }));
  return [...new Set((await Promise.all(requests)).map((response) => response.string()))].sort();
}

t.test('two clusters on one prefix', async (t) => {
  const live = await startNamed(t, { name: 'live', nodes: 3, natsConfig: natsConfigWith() });
  const application = await openStore(t, live, 'application');
  const rehearsal = await startNamed(t, { name: 'rehearsal', sharedNats: live.nats });
  const owners = () => responsesTo(application.connection, 'kv.get.default.owner');

  await t.test('the second leaves the prefix to the first, also after a restart, and says why', async (t) => {
    t.strictSame(await owners(), ['live']);
    await stopNodes(rehearsal);
    await startNodes(rehearsal);
    t.strictSame(await owners(), ['live']);
    const reason = 'this cluster does not serve kv.>, because cluster live does';
    await rehearsal.untilLogged('n1', reason);
    t.equal(await untilStatusSays(rehearsal, reason), 1);
    await untilStatusSays(live, 'cluster rehearsal waits for kv.>');
    await until('the first is healthy', async () => (await live.kvctl(['status', '--check'])).code === 0);
  });

  await t.test('the second works for direct clients, and refuses an application by name', async (t) => {
    const administrator = await openStore(t, rehearsal, 'administrator');
    await checkCalls(t, administrator, rehearsal, live, 'direct');
    await checkWatches(t, administrator, rehearsal);
    const { connection } = application;
    const inboxPrefix = '_INBOX.app.shop';
    await until('the application is told why', () =>
      connect({ connection, inboxPrefix, cluster: 'rehearsal', timeout: 500 }).then(
        () => t.fail('the application has connected'),
        ({ message }) => message.includes('because cluster live does'),
      ),
    );
    const unnamed = await connect({ connection, inboxPrefix, timeout: 60_000 });
    t.equal(String((await unnamed.bucket('default').get('owner'))?.value), 'live');
  });

  await t.test('the second mirrors a bucket of the first', async () => {
    await rehearsal.output('mirror', 'create', 'copy', '--from', live.nats.url, '--source', 'default');
    const client = await rehearsal.client();
    await until('the key is mirrored', async () => String((await client.get('copy', 'owner'))?.value) === 'live');
  });

  await t.test('the second begins once the first is gone, and refuses the clients of the first', async (t) => {
    await stopNodes(live);
    await rehearsal.untilLogged('n1', 'beginning to serve');
    await until('plain requests reach the second', async () => `${await owners()}` === 'rehearsal');
    await until('a write is refused', () =>
      application.store
        .bucket('default')
        .put('lost', 'v', { timeout: 500 })
        .then(
          () => t.fail('the write has succeeded'),
          ({ code, happened, message }) =>
            code === 'UNREACHABLE' && happened === 'no' && message.includes('cluster rehearsal responds'),
        ),
    );
    t.strictSame(await keysIn(rehearsal, 'lost'), []);
  });

  await t.test('when the first returns, both go on, and each names the other', async (t) => {
    await startNodes(live);
    await until('both respond', async () => `${await owners()}` === 'live,rehearsal');
    for (const [own, other] of [
      [live, rehearsal],
      [rehearsal, live],
    ] as const) {
      const problem = `cluster ${other.name} also serves kv.>`;
      t.equal(await untilStatusSays(own, problem), 1);
      await own.untilLogged('n1', problem);
      const status = await (await own.client()).admin.nodeStatus('n1');
      t.match(
        await metricsText([status]),
        new RegExp(`ringraft_subject_conflict{.*other_cluster="${other.name}",subjects="kv.>",state="shared".*} 1`),
      );
    }
  });

  await t.test('clients stay with their cluster', async (t) => {
    await checkCalls(t, application, live, rehearsal, 'first');
    await checkWatches(t, application, live);
    const second = await openStore(t, rehearsal, 'application');
    await checkCalls(t, second, rehearsal, live, 'second');
    await checkWatches(t, second, rehearsal);
    await checkWatches(t, await openStore(t, rehearsal, 'administrator'), rehearsal);
    const lock = await second.store.bucket('default').lock('job');
    const nextLock = second.store.bucket('default').lock('job');
    t.not((await keysIn(rehearsal, '{job}/')).length, 0);
    t.strictSame(await keysIn(live, '{job}/'), []);
    await lock.release();
    await (await nextLock).release();
  });
});

t.test('beside a waiting cluster', async (t) => {
  const options = { nodes: 3, settings: { buckets: [{ name: 'default', id: 1, announce: true }] } };
  const live = await startNamed(t, { name: 'live', ...options });
  await live.untilSettled();
  const rehearsal = await startNamed(t, { name: 'rehearsal', sharedNats: live.nats, ...options });
  await rehearsal.untilSettled();
  const connection = await connectToNats({ servers: live.nats.url });
  t.teardown(() => connection.close());

  await t.test('only the serving cluster announces changes', async (t) => {
    const subjects: string[] = [];
    connection.subscribe('kv-changed.>', { callback: (_error, { subject }) => subjects.push(subject) });
    await connection.flush();
    for (const cluster of [rehearsal, live]) await (await cluster.client()).put('default', cluster.name, 'v');
    await until('the change is announced', () => subjects.includes('kv-changed.default.live'));
    t.strictSame(subjects, ['kv-changed.default.live']);
  });

  await t.test('kvctl finds both clusters', async () => {
    const request = { config: undefined, servers: [live.nats.url], timeoutMs: 60_000 };
    await until('both respond', async () => `${await findClusterNames(request)}` === 'live,rehearsal');
  });

  await t.test('a node whose state is rebuilt does as its peers do', async (t) => {
    for (const cluster of [rehearsal, live]) {
      await cluster.signal('n3', 'SIGTERM');
      writeFileSync(join(cluster.dataDirectoryOf('n3'), 'state', 'CURRENT'), 'garbage');
      cluster.startNode('n3');
      await cluster.untilLogged('n3', '"serving"');
      await cluster.untilSettled();
    }
    t.strictSame(await responsesTo(connection, 'kv.get.default.owner'), ['live']);
    const { subjectConflicts = [] } = await (await live.client()).admin.nodeStatus('n3');
    t.notOk(subjectConflicts.some(({ state }) => state === 'withheld'));
    const statistics = await connection.request('$SRV.STATS.ringraft.live-n3', '', { timeout: 60_000 });
    const { endpoints } = statistics.json<{ endpoints: { name: string; num_requests: number }[] }>();
    t.ok(endpoints.some(({ name, num_requests }) => name === 'get' && num_requests > 0));
  });
});

t.test('sites whose link denies the prefix both serve it with detectSubjectConflicts off', async (t) => {
  const hubNats = await startNatsServer(`leafnodes { ${leafListen} }`);
  const remote = `{ url: "nats://${hubNats.leafAddress}", deny_imports: ["kv.>"], deny_exports: ["kv.>"] }`;
  const edgeNats = await startNatsServer(`leafnodes { remotes: [${remote}] }`);
  const hub = await startNamed(t, { name: 'hub', sharedNats: hubNats });
  await hub.untilSettled();
  const connection = await connectToNats({ servers: edgeNats.url });
  await until('discovery crosses the link', () => connection.request('$SRV.PING').catch(() => false));
  const edge = await startNamed(t, { name: 'edge', sharedNats: edgeNats });
  t.teardown(() => Promise.all([connection.close(), hubNats.stop(), edgeNats.stop()]));
  await edge.untilLogged('n1', 'set detectSubjectConflicts to false');

  await stopNodes(edge);
  const config = JSON.parse(readFileSync(edge.configPath, 'utf8'));
  writeFileSync(edge.configPath, JSON.stringify({ ...config, detectSubjectConflicts: false }));
  await startNodes(edge);
  t.strictSame(await responsesTo(connection, 'kv.get.default.owner'), ['edge']);
  for (const cluster of [hub, edge]) {
    const client = await cluster.client();
    await until(
      `${cluster.name} reports no conflict`,
      async () => !(await client.admin.nodeStatus('n1')).subjectConflicts,
    );
  }
});

t.test('a JetStream domain is withheld apart from the prefix', async (t) => {
  const live = await startNamed(t, { name: 'live', settings: { jetstreamDomain: 'shop' } });
  const sharedNats = live.nats;
  const sameDomain = { subjectPrefix: 'second', jetstreamDomain: 'shop' };
  const second = await startNamed(t, { name: 'second', sharedNats, settings: sameDomain });
  await startNamed(t, { name: 'third', sharedNats, settings: { jetstreamDomain: 'own' } });
  const connection = await connectToNats({ servers: sharedNats.url });
  t.teardown(() => connection.close());
  const ownersIn = (domain: string) =>
    responsesTo(connection, `$JS.${domain}.API.DIRECT.GET.KV_default.$KV.default.owner`);
  t.strictSame(await ownersIn('shop'), ['live']);
  t.strictSame(await ownersIn('own'), ['third']);
  t.strictSame(await responsesTo(connection, 'second.get.default.owner'), ['second']);
  t.equal(await untilStatusSays(second, 'does not serve $JS.shop.API.>, because cluster live does'), 1);
});

t.test('nodes find each other with logins that may not ask by service discovery', async (t) => {
  const users = ['live', 'second'].map((cluster) => {
    const { publish, subscribe } = nodePermissions({ cluster, subjectPrefix: 'kv' });
    return userEntry(cluster, { publish: publish.filter((subject) => !subject.startsWith('$SRV')), subscribe });
  });
  const start = async (name: string, options: TestClusterOptions): Promise<TestCluster> => {
    const settings: TestClusterOptions['settings'] = ({ url }) => ({
      nats: { servers: [url.replace('//', `//${name}:secret@`)], inboxPrefix: '_INBOX.node' },
    });
    return startNamed(t, { name, settings, ...options });
  };
  const live = await start('live', { natsConfig: natsConfigWith(...users) });
  const second = await start('second', { sharedNats: live.nats });
  const { connection } = await openStore(t, live, 'application');
  t.strictSame(await responsesTo(connection, 'kv.get.default.owner'), ['live']);
  await second.untilLogged('n1', 'because cluster live does');
  await live.untilLogged('n1', 'cluster second waits for kv.>');
  t.notMatch(live.logOf('n1'), /"level":"error"/);
});

t.test("a cluster that leaves JetStream's default subjects to another says so", async (t) => {
  const first = await startNamed(t, { name: 'first', settings: { jetstreamDefault: true } });
  await first.untilLogged('n1', logLines.servedWithoutDomain);
  const settings = { jetstreamDefault: true, subjectPrefix: 'kv2' };
  const second = await startNamed(t, { name: 'second', sharedNats: first.nats, settings });
  t.equal(await untilStatusSays(second, 'this cluster has left $JS.API.> to cluster first'), 1);
});
