/**
 * Goal: an application gets the subject of every transaction over its buckets, within the documented limits, and the
 * subjects stay small. reach.test.ts shows that they allow nothing else.
 */
import { readFileSync } from 'node:fs';
import test from '#ava';
import { formatScope, parseScope, scopeContains, scopeOfKeys } from '../../../../src/protocol/wire/index.js';
import { parseGrant } from '../../../../src/tools/security/grants.js';
import { maxBucketsPerTransaction, transactionScopes } from '../../../../src/tools/security/transaction-grants.js';
import { matches } from '../../../support/fakes/local-bus.js';
import { fc } from '../../../support/fast-check.js';

const wholeBuckets = (length: number) => Array.from({ length }, (_, at) => parseGrant(`b${at}`));
const permissionsOf = (...grants: string[]): string[] => transactionScopes(grants.map(parseGrant)).map(formatScope);

test('each combination of buckets is one permission, and a whole bucket includes its prefixes', (t) => {
  t.deepEqual(permissionsOf('a'), []);
  t.deepEqual(permissionsOf('a.x.>', 'a.y.>'), []);
  t.deepEqual(permissionsOf('c', 'B', 'a', 'a.x.>').sort(), ['+.B.a', '+.B.a.c', '+.B.c', '+.a.c']);
  t.deepEqual(permissionsOf('b', 'a.x.y.>'), ['+.a.b.+.x.*.y.*.>', '+.a.b.+.{x.*.y.*.>']);
});

test('the limits are those of docs/security.md, and bound the number of permissions', (t) => {
  const page = readFileSync('docs/security.md', 'utf8');
  const rows = ['up to 10 buckets | all of them', '11 to 15 | 4', '16 to 22 | 3', '23 to 64 | 2', 'more | 1'];
  t.true(page.includes(rows.map((row) => `| ${row} |\n`).join('')));
  const sizes = [10, 11, 15, 16, 22, 23, 64, 65];
  t.deepEqual(
    sizes.map((size) => maxBucketsPerTransaction(wholeBuckets(size))),
    [10, 4, 4, 3, 3, 2, 2, 1],
  );
  t.deepEqual(
    sizes.map((size) => transactionScopes(wholeBuckets(size)).length),
    [1013, 550, 1925, 680, 1771, 253, 2016, 0],
  );
});

test('the subject for any keys parses back, fits into a control line, and matches the permission for their prefix', async (t) => {
  const token = fc.oneof(fc.constantFrom('', '*', '>', '+', 'a b', 'ü', '\ufffd', 'x'.repeat(90)), fc.string());
  const tail = fc.array(token, { maxLength: 12 }).map((tokens) => tokens.join('.'));
  const names = [...'abcdefghij'].map((letter) => letter.repeat(63));
  const granted = permissionsOf(`${names[0]}.web.>`, ...names.slice(1, 9));
  const property = fc.property(fc.array(tail, { minLength: 20, maxLength: 20 }), (tails) => {
    const keys = tails.map((text, at) => ({ bucket: names[at % 10] as string, key: Buffer.from(`web.${text}`) }));
    const scope = scopeOfKeys(keys.slice(0, 12));
    t.deepEqual(parseScope(formatScope(scope)), scope);
    t.true(scopeContains(scope, scopeOfKeys(keys.slice(0, 10))));
    t.true(Buffer.byteLength(formatScope(scope)) < 3000);
    const subject = formatScope(scope.slice(0, 9)).split('.');
    t.true(granted.some((permission) => matches(permission.split('.'), subject)));
  });
  await fc.assert(property, { numRuns: 50 });
});

test('a malformed subject is refused', (t) => {
  const ends = [
    '',
    'a',
    'b.a',
    'a.a',
    'a.*',
    'a.b.>',
    'a.b.+',
    'a.b.+.x.y',
    'a.b.+.x.>',
    'a.b.+.*.x.y.z.>',
    'a.b.+.>.x.>',
  ];
  for (const end of ends) t.throws(() => parseScope(`+.${end}`), { code: 'BAD_REQUEST' }, end);
});
