/** Goal: the layering and tidiness rules hold, and their check can fail. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';

type File = { readonly path: string; readonly text: string };
type Checker = {
  check(files: readonly File[]): string[];
  foldersWithoutIndex(files: readonly File[]): string[];
  readTree(): readonly File[];
};

const checker = (await import(
  pathToFileURL(join(process.cwd(), 'scripts', 'lint', 'check-layers.mjs')).href
)) as Checker;

test('the source tree follows its rules', (t) => {
  t.true(checker.readTree().length > 100);
  t.deepEqual(checker.check(checker.readTree()), []);
  t.deepEqual(checker.foldersWithoutIndex(checker.readTree()), []);
});

const breach = (path: string, text: string): string => checker.check([{ path, text }]).join('\n');

test('the check finds violations of the rules', (t) => {
  t.regex(breach('src/raft/a.ts', "import { x } from '../storage/wal/index.js';\n"), /src\/raft may import only base/);
  t.regex(breach('src/raft/a.ts', "import type { X } from '../storage/wal/index.js';\n"), /imports src\/storage\/wal/);
  t.regex(breach('src/node/multiraft/a.ts', "import { x } from '../../storage/wal/log.js';\n"), /past its index/);
  t.regex(breach('src/node/multiraft/a.ts', "import { connect } from 'nats';\n"), /only src\/protocol\/transport may/);
  t.regex(breach('src/node/multiraft/CamelCase.ts', ''), /kebab-case/);
  t.regex(breach('src/node/multiraft/a.ts', '\n'.repeat(801)), /more than 800 lines/);
  t.regex(breach('tests/harness/checker/a.ts', "import { x } from '../../../src/raft/index.js';\n"), /only src\/base/);
  t.regex(breach('src/tools/cli/a.ts', "import { x } from '../../node/cluster/index.js';\n"), /imports area node/);
  t.regex(breach('src/unknown/a.ts', ''), /no rule/);
  t.regex(
    breach('src/raft/a.ts', "const x = await import('../storage/wal/index.js');\n"),
    /imports src\/storage\/wal: not allowed/,
  );
  t.regex(breach('src/base/a.ts', "import { x } from '../../tests/support/x.js';\n"), /outside src/);
  t.regex(breach('src/kvd/a.ts', "import { x } from '../client/sdk/index.js';\n"), /imports src\/client\/sdk/);
  for (const call of ['Math.max(0, ...ages)', 'list.push(\n  ...rows,\n)', 'String.fromCharCode(...bytes)']) {
    t.regex(breach('src/base/a.ts', `${call};\n`), /a list the arguments of a call/, call);
  }
  // The samples are assembled from parts, so that this file does not break the rules itself.
  t.regex(breach('tests/unit/a.test.ts', ['test', "only('x', run);\n"].join('.')), /one test alone/);
  t.regex(breach('tests/unit/a.test.ts', "import test from 'ava';\n"), /imports ava directly/);
  for (const word of ['as a' + 'ny', '@ts-' + 'ignore', 'TO' + 'DO', 'FIX' + 'ME']) {
    t.regex(breach('src/base/a.ts', `x ${word};\n`), /a silenced type/, word);
  }
  t.deepEqual(checker.foldersWithoutIndex([{ path: 'src/raft/a.ts', text: '' }]), ['raft']);
  const cycle = checker.check([
    { path: 'src/protocol/wire/a.ts', text: "import { x } from '../../raft/index.js';\n" },
    { path: 'src/raft/b.ts', text: "import { x } from '../protocol/wire/index.js';\n" },
  ]);
  t.true(cycle.some((line) => line.includes('cycle of folders')));
});

test('a test draws only from the seed of TEST_SEED', (t) => {
  // Each sample is split at `|`, so that this file does not break the rules itself.
  const breachOf = (text: string, path = 'tests/unit/a.test.ts'): string => breach(path, text.replace('|', ''));
  for (const text of ["import fc from 'fast-|check';", "const fc = await import('fast-|check');"]) {
    t.regex(breachOf(text), /imports fast-check without a seed/, text);
    t.is(breachOf(text, 'tests/support/fast-check.ts'), '');
  }
  t.regex(breachOf('const at = Math.|random() * 10;'), /draws from Math/);
  for (const text of [
    'const seed = Date.|now() % 1000;',
    'const firstSeed = Number(given ?? Date.|now());',
    'run({ seed: process.|pid });',
    'seededRandom(performance.|now());',
  ]) {
    t.regex(breachOf(text), /makes a seed from the clock/, text);
  }
  t.regex(breachOf('const first = Number(process.env.FUZZ_|SEED ?? 1);'), /reads a seed from the environment/);
  t.is(breachOf("import { fc } from '../support/fast-check.js';\nconst seed = testSeed;\nconst at = Date.now();"), '');
  t.is(breachOf('const at = Math.|random();', 'tests/harness/measure/a.ts'), '');
});

test('a file may move within its module without a change of the rules', (t) => {
  t.is(breach('src/node/multiraft/new/a.ts', "import { x } from '../groups/b.js';\n"), '');
  t.is(breach('src/node/multiraft/groups/a.ts', "import { x } from '../new/b.js';\n"), '');
  t.is(breach('src/protocol/transport/new/a.ts', "import { connect } from 'nats';\n"), '');
  t.is(breach('src/kvd/a.ts', "import { x } from '../storage/engine/index.js';\n"), '');
});

test('files do not import each other in a cycle, even for types', (t) => {
  const breachesOf = (texts: Readonly<Record<string, string>>): string[] =>
    checker.check(Object.entries(texts).map(([name, text]) => ({ path: `src/raft/${name}`, text })));
  const chain = { 'a.ts': "import { b } from './b.js';", 'b.tsx': "export * from './c.js';" };
  t.deepEqual(breachesOf({ ...chain, 'c.ts': '' }), []);
  t.deepEqual(breachesOf({ ...chain, 'c.ts': "import type { A } from './a.js';" }), [
    'src: a cycle of files: src/raft/a.ts -> src/raft/b.tsx -> src/raft/c.ts -> src/raft/a.ts',
  ]);
  const replica = { 'replica.ts': "import { a } from './a.js';" };
  t.deepEqual(breachesOf({ ...replica, 'a.ts': "import type { R } from './replica.js';" }), [
    'src: a cycle of files: src/raft/replica.ts -> src/raft/a.ts -> src/raft/replica.ts',
  ]);
});

test('tests do not import each other in a cycle, except for types', (t) => {
  const breachesOf = (text: string): string[] =>
    checker.check([
      { path: 'tests/support/a.ts', text: "import { b } from './b.js';" },
      { path: 'tests/support/b.ts', text },
    ]);
  const cycle = 'tests: a cycle of files: tests/support/a.ts -> tests/support/b.ts -> tests/support/a.ts';
  t.deepEqual(breachesOf("import { a } from './a.js';"), [cycle]);
  t.deepEqual(breachesOf("import './a.js';"), [cycle]);
  t.deepEqual(breachesOf("import type { A } from './a.js';"), []);
});

test('the check accepts what the rules allow', (t) => {
  t.is(breach('src/base/a.ts', 'list.push({ ...row, id }, [...rows], size(...rows));\n'), '');
  t.is(breach('src/protocol/transport/index.ts', "export { connectNats } from './nats-bus.js';\n"), '');
  t.is(breach('src/node/multiraft/a.ts', "import { type Bus, lanes } from '../../protocol/transport/index.js';\n"), '');
  t.is(breach('tests/harness/chaos/a.ts', "import { connect } from 'nats';\n"), '');
  t.is(breach('tests/unit/host/a.test.ts', "import { openEngine } from '../../../src/storage/engine/index.js';\n"), '');
});
