/**
 * Goal: a cluster of real nodes grows, shrinks and replaces lost nodes while a client writes, and loses nothing.
 * Method: kvd with and without --join, admin commands to the manager, polling its view until the work is done, and a
 * final read of every key.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { ClusterView, ManagerRequest, NodeView, ShardStatus } from '../../../src/protocol/wire/index.js';
import { kvdPath, readyCluster, runProgram, TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const shards = 8;
const buckets = ['default', 'other'];
/** More than a node's log keeps before it is trimmed, so that later nodes need snapshots. */
const bulkValues = 45;
const bulkBytes = 400_000;

type Written = Map<string, string>;
const keyOf = (bucket: string, key: string): string => `${bucket} ${key}`;

async function put(client: DirectClient, written: Written, bucket: string, key: string, value: string) {
  await client.put(bucket, key, value);
  written.set(keyOf(bucket, key), value);
}

async function load(client: DirectClient, written: Written, count: number): Promise<void> {
  const names = Array.from({ length: count }, (_, at) => `before/${at}`);
  await Promise.all(buckets.flatMap((bucket) => names.map((name) => put(client, written, bucket, name, name))));
  for (let at = 0; at < bulkValues; at += 9) {
    const some = Array.from({ length: 9 }, (_, part) => `${(at + part) % 18}`);
    await Promise.all(some.map((key) => put(client, written, 'other', `bulk/${key}`, `${at} `.padEnd(bulkBytes, key))));
  }
}

/** Writes one key after another until told to stop. A failed write fails the test. */
function keepWriting(client: DirectClient, written: Written): () => Promise<number> {
  let running = true;
  let count = 0;
  const writer = async (name: string): Promise<void> => {
    for (let at = 0; running; at++, count++) {
      await put(client, written, buckets[at % 2] as string, `${name}/${at}`, `${at}`);
      await sleep(10);
    }
  };
  const writers = Promise.all(['a', 'b', 'c', 'd'].map(writer));
  return async () => {
    running = false;
    await writers;
    return count;
  };
}

async function missing(client: DirectClient, written: Written): Promise<readonly string[]> {
  const wrong: string[] = [];
  const names = [...written.keys()];
  for (let at = 0; at < names.length; at += 200) {
    await Promise.all(
      names.slice(at, at + 200).map(async (name) => {
        const [bucket = '', key = ''] = name.split(' ');
        const found = await client.get(bucket, key);
        if (found?.value.toString() !== written.get(name)) wrong.push(name);
      }),
    );
  }
  return wrong;
}

async function viewOf(client: DirectClient): Promise<ClusterView> {
  const response = await client.admin.manage({ op: 'view' });
  if ('view' in response) return response.view;
  throw new Error(JSON.stringify(response));
}

const isVoting = ({ role, leaderNode }: ShardStatus): boolean =>
  (role === 'leader' || role === 'follower') && leaderNode !== null;
const nodeIn = (view: ClusterView, id: string): NodeView | undefined => view.nodes.find((node) => node.id === id);
/** A quarter of the shards' replicas is six; balance leaves one more or less. */
const hasItsShare = (node: NodeView | undefined): boolean =>
  node !== undefined && node.replicas >= 5 && node.liveness === 'alive';
const isQuiet = ({ moves, waitingMoves }: ClusterView): boolean => moves.length === 0 && waitingMoves === 0;

async function untilView(
  cluster: TestCluster,
  client: DirectClient,
  what: string,
  matches: (view: ClusterView) => boolean,
): Promise<ClusterView> {
  let view = await viewOf(client);
  try {
    await until(what, async () => {
      view = await viewOf(client);
      return matches(view);
    });
    return view;
  } catch (error) {
    const logs = view.nodes.map(({ id }) => cluster.logOf(id)).join('\n');
    throw new Error(`${JSON.stringify(view, null, 1)}\n${logs}`, { cause: error });
  }
}

t.test(
  'pitfall 40: a node joins, another is drained and stopped while clients write, and nothing is lost',
  async (t) => {
    const cluster = await readyCluster(t, { shards, inProcess: true });
    const client = await cluster.client();
    const written: Written = new Map();
    await load(client, written, 300);
    const order = (request: ManagerRequest) => client.admin.manage(request, 60_000);

    const stopWriting = keepWriting(client, written);
    cluster.joinNode('n4', ['--zone', 'z4']);
    const grown = await untilView(
      cluster,
      client,
      'n4 has its share',
      (view) => isQuiet(view) && hasItsShare(nodeIn(view, 'n4')),
    );
    t.same(nodeIn(grown, 'n4')?.zone, 'z4');
    t.same(
      grown.nodes.map(({ replicas }) => replicas).reduce((sum, count) => sum + count, 0),
      3 * (shards + 1),
    );
    const status = await client.admin.nodeStatus('n4');
    t.ok((status.counters.snapshotsInstalled ?? 0) > 0, 'the logs of the others do not go back to the beginning');

    t.match(await order({ op: 'drain', node: 'n2' }), { done: true });
    t.match(await order({ op: 'drain', node: 'n2' }), { done: true }, 'said twice');
    const drained = await untilView(
      cluster,
      client,
      'n2 is drained',
      (view) => nodeIn(view, 'n2')?.condition === 'drained',
    );
    t.match(nodeIn(drained, 'n2'), { replicas: 0, leaving: 0 });
    t.equal(await cluster.signal('n2', 'SIGTERM'), 0);
    const acknowledged = await stopWriting();
    t.ok(acknowledged > 100, `writes went on: ${acknowledged}`);
    t.same(await missing(client, written), []);

    await cluster.signal('n1', 'SIGKILL');
    t.same(await missing(client, written), [], 'n3 and n4 are a majority of every shard');
    cluster.startNode('n1');

    // What n2 gets now comes from leaders one of which is n4, which has no configuration file.
    cluster.startNode('n2');
    t.match(await order({ op: 'recommission', node: 'n2' }), { done: true });
    await untilView(cluster, client, 'n2 has its share', (view) => isQuiet(view) && hasItsShare(nodeIn(view, 'n2')));
    await untilView(cluster, client, 'all are alive', ({ nodes }) =>
      nodes.every(({ liveness }) => liveness === 'alive'),
    );
    await cluster.signal('n4', 'SIGKILL');
    t.same(await missing(client, written), [], 'and n2 with n1 and n3');
    const history = await order({ op: 'history', limit: 100 });
    const kinds = 'changes' in history ? history.changes.map(({ kind }) => kind) : [];
    t.equal(kinds.at(-1), 'founded');
    for (const kind of ['nodeJoined', 'moveBegan', 'moveDone', 'nodeChanged'] as const)
      t.ok(kinds.includes(kind), kind);
  },
);

t.test('a bootstrap node whose data directory is gone comes back empty and is rebuilt under new ids', async (t) => {
  const cluster = await readyCluster(t, { shards: 4, inProcess: true });
  const client = await cluster.client();
  const written: Written = new Map();
  const numbers = Array.from({ length: 100 }, (_, at) => at);
  await Promise.all(buckets.flatMap((bucket) => numbers.map((at) => put(client, written, bucket, `k${at}`, `${at}`))));
  const data = join(cluster.directory, 'data', 'n3');
  await cluster.signal('n3', 'SIGKILL');
  await cluster.nodeOf('n3').exited;
  rmSync(data, { recursive: true });

  const args = ['--config', cluster.configPath, '--node', 'n3', '--log-format', 'json'];
  const reshaped = await runProgram(kvdPath, [...args, '--set', 'shards=5']);
  t.equal(reshaped.code, 2, 'the cluster that is there has other shards');
  t.match(reshaped.stdout.toString(), /shards is 5, but was 4 at bootstrap/);

  cluster.startNode('n3');
  const filled = await until('n3 is filled', async () => {
    const { shards: held } = await client.admin.nodeStatus('n3');
    return held.length === 5 && held.every(isVoting) && held;
  });
  t.ok(
    filled.every(({ replicaId }) => replicaId >= 65_536),
    'under ids that were never used',
  );
  t.match(cluster.logOf('n3'), 'n3 has no data and starts empty');
  await cluster.signal('n1', 'SIGKILL');
  t.same(await missing(client, written), [], 'n2 and n3 are a majority');
});

t.test('kvd --join keeps retrying if there is no such cluster, says so, and stops cleanly on request', async (t) => {
  const cluster = await TestCluster.create();
  t.teardown(() => cluster.stop());
  const node = cluster.joinNode('n4', ['--cluster', 'nowhere']);
  await cluster.untilLogged('n4', 'not admitted to the cluster yet');
  t.match(node.log.join(''), /"cluster":"nowhere".*no manager.*that name/);
  t.equal(await cluster.signal('n4', 'SIGTERM'), 0);
  t.match(node.log.join(''), '"msg":"stopped"');
});

t.test('a bootstrap node that waits for its peers stops cleanly on request', async (t) => {
  const cluster = await TestCluster.create();
  t.teardown(() => cluster.stop());
  const node = cluster.startNode('n1');
  await cluster.untilLogged('n1', logLines.waitingForFounders);
  t.match(node.log.join(''), logLines.waitingForFounders);
  t.equal(await cluster.signal('n1', 'SIGTERM'), 0);
  t.ok(existsSync(join(cluster.directory, 'data', 'n1', 'identity.json')));
});

t.test('invalid flags of --join are usage errors, each with its reason', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const refused: readonly (readonly [readonly string[], RegExp])[] = [
    [['--join', '--node', 'n4'], /--join requires --cluster/],
    [
      ['--join', '--node', 'n4', '--cluster', 'test', '--weight', 'much'],
      /--weight must be a number above 0, not much/,
    ],
    [['--join', '--node', 'n4', '--cluster', 'test', '--weight', '0'], /--weight must be a number above 0, not 0/],
    [['--join', '--node', 'n4', '--cluster', 'test', '--zone', 'A b'], /zone: .* 63 lower-case/],
    [['--join', '--node', 'N 4', '--cluster', 'test'], /id: .* 63 lower-case/],
    [['--join', '--cluster', 'test'], /--node is required/],
    [['--node', 'n4', '--cluster', 'test'], /--cluster.* --join/],
    [['--node', 'n4', '--zone', 'z'], /--zone.* --join/],
  ];
  for (const [flags, said] of refused) {
    const { code, stderr } = await runProgram(kvdPath, [...flags, '--data', directory], { cwd: directory });
    t.equal(code, 2, flags.join(' '));
    t.match(stderr, said, flags.join(' '));
  }
});
