/** Goal: an import that was interrupted, killed or met a dead node ends with the content of the file once it is repeated. */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { kvctlPath, TestCluster } from '../support/cluster.js';
import { hangGuardMs } from '../support/hang-guard.js';

t.setTimeout(hangGuardMs);

const records = 60_000;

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

/** The keys whose stored value is not that of the file, or that the file lacks. */
async function differences(cluster: TestCluster, version: string): Promise<readonly string[]> {
  const [stored, wanted] = [await contentOf(cluster), new Map(recordsOf(version))];
  return [...new Set([...stored.keys(), ...wanted.keys()])].filter((key) => stored.get(key) !== wanted.get(key));
}

t.test('a repeated import stores the file after an interrupt, a kill or a dead node', async (t) => {
  const cluster = await TestCluster.start({ shards: 8, timeoutMs: 60_000 });
  t.teardown(() => cluster.stop());
  const client = await cluster.client();
  const path = join(cluster.directory, 'users.ndjson');
  const start = () => {
    const child = spawn(process.execPath, [kvctlPath, ...cluster.target, '-t', '60s', 'import', path], {
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    t.teardown(() => child.kill('SIGKILL'));
    const said: string[] = [];
    child.stderr.on('data', (bytes: Buffer) => said.push(bytes.toString()));
    const ended = new Promise<{ code: number | null; err: string }>((resolve) =>
      child.on('close', (code) => resolve({ code, err: said.join('') })),
    );
    return { child, ended };
  };
  /** Waits until some of this version is stored, but not yet all. */
  const untilUnderWay = async (version: string): Promise<void> => {
    for (;;) {
      const found = await client.get('default', 'user/3000');
      if (found?.value.toString().startsWith(version) === true) return;
      await sleep(2);
    }
  };

  writeFileSync(path, linesOf(recordsOf('first')));
  const interrupted = start();
  await untilUnderWay('first');
  interrupted.child.kill('SIGINT');
  const { code, err } = await interrupted.ended;
  t.equal(code, 130, err);
  const line = Number(/--from-line (\d+) goes on/.exec(err)?.[1]);
  t.ok(line > 1 && line <= records, err);
  const rest = await cluster.kvctl(['import', path, '--from-line', String(line)]);
  t.equal(rest.code, 0, rest.stderr);
  t.strictSame(await differences(cluster, 'first'), [], 'what was before that line had been stored');

  writeFileSync(path, linesOf(recordsOf('second')));
  const killed = start();
  await untilUnderWay('second');
  killed.child.kill('SIGKILL');
  await killed.ended;
  const again = start();
  await untilUnderWay('second');
  await cluster.signal('n2', 'SIGKILL');
  const repeated = await again.ended;
  t.equal(repeated.code, 0, repeated.err);
  t.strictSame(await differences(cluster, 'second'), []);
});
