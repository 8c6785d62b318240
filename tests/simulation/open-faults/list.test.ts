/** Goal: the testing page lists exactly the tests that are expected to fail. Method: the page is compared with their sources. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../../src/base/index.js';

const read = (...path: string[]): string => readFileSync(join(packageRoot(), ...path), 'utf8');

const declaration = /^\s*test(?:\.serial)?\.failing\(/gm;

/** The tests of the runner have expected failures of their own. */
const files = readdirSync(join(packageRoot(), 'tests'), { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.test.ts') && !path.startsWith('harness/'))
  .map((path) => ({ path, declarations: read('tests', path).split(declaration).slice(1) }))
  .filter(({ declarations }) => declarations.length > 0);

test('the testing page has the command of every open fault, and of no other test', (t) => {
  const [section = ''] = /^## Open faults\n.*?^## /ms.exec(read('docs/internals/testing.md')) ?? [];
  const commands = [...section.matchAll(/^\|.*`npm test -- (\S+)` \|$/gm)].map(([, path]) => path);
  t.deepEqual(commands.sort(), files.map(({ path }) => path).sort());
});

test('every open fault runs in CI, and names the reason of its failure', (t) => {
  for (const { path, declarations } of files) {
    t.false(path.startsWith('long/'), path);
    for (const text of declarations) t.regex(text, /^\s*.*,\s*failsWith\(/, path);
  }
  t.pass();
});
