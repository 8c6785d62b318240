/** Goal: lint keeps releases before 0.6 out of the source, except for src/storage. Method: the rule is run on samples. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';

const { check } = await import(pathToFileURL(join(process.cwd(), 'scripts', 'lint', 'check-layers.mjs')).href);
const isRefused = (path: string, text: string): boolean =>
  check([{ path, text }]).some((breach: string) => breach.includes('before 0.6'));

test('a mention of an old release is refused outside src/storage and the tests', (t) => {
  for (const text of [
    '// Release 0.3 names no id.',
    '/** Nodes of releases\n * 0.1 to 0.5 omit it. */',
    "// As 0.2's client did.",
    '// A 0.4 node ignores this.',
    '// An older node would hand them back.',
    '// Released clients send no id.',
    '// For first-release nodes.',
    '// Below feature level 15.',
    'const isLegacyName = true;',
    '/** @deprecated */',
  ]) {
    t.true(isRefused('src/base/a.ts', text), text);
    t.false(isRefused('src/storage/wal/a.ts', text) || isRefused('tests/upgrade/a.ts', text), text);
  }
  t.true(isRefused('src/node/legacy/a.ts', ''));
});

test('release 0.6, stored formats and other numbers may be named', (t) => {
  for (const text of [
    '// Release 0.6 does not send it.',
    '// Maps of format 14 have no lineage.',
    '// Feature level 19.',
    'const share = 0.5;',
    '// nats-server version 2.10.4 and 10.0.0.1',
    '// The replica leaves the old node.',
  ])
    t.false(isRefused('src/base/a.ts', text), text);
});
