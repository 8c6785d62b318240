/**
 * Goal: an export that is imported gives the same bucket, or the import is refused. Method: random keys, values and
 * TTLs in each kind of bucket of one real node go through each format into a new bucket of that kind with a TTL.
 */

import assert from 'node:assert/strict';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import type { BatchOperation, Change } from '../../../src/protocol/calls/index.js';
import type { RequestedBucketSettings } from '../../../src/protocol/wire/index.js';
import { runBucketCommand } from '../../../src/router/admin-tasks/index.js';
import { exportFormats } from '../../../src/tools/import-export/index.js';
import { readyCluster } from '../../support/cluster.js';
import { fc } from '../../support/fast-check.js';
import { hangGuardMs } from '../../support/hang-guard.js';

const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 2 });
const client = await cluster.client();
const dayMs = 86_400_000;
const startedMs = Date.now();

const manage = (request: Parameters<typeof runBucketCommand>[1]) => runBucketCommand(client, request, hangGuardMs);
let bucketCount = 0;

async function createBucket(settings: RequestedBucketSettings): Promise<string> {
  const name = `bucket-${++bucketCount}`;
  await manage({ op: 'createBucket', name, ...settings });
  return name;
}

/** Expiry times are in whole days, because an imported TTL counts from its write. */
async function contentsOf(bucket: string) {
  const inDays = (_: string, time: unknown) =>
    typeof time === 'number' ? Math.round((time - startedMs) / dayMs) : time;
  const items = await Array.fromAsync(client.scan(bucket, { withExpiry: true }));
  return items.map(({ key, value, siblings = [value], expiresAtMs, memberExpiries }) => ({
    key: key.toString('latin1'),
    values: siblings.map((sibling) => sibling.toString('latin1')).sort(),
    expiry: JSON.stringify(memberExpiries ?? expiresAtMs ?? null, inDays),
  }));
}

const awkwardText = fc.constantFrom(
  '=1+1',
  '-1',
  '007',
  'null',
  '__proto__',
  'a,"b"\r\n',
  '\t',
  ' ',
  '\ufeff',
  '#',
  '\\N',
);
const text = fc.oneof(awkwardText, fc.string({ minLength: 1, maxLength: 12, unit: 'grapheme' }));
const name = fc.oneof(text, fc.uint8Array({ minLength: 1, maxLength: 12 })).map((each) => Buffer.from(each));
const value = fc.oneof(
  name,
  fc.constant(Buffer.alloc(0)),
  fc.json().map((json) => Buffer.from(json)),
);
const ttl = fc.constantFrom({}, { ttlMs: 2 * dayMs }, { ttlMs: 3 * dayMs });
const withTtl = <Fields extends object>(change: fc.Arbitrary<Fields>) =>
  fc.tuple(change, ttl).map(([fields, ttlField]) => ({ ...fields, ...ttlField }));

const additions = withTtl(
  fc.array(name, { minLength: 1, maxLength: 3 }).map((members): Change => ({ op: 'add', members })),
);
const increments = withTtl(fc.oneof(fc.constant(0), fc.integer()).map((by): Change => ({ op: 'incr', by })));
const switches = fc.oneof(withTtl(fc.constant<Change>({ op: 'enable' })), fc.constant<Change>({ op: 'disable' }));
const registers = withTtl(value.map((bytes): Change => ({ op: 'put', value: bytes })));
const fields = fc
  .uniqueArray(fc.tuple(text, fc.oneof(additions, increments, switches, registers)), {
    minLength: 1,
    maxLength: 4,
    selector: ([field]) => field,
  })
  .map((entries) => entries.map(([field, change]) => ({ ...change, field })));

const upToThree = (change: fc.Arbitrary<Change>) => fc.array(change, { minLength: 1, maxLength: 3 });
const puts = registers.map((change) => [change]);
/** Siblings have one expiry time in a scan, and so in an export. */
const concurrentPuts = fc
  .tuple(fc.uniqueArray(value, { minLength: 1, maxLength: 3, selector: (bytes) => bytes.toString('hex') }), ttl)
  .map(([values, ttlField]) => values.map((bytes): Change => ({ op: 'put', value: bytes, ...ttlField })));

async function operationsOf(kind: string, bucket: string, key: Buffer, changes: readonly Change[]) {
  if (kind === 'set' || kind === 'map') return [{ op: 'edit', key, changes } as const];
  const context = kind === 'siblings' ? (await client.lookUp(bucket, key)).context : undefined;
  return changes.map((change) => {
    const { ttlMs, ...operation } = { ttlMs: undefined, ...change };
    return {
      ...operation,
      key,
      options: { ...(ttlMs && { ttlMs }), ...(context !== undefined && { context }) },
    } as BatchOperation;
  });
}

const kinds: Readonly<Record<string, readonly [RequestedBucketSettings, fc.Arbitrary<readonly Change[]>]>> = {
  sharded: [{}, puts],
  ordered: [{ ordered: true, history: 3 }, puts],
  newest: [{ mode: 'leaderless', merge: 'newest' }, puts],
  siblings: [{ mode: 'leaderless', merge: 'siblings' }, concurrentPuts],
  counter: [{ mode: 'leaderless', merge: 'counter' }, upToThree(increments)],
  set: [{ mode: 'leaderless', merge: 'set' }, upToThree(additions)],
  flag: [{ mode: 'leaderless', merge: 'flag' }, upToThree(switches)],
  map: [{ mode: 'leaderless', merge: 'map' }, fields],
};

for (const [kind, [settings, writes]] of Object.entries(kinds)) {
  t.test(`${kind}: an export that is imported gives the same bucket`, async (t) => {
    const entries = fc.uniqueArray(fc.tuple(name, writes), {
      minLength: 30,
      maxLength: 60,
      selector: ([key]) => key.toString('hex'),
    });
    const property = fc.property(entries, fc.constantFrom(0, dayMs), async (keys, ttlMs) => {
      const source = await createBucket(settings);
      const operations = await Promise.all(keys.map(([key, changes]) => operationsOf(kind, source, key, changes)));
      for (const outcome of await client.batch(source, operations.flat())) if (!outcome.ok) throw outcome.error;
      // The bucket gets its TTL last, so that some keys have none.
      await manage({ op: 'configureBucket', name: source, ttlMs });
      const contents = await contentsOf(source);
      const canRemoveTtls = ['sharded', 'ordered', 'newest'].includes(kind);
      for (const format of exportFormats) {
        const [target, path] = [
          await createBucket({ ...settings, ttlMs: dayMs }),
          join(cluster.directory, `all.${format}`),
        ];
        await cluster.output('export', '-b', source, path);
        const { code, stderr } = await cluster.kvctl(['import', '-b', target, path]);
        if (code !== 0 && !canRemoveTtls) {
          assert.match(stderr, /BAD_REQUEST: .*never expires.* --ttl 0/);
          await cluster.output('bucket', 'config', target, '--ttl', '0');
          await cluster.output('import', '-b', target, path);
        } else assert.equal(code, 0, stderr);
        assert.deepEqual(await contentsOf(target), contents, `${format} differs: ${readFileSync(path)}`);
        await manage({ op: 'removeBucket', name: target });
      }
      await manage({ op: 'removeBucket', name: source });
    });
    await t.resolves(fc.assert(property, { numRuns: 2, sampleRuns: 1 }));
  });
}

t.test(
  'counters without a TTL that release 0.6 exported are imported by the step that the refusal names',
  async (t) => {
    const target = await createBucket({ mode: 'leaderless', merge: 'counter', ttlMs: dayMs });
    const path = join(cluster.directory, 'counters.ndjson');
    const lines = [
      `{"key":"a","value":"5","expiresAtMs":${startedMs + 2 * dayMs},"export":"begin"}`,
      '{"key":"b","value":"7","export":"end 2"}',
    ];
    writeFileSync(path, lines.join('\n'));
    const { stderr } = await cluster.kvctl(['import', '-b', target, path]);
    t.match(stderr, `kvctl bucket config ${target} --ttl 0`);
    await cluster.output('bucket', 'config', target, '--ttl', '0');
    await cluster.output('import', '-b', target, path);
    await cluster.output('bucket', 'config', target, '--ttl', '1d');
    t.same(await contentsOf(target), [
      { key: 'a', values: ['5'], expiry: '2' },
      { key: 'b', values: ['7'], expiry: 'null' },
    ]);
  },
);

t.test("only a row that says nothing about its expiry gets the bucket's TTL", async (t) => {
  const [source, target] = [await createBucket({ ttlMs: dayMs }), await createBucket({ ttlMs: dayMs })];
  for (const key of ['a', 'b', 'c']) await client.put(source, key, 'lasting');
  await client.touch(source, 'b', undefined);
  const path = join(cluster.directory, 'private.ndjson');
  await cluster.output('export', '-b', source, path);
  t.equal(statSync(path).mode & 0o777, 0o600, 'only its owner may read an export');
  const lines = [
    readFileSync(path, 'utf8').split('\n')[1],
    // An export of release 0.6.
    '{"key":"c","value":"","export":"begin"}',
    '{"key":"d","value":""}',
    '{"key":"e","value":"","export":"end 3"}',
    '{"key":"f","value":"","ttl":-1}',
    '{"key":"g","value":""}',
  ];
  writeFileSync(path, lines.join('\n'));
  await cluster.output('import', '-b', target, path, '--dry-run');
  await cluster.output('import', '-b', target, path, '--if-absent');
  const expiries = (await contentsOf(target)).map(({ key, expiry }) => `${key} ${expiry}`);
  t.same(expiries, ['b null', 'c null', 'd null', 'e null', 'f null', 'g 1']);
});
