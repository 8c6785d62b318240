/**
 * Goal: `kvctl check` gives the right verdict on a real cluster, and leaves it as it was.
 * Method: a secured cluster of three nodes with a nats-server each. Each check runs until its progress lines show the
 * state that the test needs, and is then ended with a signal.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import t from '#tap';
import { readState } from '../../../src/tools/local-cluster/state.js';
import { kvctlPath } from '../../support/cluster.js';
import { freePort } from '../../support/free-port.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { until } from '../../support/until.js';

const cluster = await SecureCluster.start(
  ['--app', 'shop:orders'],
  ['--topology', 'clustered', '--nodes', '3', '--shards', '2'],
);
t.teardown(() => cluster.stop());

const output = (...args: string[]): Promise<string> => cluster.output(...args, '-t', '60s');

const bucketNames = async (): Promise<readonly string[]> =>
  JSON.parse(await output('bucket', 'ls', '-o', 'json')).buckets.map(({ name }: { name: string }) => name);

await output('put', '-b', 'orders', 'order-1', 'tea');
const initialBuckets = await bucketNames();

/** The operations of the seconds in which none failed and no client stalled. */
const undisturbedCount = (lines: string): number =>
  [...lines.matchAll(/(\d+) ok, 0 failed, 0 unknown(?!; stalled)/g)].reduce((sum, [, count]) => sum + Number(count), 0);

function startCheck(...args: string[]) {
  const command = ['--state-dir', cluster.stateDirectory, 'check', '--duration', '10m', '--rate', '90', ...args];
  const child = spawn(process.execPath, [kvctlPath, ...command], { stdio: ['ignore', 'pipe', 'pipe'] });
  t.teardown(() => void child.kill('SIGKILL'));
  const closed = once(child, 'close');
  let [stdout, stderr] = ['', ''];
  child.stdout.on('data', (bytes: Buffer) => {
    stdout += bytes;
  });
  child.stderr.on('data', (bytes: Buffer) => {
    stderr += bytes;
  });
  /** Waits for a condition on the progress lines that are printed from now on. */
  const untilLines = async (description: string, condition: (lines: string) => boolean): Promise<void> => {
    const start = stderr.length;
    await until(description, () => child.exitCode !== null || condition(stderr.slice(start)));
    if (child.exitCode !== null) throw new Error(`the check has ended: ${stderr}`);
  };
  return {
    untilProgress: (pattern: RegExp) => untilLines(`the check prints ${pattern}`, (lines) => pattern.test(lines)),
    /** That many operations include writes of every workload. */
    untilServed: () => untilLines('all clients are served', (lines) => undisturbedCount(lines) >= 150),
    async interrupt(signal: NodeJS.Signals = 'SIGINT') {
      child.kill(signal);
      const [code] = await closed;
      return { code, stdout, stderr };
    },
  };
}

t.test('it passes across a partition, shows the client that was cut off, and leaves only the old data', async (t) => {
  const check = startCheck('--wait', '5m');
  await check.untilServed();
  await output('fault', 'isolate', 'n1', '--detach');
  await check.untilProgress(/ [1-9]\d* ok, .*; stalled: c1\n/);
  await output('fault', 'heal');
  await check.untilServed();
  const { code, stdout, stderr } = await check.interrupt('SIGTERM');
  t.equal(code, 0, stdout + stderr);
  t.match(stdout, /^Errors: \d+ [A-Z_]+/m);
  t.match(stdout, /^Passed: .*\n$/m);
  t.same(await bucketNames(), initialBuckets);
  t.equal(await output('get', '-b', 'orders', 'order-1'), 'tea');
  t.equal((await output('count', '-b', 'orders')).trim(), '1');
});

t.test('reads at level one fail it in a partition, and it ends while that lasts', async (t) => {
  const check = startCheck('--consistency', 'one', '--wait', '5m');
  await check.untilServed();
  await output('fault', 'isolate', 'n1', '--detach');
  await check.untilProgress(/violations? so far/);
  const { code, stdout, stderr } = await check.interrupt();
  await output('fault', 'heal');
  t.equal(code, 1, stdout + stderr);
  t.match(stdout, /^ {2}\S+ s to \S+ s {2}c\d {2}read \(one\): .*maybe stale/m);
  const violationCount = Number(/^Failed: (\d+) violations?\./m.exec(stdout)?.[1]);
  t.ok(violationCount > 0);
  t.equal(Number(/^Not shown: (\d+) more/m.exec(stdout)?.[1] ?? 0), Math.max(0, violationCount - 3));
  t.same(await bucketNames(), initialBuckets);
});

t.test('the result says how many clients could not connect', async (t) => {
  const { brokers } = readState(cluster.stateDirectory) ?? { brokers: [] };
  const servers = `${brokers[1]?.url},tls://127.0.0.1:${await freePort()}`;
  const { stdout } = await cluster.kvctl(
    'check',
    '--duration',
    '1s',
    '--server',
    servers,
    '-c',
    cluster.configOf('admin'),
  );
  t.match(stdout.toString(), /^1 client could not connect, and took no part\.$/m);
});

t.test('an application is told which login the check needs', async (t) => {
  const { code, stderr } = await cluster.kvctl('check', '-c', cluster.configOf('app-shop'), '-t', '60s');
  t.equal(code, 7);
  t.match(stderr, /needs an administrator's login/);
});

t.test('it leaves out a server that is down, prints JSON, and keeps its bucket on request', async (t) => {
  const urls = readState(cluster.stateDirectory)?.brokers.map(({ url }) => url) ?? [];
  await output('fault', 'broker-restart', 'n3', '--detach');
  const args = ['-s', urls.join(), '-c', cluster.configOf('admin'), '--duration', '1s', '--keep', '-o', 'json'];
  const { code, stdout, stderr } = await until('the check starts', async () => {
    const run = await cluster.kvctl('check', ...args);
    return run.stdout.length > 0 && run.stderr.match(/is left out/g)?.length === 1 && run;
  });
  await output('fault', 'heal');
  // A restarted server accepts clients before it has joined the others.
  await until('all servers reach each other', async () => {
    const { stdout } = await cluster.kvctl('fault', 'probe', '-o', 'json');
    return JSON.parse(stdout.toString()).every(({ reached }: { reached: boolean }) => reached);
  });
  const { verdict, bucket, bucketRemoved, clients } = JSON.parse(stdout.toString());
  // On a slow machine, one second may be too short for a write of every workload.
  t.equal(verdict, code === 0 ? 'passed' : 'inconclusive');
  t.match(stderr, /client c3 is left out/);
  t.same([bucketRemoved, clients.map(({ name }: { name: string }) => name)], [false, ['c1', 'c2']]);
  t.ok((await bucketNames()).includes(bucket));
});

t.test('without a majority at the end it is inconclusive, and names the bucket that remains', async (t) => {
  const check = startCheck('--wait', '1s');
  await check.untilServed();
  await output('fault', 'split', 'n1 | n2 | n3', '--detach');
  await check.untilProgress(/ 0 ok, /);
  const { code, stdout, stderr } = await check.interrupt();
  t.equal(code, 8, stdout + stderr);
  t.match(stdout, /final reads or retries did not succeed.*\nInconclusive: /s);
  t.match(stderr, /bucket (check-\d+) could not be removed. Remove it with `kvctl bucket rm \1`/);
});
