/**
 * Goal: expiry times and the times of backups follow the cluster's clock. Method: kvctl runs with a wall clock that is
 * an hour ahead or behind, and the test's own clock is that of the nodes.
 */
import { join } from 'node:path';
import t from '#tap';
import { TestCluster } from '../../support/cluster.js';
import { kvctl } from '../../support/kvctl.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';

const hourMs = 3_600_000;
const ttlMs = hourMs / 2;
/** Far above the duration of any command, and far below the clock's error. */
const toleranceMs = hourMs / 6;

const cluster = await TestCluster.start({ inProcess: true, nodes: 1, shards: 1 });
t.teardown(() => cluster.stop());
const client = await cluster.client();

for (const [direction, wallOffsetMs] of Object.entries({ ahead: hourMs, behind: -hourMs })) {
  t.test(`kvctl's clock is an hour ${direction}`, async (t) => {
    const output = async (args: readonly string[], input = ''): Promise<string> => {
      const { code, stdout, stderr } = await cluster.kvctl(args, { wallOffsetMs, input });
      t.equal(code, 0, stderr);
      return String(stdout);
    };
    const isNear = (actualMs: number | undefined, expectedMs: number, what: string) =>
      t.ok(Math.abs((actualMs ?? 0) - expectedMs) < toleranceMs, `${what}: ${actualMs} is about ${expectedMs}`);
    const expiryOf = async (key: string, bucket = 'default') => (await client.get(bucket, key))?.expiresAtMs;
    const expiresAtMs = Date.now() + ttlMs;

    await client.put('default', 'session', 'x', { ttlMs });
    isNear(Number(await output(['ttl', 'session', '-o', 'raw'])), ttlMs, 'ttl');

    await output(['set', `${direction}-set`, 'x', 'PXAT', String(expiresAtMs)]);
    isNear(await expiryOf(`${direction}-set`), expiresAtMs, 'PXAT');

    const records = [
      { key: `${direction}-absolute`, value: 'x', expiresAtMs },
      { key: `${direction}-relative`, value: 'x', ttlMs },
    ];
    await output(['import'], records.map((record) => `${JSON.stringify(record)}\n`).join(''));
    for (const { key } of records) isNear(await expiryOf(key), expiresAtMs, `import of ${key}`);

    const directory = join(cluster.directory, direction);
    const { takenAtMs } = JSON.parse(await output(['backup', 'create', directory, '-o', 'json']));
    isNear(takenAtMs, Date.now(), 'the time of a backup');
    await output(['backup', 'restore', directory, 'default', '--as', direction]);
    isNear(await expiryOf('session', direction), expiresAtMs, 'restore');
  });
}

t.test("an import warns once if it converts expiry times without the cluster's time", async (t) => {
  const secured = await SecureCluster.start(['--app', 'shop:default.eu.>'], ['--nodes', '1', '--shards', '1']);
  t.teardown(() => secured.stop());
  const warningCount = async (expiry: object, ...options: string[]) => {
    const input = ['eu.a', 'eu.b'].map((key) => `${JSON.stringify({ key, value: 'x', ...expiry })}\n`).join('');
    const args = ['--config', secured.configOf('app-shop'), '--timeout', '60s', 'import', ...options];
    const { code, stderr } = await kvctl(args, { input });
    t.equal(code, 0, stderr);
    return stderr.split("this machine's clock").length - 1;
  };
  const expiresAtMs = Date.now() + ttlMs;
  t.equal(await warningCount({ expiresAtMs }), 1);
  t.equal(await warningCount({ expiresAtMs: 1 }), 1, 'keys are dropped as expired');
  t.equal(await warningCount({ expiresAtMs }, '--prefix', 'eu.'), 0);
  t.equal(await warningCount({ ttlMs }), 0);
  t.equal(await warningCount({}), 0);
});
