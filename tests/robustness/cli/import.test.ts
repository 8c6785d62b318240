/**
 * Goal: an import that was interrupted, killed or met a dead node ends with the content of the file once it is repeated.
 * Method: the end of the input is held back until the fault has happened, so that no import can finish before it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough, type Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from '#tap';
import { kvctlPath, readyCluster, type TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const records = 18_000;
/** More than an import has in flight at once. */
const recordsBeforeFault = 13_000;

/** Some keys twice: the last one counts. */
function recordsOf(version: string): readonly (readonly [key: string, value: string])[] {
  return Array.from({ length: records }, (_, at) => [`user/${at % (records - 500)}`, `${version} ${at}`]);
}

const linesOf = (all: ReturnType<typeof recordsOf>): string =>
  all.map(([key, value]) => `${JSON.stringify({ key, value })}\n`).join('');

async function contentOf(cluster: TestCluster): Promise<Map<string, string>> {
  const path = join(cluster.directory, 'out.ndjson');
  const { code, stderr } = await cluster.kvctl(['export', path]);
  if (code !== 0) throw new Error(stderr);
  const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
  return new Map(
    lines.map((line) => {
      const { key, value } = JSON.parse(line) as { key: string; value: string };
      return [key, value];
    }),
  );
}

/** The first keys whose stored value is not that of the file, or that the file lacks. */
async function differences(cluster: TestCluster, version: string): Promise<readonly string[]> {
  const [stored, wanted] = [await contentOf(cluster), new Map(recordsOf(version))];
  return [...new Set([...stored.keys(), ...wanted.keys()])]
    .filter((key) => stored.get(key) !== wanted.get(key))
    .slice(0, 10);
}

t.test('a repeated import stores the file after an interrupt, a kill or a dead node', async (t) => {
  const cluster = await readyCluster(t, { shards: 8, inProcess: true });
  const client = await cluster.client();
  const path = join(cluster.directory, 'users.ndjson');
  const fromInput = ['import', '--format', 'ndjson'];
  const start = () => {
    const child = spawn(process.execPath, [kvctlPath, ...cluster.targetArgs, '-t', '60s', ...fromInput]);
    t.teardown(() => child.kill('SIGKILL'));
    // A killed import leaves its input unread.
    child.stdin.on('error', () => {});
    return { child, ended: Promise.all([once(child, 'exit'), text(child.stderr)]) };
  };
  /** Causes the fault when some of this version is stored, but not yet all. */
  const feed = async (input: Writable, version: string, fault: () => unknown): Promise<void> => {
    const revision = async () => (await client.get('default', 'user/3000'))?.revision;
    const [before, all] = [await revision(), recordsOf(version)];
    input.write(linesOf(all.slice(0, recordsBeforeFault)));
    await until('the import is under way', async () => (await revision()) !== before);
    await fault();
    input.end(linesOf(all.slice(recordsBeforeFault)));
  };

  writeFileSync(path, linesOf(recordsOf('first')));
  // A kvctl process exits two seconds after Ctrl-C, which on a slow machine is before it has printed the line.
  const [input, interrupt] = [new PassThrough(), new AbortController()];
  const interrupted = cluster.kvctl(fromInput, { input, signal: interrupt.signal });
  await feed(input, 'first', () => interrupt.abort());
  const { code, stderr: err } = await interrupted;
  t.equal(code, 130, err);
  const line = Number(/continue with --from-line (\d+)/.exec(err)?.[1]);
  t.ok(line > 1 && line <= records, err);
  const rest = await cluster.kvctl(['import', path, '--from-line', String(line)]);
  t.equal(rest.code, line <= 500 ? 8 : 0, rest.stderr);
  t.strictSame(await differences(cluster, 'first'), [], 'what was before that line had been stored');

  const killed = start();
  await feed(killed.child.stdin, 'second', () => killed.child.kill('SIGKILL'));
  await killed.ended;
  const again = start();
  await feed(again.child.stdin, 'second', () => cluster.signal('n2', 'SIGKILL'));
  const [[exitCode], stderr] = await again.ended;
  t.equal(exitCode, 8, stderr);
  t.match(stderr, /is partial: 500 rows dropped for a repeated key\n/);
  t.strictSame(await differences(cluster, 'second'), []);
});
