/** Goal: an example is found where it stands, and what it prints is compared as a reader would. */
import test from '#ava';
import { examplesOf } from '../documents/blocks.js';
import { isSameText } from '../documents/printed.js';

const fenced = (language: string, ...lines: string[]): string => `\`\`\`${language}\n${lines.join('\n')}\n\`\`\``;

test('a session has commands, with what they print', (t) => {
  const page = [
    '# A page',
    '',
    fenced('console', '$ kvctl get a', 'one', '', 'two', '$ cat <<END', '> x', '> END', 'x'),
  ].join('\n');
  t.deepEqual(examplesOf(page), [
    {
      kind: 'session',
      commands: [
        { line: 4, text: 'kvctl get a', expectedOutput: ['one', '', 'two'] },
        { line: 8, text: 'cat <<END\nx\nEND', expectedOutput: ['x'] },
      ],
    },
  ]);
  t.throws(() => examplesOf('<!-- console\n$ kvctl put a\n-->'), { message: /^line 1: .*between-commands/ });
  t.throws(() => examplesOf(fenced('console', 'kvctl up')), { message: /^line 2: / });
  t.throws(() => examplesOf('```console\n$ kvctl up\n'), { message: /^line 1: .*no end/ });
});

test('a program goes on until the next import, and keeps the lines of the page', (t) => {
  const page = [
    fenced('ts', "import { connect } from 'ringraft';", 'const store = await connect();'),
    fenced('console', '$ kvctl status'),
    fenced('ts', 'console.log(store.name); // demo'),
    fenced('ts', "import { json } from 'ringraft';"),
    fenced('ts', '// session.ts', 'export const a = 1;'),
  ].join('\n');
  const [session, first, second, file] = examplesOf(page);
  t.is(session?.kind, 'session', 'a program runs where its last block stands');
  if (first?.kind !== 'program' || second?.kind !== 'program' || file?.kind !== 'file') return t.fail();
  t.deepEqual(first.expectedLogs, [{ line: 9, expectedOutput: 'demo' }]);
  t.is(first.text.split('\n')[8], 'console.log(store.name); // demo');
  t.is(second.line, 12);
  t.is(file.name, 'session.ts');
  t.throws(() => examplesOf(fenced('ts', 'store.close();')), { message: /begins with `import`/ });
});

test('a continued file has its earlier blocks, and no others', (t) => {
  const page = [
    fenced('ts', '// shop.mts', 'const a = 1;'),
    fenced('js', '// buy.mjs', 'const b = 2;'),
    fenced('ts', '// shop.mts, continued', 'const c = 3;'),
  ].join('\n');
  const file = examplesOf(page).at(-1);
  if (file?.kind !== 'file') return t.fail();
  t.is(file.name, 'shop.mts');
  t.deepEqual(file.text.match(/const \w/g), ['const a', 'const c']);
  t.throws(() => examplesOf(fenced('ts', '// shop.mts, continued')), { message: /no earlier block begins shop.mts/ });
});

const isSame = (said: string, printed: string): boolean => isSameText(said.split('\n'), printed.split('\n'));

test('figures and the width of columns may differ, words may not', (t) => {
  t.true(isSame('NODE  MEMORY\nn1    357.7 MB', 'NODE   MEMORY\nn3   1,024 KB'));
  t.true(isSame('started in 1.2 s at 127.0.0.1:4222', 'started in 900 ms at 127.0.0.1:39017'));
  t.true(isSame('2026-12-23T05-02-11Z: 1 key', '2026-12-30T01-32-49Z-2: 1 key'));
  t.false(isSame('n1 is up', 'n1 is down'));
  t.false(isSame('2 nodes', 'nodes'));
  t.false(isSame('one', 'one\ntwo'));
  t.false(isSame('one\ntwo', 'one'));
});

test('progress lines that only a slow command prints may be added', (t) => {
  t.true(isSame('n1 is ready', 'waiting  n1 is not ready: it does not respond\nn1 is ready'));
  t.true(isSame('1 key', 'backup    0 %  0 of 16 shards  0 keys\nbackup  100 %  16 of 16 shards  1 key\n1 key'));
  t.false(isSame('one', 'backup is mine\none'));
  t.false(isSame('one', 'waiting for another `kvctl up` ...\none'));
});

test('dots stand for any lines, or none', (t) => {
  t.true(isSame('one\n...', 'one'));
  t.true(isSame('one\n...\nthree', 'one\ntwo\ntwo\nthree'));
  t.true(isSame('...\nthree', 'one\nthree\ntwo\nthree'));
  t.false(isSame('one\n...\nthree', 'one\ntwo'));
  t.false(isSame('one\n...', 'two\none'));
});
