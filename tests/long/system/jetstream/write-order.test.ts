/**
 * Goal: however the receiver of JetStream writes changes, no write of a connection lands after a later one. A planned
 * change fails no write, and a crash gives no "no responders".
 * Method: three kvd processes with leaf links on three nats-servers. A connection at each server pipelines numbered puts
 * during each event. Standbys work differently from nats-server 2.10.23 on, so run it with a newer `NATS_SERVER` too.
 */
import { connect } from 'nats';
import t from '#tap';
import { leadingNodeOf, successorOf } from '../../../../src/protocol/wire/index.js';
import { leafPortConfig } from '../../../../src/tools/local-cluster/broker-cluster.js';
import { freePorts } from '../../../../src/tools/local-cluster/index.js';
import { meshConfigs } from '../../../harness/measure/cluster/nats-mesh.js';
import { TestCluster } from '../../../support/cluster.js';
import { startNatsServer } from '../../../support/nats/nats-server.js';
import { until } from '../../../support/until.js';
import { buckets, NumberedPuts } from './numbered-puts.js';

const domainPrefix = '$JS.rr.API.';
const sendEveryMs = 5;
const statusTimeoutMs = 2000;

const mesh = await meshConfigs(3);
const leaves = (await freePorts(3)).map((port) => leafPortConfig(port));
const [natsConfig = '', ...otherConfigs] = mesh.map(({ text }, at) => `${text}\n${leaves[at]?.text}`);
const cluster = await TestCluster.create({ shards: 4, natsConfig, settings: { buckets } });
const others = await Promise.all(otherConfigs.map((text) => startNatsServer(text)));
const urls = [cluster.nats, ...others].map(({ url }) => url);
const connections = await Promise.all(urls.map((servers) => connect({ servers, noAsyncTraces: true })));
t.teardown(async () => {
  await Promise.all(connections.map((connection) => connection.close()));
  await cluster.stop().finally(() => Promise.all(others.map((server) => server.stop())));
});

const running = new Set<string>();

/** Each node keeps to the server of its zone, so that every change of the receiver crosses a route. */
function start(node: string, url = urls[cluster.nodeIds.indexOf(node)] as string): void {
  const leafServers = `jetstreamLeafServers=${JSON.stringify(leaves.map((leaf) => leaf.url))}`;
  const settings = ['jetstreamDomain=rr', 'jetstreamDefault=true', leafServers];
  cluster.startNode(node, ['--nats', url, ...settings.flatMap((setting) => ['--set', setting])]);
  running.add(node);
}

async function end(node: string, signal: NodeJS.Signals): Promise<void> {
  running.delete(node);
  await cluster.signal(node, signal);
}

const monitored = (page: string): Promise<string[]> =>
  Promise.all(mesh.map(async ({ monitorPort }) => (await fetch(`http://127.0.0.1:${monitorPort}/${page}`)).text()));

await until('the servers have formed a mesh', async () =>
  (await monitored('varz')).every((text) => JSON.parse(text).remotes === 2),
);
for (const node of cluster.nodeIds) start(node);
await cluster.untilSettled();
const client = await cluster.client();

const untilOneReceiver = (): Promise<string> =>
  until('one node receives, which is the leading node if there is one', async () => {
    const statuses = await Promise.all([...running].map((node) => client.admin.nodeStatus(node, statusTimeoutMs)));
    const [receiver, rival] = statuses.filter(({ counters }) => counters.jetstreamReceiver === 1);
    const leading = leadingNodeOf((await client.map(statusTimeoutMs)).map) ?? receiver?.nodeId;
    return rival === undefined && receiver?.nodeId === leading && leading;
  });

const untilStandby = () =>
  until('a standby has subscribed', async () => (await monitored('leafz?subs=1')).join().includes('"$KV.'));

let events = 0;

/** `act` may call `untilServed`, which waits until each connection has had many further puts acknowledged. */
function check(
  name: string,
  kind: 'planned' | 'failure',
  act: (receiver: string, untilServed: () => Promise<unknown>) => Promise<unknown>,
): void {
  t.test(name, async (t) => {
    for (const node of cluster.nodeIds) if (!running.has(node)) start(node);
    await cluster.untilSettled();
    const receiver = await untilOneReceiver();
    await untilStandby();
    const event = events++;
    const writers = connections.map(
      (connection, at) => new NumberedPuts(connection, (event + at) % 2 === 0 ? domainPrefix : '', `${event}.${at}`),
    );
    const untilServed = () =>
      Promise.all(
        writers.map(({ puts }) => {
          const from = puts.length;
          return until('puts succeed', () => puts.slice(from).filter(({ outcome }) => outcome === 'ok').length > 200);
        }),
      );
    let turn = 0;
    const sending = setInterval(() => writers[turn++ % writers.length]?.sendRun(), sendEveryMs);
    try {
      await untilServed();
      if (kind === 'failure') for (const writer of writers) writer.expectOutage();
      await act(receiver, untilServed);
      await untilOneReceiver();
      await untilStandby();
      await untilServed();
    } finally {
      clearInterval(sending);
    }
    const puts = writers.flatMap((writer) => writer.puts);
    await until('every put has ended', () => puts.every(({ outcome }) => outcome !== undefined));
    const errors: Record<string, number> = {};
    for (const { outcome = '' } of puts) if (outcome !== 'ok') errors[outcome] = (errors[outcome] ?? 0) + 1;
    t.comment(`${receiver} to ${await untilOneReceiver()}: ${puts.length} puts, errors ${JSON.stringify(errors)}`);
    for (const writer of writers) t.same((await writer.violations(client)).slice(0, 10), [], 'the history is in order');
    if (kind === 'planned') t.same(errors, {}, 'no put fails');
    else t.equal(errors['no responders'], undefined, 'every put finds a subscriber');
  });
}

async function set(setting: string): Promise<void> {
  await cluster.output('cluster', 'set', setting);
}

async function setLeaders(mode: string): Promise<void> {
  await set(`leaders=${mode}`);
  await until(`leaders are ${mode}`, async () => ((await client.map()).map.leadership?.mode ?? 'spread') === mode);
  await cluster.untilSettled();
}

for (const [mode, next] of [
  ['packed', 'spread'],
  ['spread', 'packed'],
] as const) {
  check(`${mode}: the receiver stops`, 'planned', (receiver) => end(receiver, 'SIGTERM'));
  check(`${mode}: the receiver is killed`, 'failure', (receiver) => end(receiver, 'SIGKILL'));
  check(`${mode}: the receiver freezes and thaws`, 'failure', async (receiver, untilServed) => {
    const { child } = cluster.nodeOf(receiver);
    child.kill('SIGSTOP');
    await untilServed().finally(() => child.kill('SIGCONT'));
    await cluster.untilSettled();
  });
  check(`leaders become ${next}`, 'planned', () => setLeaders(next));
}

check('the node that is neither receiver nor standby begins to lead', 'planned', async (_, untilServed) => {
  for (let round = 0; round < 4; round++) {
    const { map } = await client.map();
    const third = map.nodes.find(({ id }) => id !== leadingNodeOf(map) && id !== successorOf(map));
    await set(`leaderZones=${third?.zone}`);
    await until('it receives', async () => (await untilOneReceiver()) === third?.id);
    await untilStandby();
    await untilServed();
  }
});

check('the receiver is drained', 'planned', async (receiver) => {
  const at = cluster.nodeIds.indexOf(receiver);
  cluster.markAsJoining('spare', `z${at + 1}`);
  start('spare', urls[at]);
  await cluster.untilLogged('spare', '"serving"');
  await cluster.output('node', 'drain', receiver, '--wait');
  await end(receiver, 'SIGTERM');
});
