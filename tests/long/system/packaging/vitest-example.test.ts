/**
 * Goal: the Vitest example of docs/recipes.md passes, also beside other test files, in processes and in threads. Method: the package
 * and Vitest are installed into an empty project. (tests/documents runs the page's example for node:test.)
 */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { install, npm, readJson, runCommand } from '../../../support/deployment/installed.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const page = readFileSync(join(packageRoot(), 'docs', 'recipes.md'), 'utf8');
const [, example = ''] = /^```typescript\n([\s\S]*?)^```$/m.exec(page) ?? [];

const disposing = `import { existsSync } from 'node:fs';
import { startTestCluster } from 'ringraft/testing';
import { expect, test, vi } from 'vitest';

test('await using stops the cluster, whatever the timers do', { timeout: 120_000 }, async () => {
  vi.useFakeTimers();
  let directory = '';
  {
    await using cluster = await startTestCluster({ nodes: 1 });
    await cluster.reset();
    directory = cluster.directory;
    expect(existsSync(directory)).toBe(true);
  }
  expect(existsSync(directory)).toBe(false);
});
`;

t.test('the example passes with Vitest', (t) =>
  inDirectory('vitest', async (directory) => {
    await npm(packageRoot(), 'run', 'pack', '--', directory);
    const { version } = readJson<{ version: string }>(join(packageRoot(), 'package.json'));
    writeFileSync(join(directory, 'package.json'), '{ "type": "module" }');
    writeFileSync(join(directory, 'tsconfig.json'), '{ "compilerOptions": { "target": "es2022" } }');
    await install(directory, join(directory, `ringraft-${version}.tgz`));
    await install(directory, 'vitest@5');
    writeFileSync(join(directory, 'visits.test.ts'), example);
    writeFileSync(join(directory, 'disposing.test.ts'), disposing);
    const temporary = join(directory, 'tmp');
    mkdirSync(temporary);
    for (const pool of ['forks', 'threads']) {
      const vitest = [join('node_modules', '.bin', 'vitest'), 'run', `--pool=${pool}`, '--maxWorkers=2'];
      const { code, stdout, stderr } = await runCommand(
        directory,
        'env',
        `TMPDIR=${temporary}`,
        'NO_COLOR=1',
        ...vitest,
      );
      t.equal(code, 0, pool, { stdout, stderr });
      t.match(stdout, /Tests +3 passed \(3\)/);
      t.same(
        readdirSync(temporary).filter((name) => name.startsWith('ringraft-')),
        [],
      );
    }
  }),
);
