/**
 * Goal: kvctl connects only to the cluster that was named, or to the local one that it runs. Method: the tests run next
 * to this project's own cluster.config.json, which names no server; connections are recorded instead of made.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { writeState } from '../../../../../src/tools/local-cluster/state.js';
import { kvctl } from '../../../../support/fakes/fake-client.js';
import { FakeLocal } from '../../../../support/fakes/fake-local.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const env = {};

/** One command of every kind: keys, whole buckets, the manager, nodes, shards, benchmarks. */
const commands = [
  'put k v',
  'get k',
  'mget k',
  'del k',
  'incr k',
  'touch k --forever',
  'scan',
  'count',
  'import /dev/null',
  'export -',
  'bench -S 1',
  'status',
  'metrics n1',
  'ring',
  'ring plan --remove n3',
  'bucket ls',
  'bucket create b',
  'bucket rm b --yes',
  'cluster status',
  'cluster history',
  'cluster settings',
  'cluster set maxMoves=2',
  'node ls',
  'node drain n1',
  'node set n1 --weight 2',
  'shard ls',
  'shard info 1',
  'shard moves',
  'shard move 1 --from n1 --to n2',
  'shard transfer-leader 1 --to n2',
  'shard rebuild 1 --node n2',
];

test('with no local cluster and no named one, every command says what to do and connects to nothing', (t) =>
  inDirectory('nowhere', async (directory) => {
    for (const command of commands) {
      const argv = [...command.split(' '), '--state-dir', directory];
      const { code, err, out, requests } = await kvctl(argv, { env });
      t.is(code, 2, `kvctl ${command}: ${err}`);
      t.is(
        err,
        `kvctl: CONFIG: no cluster found (looked in ${directory}). Start one with \`kvctl up\`, or select one with --server or --config\n`,
      );
      t.is(out.length, 0);
      t.deepEqual(requests, []);
    }
  }));

test('a cluster name alone, or an empty NATS_URL, names no server; an empty --server is a mistake', (t) =>
  inDirectory('nowhere', async (directory) => {
    const where = ['--state-dir', directory, '--cluster', 'demo'];
    for (const options of [{ env }, { env: { NATS_URL: '' } }, { env: { NATS_URL: ' ,' } }]) {
      const { code, err, requests } = await kvctl(['put', 'k', 'v', ...where], options);
      t.is(code, 2);
      t.regex(err, /^kvctl: CONFIG: no cluster found /);
      t.deepEqual(requests, []);
    }
    const empty = await kvctl(['put', 'k', 'v', ...where, '--server', ''], { env: { NATS_URL: 'nats://a:1' } });
    t.is(empty.code, 2);
    t.is(empty.err, 'kvctl: --server must not be empty. Give a value, or leave it out\n');
    t.deepEqual(empty.requests, []);
  }));

test('a cluster that was stopped is named as such, with how to start it again', (t) =>
  inDirectory('stopped', async (directory) => {
    // What `kvctl down` leaves.
    writeFileSync(join(directory, 'cluster.config.json'), '{"cluster":"test","nodes":[{"id":"n1"}],"replication":1}');
    const { code, err, requests } = await kvctl(['put', 'k', 'v', '--state-dir', directory], { env });
    t.is(code, 2);
    t.regex(err, /^kvctl: CONFIG: the local cluster is stopped\. Start it with `kvctl up`, or select another .*\n$/);
    t.deepEqual(requests, []);
  }));

test('the ports of a local cluster whose processes died are no longer contacted', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  local.kill('nats-server');
  for (const argv of [['put', 'k', 'v'], ['status'], ['node', 'ls']]) {
    const { code, err, requests } = await local.run(argv);
    t.is(code, 1, argv.join(' '));
    t.regex(err, /^kvctl: UNREACHABLE: the local cluster is no longer running\. Start it with `kvctl up`,.*\n$/);
    t.deepEqual(requests, []);
  }
  const named = await local.run(['put', 'k', 'v'], { env: { NATS_URL: 'nats://a:1' } });
  t.is(named.code, 0, named.err);
  t.deepEqual(named.requests[0]?.servers, ['nats://a:1']);
});

test('only the running nats-servers of the local cluster are contacted', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  const { brokers, ...state } = local.recordedState;
  const gone = { name: 'nats-2', url: 'nats://127.0.0.1:4998', command: [], pid: 1, startTime: undefined };
  writeState(local.directory, { ...state, brokers: [gone, ...brokers] });
  const { code, err, requests } = await local.run(['put', 'k', 'v']);
  t.is(code, 0, err);
  t.deepEqual(requests[0]?.servers, ['nats://127.0.0.1:4999']);
});

test('the local cluster keeps the name it was started with, whatever the file in this directory says now', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  const { client, processes } = local;
  const { requests } = await kvctl(['put', 'k', 'v', '--state-dir', local.directory], { client, processes, env });
  t.like(requests[0], { cluster: 'test', servers: ['nats://127.0.0.1:4999'], config: undefined });
});

test('a named configuration of another cluster selects that cluster, whatever runs locally', (t) =>
  inDirectory('another', async (directory) => {
    const local = new FakeLocal();
    t.teardown(() => local.remove());
    const path = join(directory, 'other.json');
    writeFileSync(path, '{"cluster":"other","nats":{"servers":["nats://b:2"]},"nodes":[{"id":"n1"}],"replication":1}');
    const { client, processes } = local;
    const argv = ['put', 'k', 'v', '--config', path, '--state-dir', local.directory];
    const { requests } = await kvctl(argv, { client, processes, env });
    t.like(requests[0], { cluster: 'other', servers: ['nats://b:2'] });
  }));

test("a named configuration with the local cluster's name selects it only if it was started from that file", (t) =>
  inDirectory('same-name', async (directory) => {
    const local = new FakeLocal();
    t.teardown(() => local.remove());
    const write = (name: string, server: string): string => {
      const path = join(directory, name);
      const nodes = [{ id: 'n1' }];
      writeFileSync(path, JSON.stringify({ cluster: 'test', nats: { servers: [server] }, nodes, replication: 1 }));
      return path;
    };
    const source = write('mine.json', 'nats://usual:1');
    writeState(local.directory, { ...local.recordedState, source });
    for (const [path, server] of [
      [source, 'nats://127.0.0.1:4999'],
      [write('other.json', 'nats://b:2'), 'nats://b:2'],
      [write('copy.json', 'nats://127.0.0.1:4999'), 'nats://127.0.0.1:4999'],
    ] as const) {
      const { client, processes } = local;
      const argv = ['put', 'k', 'v', '--config', path, '--state-dir', local.directory];
      const { requests } = await kvctl(argv, { client, processes, env });
      t.deepEqual(requests[0]?.servers, [server], path);
    }
  }));

test('a named configuration selects the servers; one found in the directory gives only the cluster name', (t) =>
  inDirectory('named', async (directory) => {
    const path = join(directory, 'mine.json');
    writeFileSync(path, '{"cluster":"mine","nats":{"servers":["nats://b:2"]},"nodes":[{"id":"n1"}],"replication":1}');
    const named = await kvctl(['put', 'k', 'v', '--config', path], { env });
    t.like(named.requests[0], { cluster: 'mine', servers: ['nats://b:2'] });
    const where = ['--state-dir', directory, '--server', 'nats://a:1'];
    const lying = await kvctl(['put', 'k', 'v', ...where], { env });
    t.like(lying.requests[0], { cluster: 'demo', servers: ['nats://a:1'] });
  }));

test.serial('the login of a file that was found goes only to its own servers', (t) =>
  inDirectory('found', async (directory) => {
    const { cwd } = process;
    process.cwd = () => directory;
    try {
      const login = { user: 'shop', password: 'secret', credentialsFile: join(directory, 'shop.creds') };
      const nats = { servers: ['nats://localhost', 'tls://b:2'], ...login };
      writeFileSync(join(directory, 'cluster.config.json'), JSON.stringify({ cluster: 'shop', nats }));
      for (const [servers, isSent] of [
        ['nats://127.0.0.1:4222,tls://B:2', true],
        ['nats://localhost:4223', false],
        ['nats://localhost,nats://other', false],
        ['nats://b:2', false],
      ] as const) {
        const sentLogin = async (args: readonly string[], NATS_URL = '') => {
          const { requests, err } = await kvctl(['put', 'k', 'v', ...args], { env: { NATS_URL } });
          t.is(requests[0]?.cluster, 'shop', err);
          const { user, password, credentialsFile } = requests[0]?.config?.nats ?? {};
          return [user, password, credentialsFile].filter(Boolean);
        };
        const expected = isSent ? Object.values(login) : [];
        t.deepEqual(await sentLogin(['--server', servers]), expected, servers);
        t.deepEqual(await sentLogin([], servers), expected, servers);
        t.deepEqual(await sentLogin(['-c', 'cluster.config.json'], servers), Object.values(login), servers);
      }
    } finally {
      process.cwd = cwd;
    }
  }),
);

test('commands that need no cluster work without one', (t) =>
  inDirectory('nowhere', async (directory) => {
    for (const argv of [
      ['--help'],
      ['put', '--help'],
      ['completion'],
      ['--get-yargs-completions', 'kvctl', 'node', ''],
      ['ring', '--offline'],
      ['ring', 'plan', '--offline', '--add', 'n4:d'],
      ['down'],
    ]) {
      const { code, err, requests } = await kvctl([...argv, '--state-dir', directory], { env });
      t.is(code, 0, `kvctl ${argv.join(' ')}: ${err}`);
      t.deepEqual(requests, []);
    }
  }));
