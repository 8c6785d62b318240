/**
 * Goal: `kvctl up` after `kvctl down` restores the cluster, and a node can start when all are down.
 * Method: a real local cluster, bootstrapped with options that are not in its configuration file.
 */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { kvctlPath, type RunResult, runProgram } from '../../../support/cluster.js';
import { inDirectory } from '../../../support/temporary-directory.js';

type Kvctl = (...args: string[]) => Promise<RunResult>;

/** Runs kvctl in a separate directory with a configuration, and stops the cluster there afterwards. */
const inLocal = (work: (kvctl: Kvctl, directory: string) => Promise<void>): Promise<void> =>
  inDirectory('up-again', async (cwd) => {
    const nodes = ['n1', 'n2', 'n3'].map((id, at) => ({ id, zone: `z${at + 1}` }));
    writeFileSync(join(cwd, 'cluster.config.json'), JSON.stringify({ cluster: 'test', shards: 16, nodes }));
    const kvctl: Kvctl = (...args) => runProgram(kvctlPath, args, { cwd, env: { NATS_URL: '', KVCTL_TIMEOUT: '60s' } });
    try {
      await work(kvctl, cwd);
    } finally {
      await kvctl('down');
    }
  });

t.test('up, down, up: shards, nodes with their zones, engine and data are as they were', (t) =>
  inLocal(async (kvctl, directory) => {
    const ok = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await kvctl(...args);
      t.equal(code, 0, `kvctl ${args.join(' ')}: ${stderr}`);
      return stdout.toString();
    };
    const engine = { type: 'classic-level' };
    const path = join(directory, 'founding.json');
    writeFileSync(path, JSON.stringify({ cluster: 'mine', engine, nodes: [{ id: 'n1' }], replication: 1 }));
    await ok('up', '-c', path, '--nodes', '3', '--shards', '4');
    await ok('node', 'add', 'n4', '--zone', 'z9', '--wait');
    await ok('put', 'kept', 'value');
    const zones = async (): Promise<unknown> =>
      JSON.parse(await ok('node', 'ls', '-o', 'json')).nodes.map(({ id, zone }: { id: string; zone: string }) => [
        id,
        zone,
      ]);
    const before = await zones();
    await ok('down');
    const refused = await kvctl('up', '--shards', '8');
    t.equal(refused.code, 4);
    t.match(refused.stderr, /--shards 8: .* 4 shards/);
    await ok('up');
    t.equal(await ok('get', 'kept'), 'value');
    t.same(await zones(), before);
    t.same(before, [
      ['n1', 'z1'],
      ['n2', 'z2'],
      ['n3', 'z3'],
      ['n4', 'z9'],
    ]);
    t.equal(JSON.parse(await ok('shard', 'ls', '-o', 'json')).shards.length, 4);
  }),
);

t.test('up, down, up: a secured cluster is secured again', (t) =>
  inLocal(async (kvctl) => {
    t.equal((await kvctl('init', '--secure', 'keys')).code, 0);
    const first = await kvctl('up', '--secure', 'keys');
    t.equal(first.code, 0, first.stderr);
    t.equal((await kvctl('put', 'kept', 'value')).code, 0);
    await kvctl('down');
    const again = await kvctl('up');
    t.equal(again.code, 0, again.stderr);
    t.match(again.stdout.toString(), /^tls:/);
    t.equal((await kvctl('get', 'kept')).stdout.toString(), 'value');
  }),
);

t.test('where all nodes are dead one of them can be started, and then the others', (t) =>
  inLocal(async (kvctl) => {
    t.equal((await kvctl('up', '--shards', '2')).code, 0);
    t.equal((await kvctl('put', 'kept', 'value')).code, 0);
    for (const id of ['n1', 'n2', 'n3']) t.equal((await kvctl('node', 'stop', id, '--kill')).code, 0);
    for (const id of ['n1', 'n2']) {
      const { code, stdout, stderr } = await kvctl('node', 'start', id);
      t.equal(code, 0, stderr);
      t.match(stdout.toString(), new RegExp(`^${id} is running \\(process \\d+\\)\\n$`));
    }
    t.equal((await kvctl('get', 'kept')).stdout.toString(), 'value');
  }),
);

t.test('a node that cannot start does not take the others with it', (t) =>
  inLocal(async (kvctl, directory) => {
    t.equal((await kvctl('up', '--shards', '2')).code, 0);
    t.equal((await kvctl('put', 'kept', 'value')).code, 0);
    await kvctl('down');
    const data = join(directory, '.ringraft', 'data', 'n3');
    rmSync(data, { recursive: true });
    writeFileSync(data, 'no directory');
    const { code, stderr } = await kvctl('up');
    t.equal(code, 1);
    t.match(
      stderr,
      /^still running: n1, n2\. Check the cluster with `kvctl status`.*\nkvctl: UNREACHABLE: node n3 stopped/m,
    );
    t.equal((await kvctl('get', 'kept')).stdout.toString(), 'value');
  }),
);
