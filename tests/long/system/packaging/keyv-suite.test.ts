/**
 * Goal: `ringraft/keyv` passes Keyv's own test suite, with Keyv 5 and with Keyv 6. Method: the package, Keyv and the suite are installed into an
 * empty project, without the install script of the suite's SQLite. Vitest runs the suite with an application's login.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { npm, readJson, runCommand } from '../../../support/deployment/installed.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const suite = `import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import Keyv from 'keyv';
import { KeyvRingraft } from 'ringraft/keyv';
import { startTestCluster } from 'ringraft/testing';
import * as vitest from 'vitest';

const cluster = await startTestCluster({ nodes: 1, buckets: { cache: {} }, secure: { applications: { web: ['cache'] } } });
const store = await cluster.connect({ application: 'web', timeout: '60s' });
const adapter = (bucket = 'cache') => new KeyvRingraft(store, { bucket });
vitest.afterAll(() => cluster.stop(), 120_000);

keyvTestSuite(vitest, Keyv, adapter);
keyvIteratorTests(vitest, Keyv, adapter);

vitest.it('results, TTLs and errors are those that this Keyv expects', async ({ expect }) => {
  const isKeyv6 = process.env.KEYV === '6';
  const keyv = new Keyv(adapter(), { namespace: 'own' });
  expect(await keyv.setMany([{ key: 'a', value: 1, ttl: 3_600_000 }, { key: 'b', value: 2 }])).toEqual([true, true]);
  const { expiresAtMs } = await store.bucket('cache').exists(isKeyv6 ? 'keyv:own:a' : 'keyv:own:own:a');
  expect(Math.round((expiresAtMs - Date.now()) / 3_600_000)).toBe(1);
  expect(await keyv.hasMany(['a', 'c'])).toEqual([true, false]);
  expect(await keyv.deleteMany(['a', 'c'])).toEqual(isKeyv6 ? [true, false] : false);
  const denied = new Keyv(adapter('default'));
  const codes = [];
  denied.on('error', ({ code }) => codes.push(code));
  expect([await denied.get('a'), await denied.set('a', 1), codes]).toEqual([undefined, false, ['DENIED', 'DENIED']]);
});
`;

/** The suite is written for Keyv 5. In Keyv 6, `deleteMany` has one result for each key. */
const changedInKeyv6 = ['.deleteMany([keys]) with nonexistent keys resolves to false'];

type Report = { readonly testResults: readonly { assertionResults: readonly { title: string; status: string }[] }[] };

t.test("Keyv's test suite", (t) =>
  inDirectory('keyv-suite', async (directory) => {
    await npm(packageRoot(), 'run', 'pack', '--', directory);
    const { version } = readJson<{ version: string }>(join(packageRoot(), 'package.json'));
    writeFileSync(join(directory, 'package.json'), '{ "type": "module" }');
    writeFileSync(join(directory, 'keyv.test.js'), suite);
    const add = (...packages: string[]) =>
      npm(directory, 'install', '--prefer-offline', '--ignore-scripts', '--legacy-peer-deps', ...packages);
    await add(`./ringraft-${version}.tgz`, '@keyv/test-suite@2');
    for (const [line, expectedFailures] of [
      [5, []],
      [6, changedInKeyv6],
    ] as const) {
      await add(`keyv@${line}`);
      const report = join(directory, `report-${line}.json`);
      const vitest = [
        join('node_modules', 'vitest', 'vitest.mjs'),
        'run',
        '--testTimeout=120000',
        '--hookTimeout=120000',
      ];
      const reporters = ['--reporter=default', '--reporter=json', `--outputFile=${report}`];
      const output = await runCommand(directory, 'env', `KEYV=${line}`, process.execPath, ...vitest, ...reporters);
      const results = readJson<Report>(report).testResults.flatMap((file) => file.assertionResults);
      const failures = results.filter(({ status }) => status !== 'passed').map(({ title }) => title);
      t.ok(results.length >= 40, `${results.length} tests ran with Keyv ${line}`, output);
      t.same(failures, expectedFailures, `the failures with Keyv ${line}`, output);
    }
  }),
);
