/**
 * Shared checks for every key client, whichever subjects it uses. Each check has its own keys below `root`, so that
 * several clients can run all of them on one cluster.
 */

import assert from 'node:assert/strict';
import { isRingraftError } from '../../../src/base/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import type { BatchOperation, Settled } from '../../../src/protocol/calls/index.js';
import { collect } from '../collect.js';

export type KeyClientCheck = (client: KeyClient, bucket: string, root: string) => Promise<void>;

/** Request forms word a refusal differently, so only its meaning is compared. */
async function refusalOf(outcome: Promise<unknown> | (() => Promise<unknown>)): Promise<object> {
  try {
    await (typeof outcome === 'function' ? outcome() : outcome);
  } catch (error) {
    assert(isRingraftError(error), String(error));
    const { code, happened, fields } = error;
    return code === 'CONFLICT' ? { code, happened, revision: fields.revision } : { code, happened };
  }
  return assert.fail('it was not refused');
}

const expectedRefusal = (code: string, happened = 'no'): object => ({ code, happened });

function valuesOf<T>(settled: readonly Settled<T>[]): readonly T[] {
  return settled.map((outcome) => (outcome.ok ? outcome.result : assert.fail(outcome.error)));
}

const keysOf = async (items: AsyncIterable<{ readonly key: Buffer }>): Promise<readonly string[]> =>
  (await collect(items)).map(({ key }) => key.toString());

const linearizableFields = { consistency: 'linearizable', maybeStale: false } as const;

export const keyClientChecks: Readonly<Record<string, KeyClientCheck>> = {
  async 'a value is written, read, looked up and removed'(client, bucket, root) {
    const key = `${root}k`;
    assert.equal(await client.get(bucket, key), undefined);
    assert.deepEqual(await client.lookUp(bucket, key), { ...linearizableFields, item: undefined });
    assert.equal(await client.exists(bucket, key), undefined);
    const { revision } = await client.put(bucket, key, 'one');
    assert(revision > 0);
    const item = { value: Buffer.from('one'), revision, ...linearizableFields };
    assert.deepEqual(await client.get(bucket, key), item);
    assert.deepEqual(await client.lookUp(bucket, Buffer.from(key)), { ...linearizableFields, item });
    assert.deepEqual(await client.exists(bucket, key), { revision, ...linearizableFields });
    const removed = await client.delete(bucket, key);
    assert.equal(removed.found, true);
    assert(removed.revision > revision);
    assert.equal((await client.delete(bucket, key)).found, false);
    assert.equal(await client.get(bucket, key), undefined);
  },

  async 'null is as good as no option'(client, bucket, root) {
    const nullOptions = { consistency: null, available: null, timeoutMs: null } as object;
    await client.put(bucket, `${root}k`, 'v', nullOptions);
    assert.equal((await client.get(bucket, `${root}k`, nullOptions))?.value.toString(), 'v');
    assert.deepEqual(await keysOf(client.scan(bucket, { prefix: Buffer.from(root), ...nullOptions })), [`${root}k`]);
  },

  async 'an empty value is a value, and any byte may stand in one'(client, bucket, root) {
    const all = Buffer.from(Array.from({ length: 256 }, (_, at) => at));
    for (const value of [Buffer.alloc(0), all]) {
      await client.put(bucket, `${root}k`, value);
      assert.deepEqual((await client.get(bucket, `${root}k`))?.value, value);
    }
  },

  async 'conditions hold or are conflicts that tell the revision'(client, bucket, root) {
    const key = `${root}k`;
    const { revision } = await client.put(bucket, key, 'one', { ifAbsent: true });
    const conflict = { ...expectedRefusal('CONFLICT'), revision };
    assert.deepEqual(await refusalOf(client.put(bucket, key, 'two', { ifAbsent: true })), conflict);
    assert.deepEqual(await refusalOf(client.put(bucket, key, 'two', { ifRevision: revision + 1 })), conflict);
    assert.deepEqual(await refusalOf(client.delete(bucket, key, { ifRevision: 0 })), conflict);
    const next = await client.put(bucket, key, 'two', { ifRevision: revision });
    assert(next.revision > revision);
    const missing = { ...expectedRefusal('CONFLICT'), revision: 0 };
    assert.deepEqual(await refusalOf(client.put(bucket, `${root}none`, 'x', { ifRevision: 7 })), missing);
    assert.equal((await client.put(bucket, `${root}none`, 'x', { ifRevision: 0 })).revision > 0, true);
  },

  async 'numbers are added to, values grow, and a touch says whether the key was there'(client, bucket, root) {
    assert.equal((await client.incr(bucket, `${root}n`)).value, 1);
    assert.equal((await client.incr(bucket, `${root}n`, -42)).value, -41);
    assert.equal((await client.append(bucket, `${root}a`, 'one,')).bytes, 4);
    assert.equal((await client.append(bucket, `${root}a`, 'two')).bytes, 7);
    assert.equal((await client.get(bucket, `${root}a`))?.value.toString(), 'one,two');
    assert.equal((await client.touch(bucket, `${root}a`, 60_000)).found, true);
    assert.equal((await client.touch(bucket, `${root}none`, undefined)).found, false);
  },

  async 'a value is taken by one caller'(client, bucket, root) {
    const { revision } = await client.put(bucket, `${root}k`, 'job');
    const takenEntry = await client.getdel(bucket, `${root}k`);
    assert.equal(takenEntry?.value.toString(), 'job');
    assert(takenEntry.revision > revision);
    assert.equal(await client.getdel(bucket, `${root}k`), undefined);
  },

  async 'a write with a name takes effect once'(client, bucket, root) {
    const options = { requestId: `${root}visit` };
    const first = await client.incr(bucket, `${root}n`, 5, options);
    assert.deepEqual(await client.incr(bucket, `${root}n`, 5, options), first);
    assert.equal((await client.get(bucket, `${root}n`))?.value.toString(), '5');
  },

  async 'what is wrong is refused before anything happens'(client, bucket, root) {
    const key = `${root}k`;
    const invalidCalls: readonly (() => Promise<unknown>)[] = [
      () => client.get(bucket, ''),
      () => client.get(bucket, key, { ifAbsent: true } as object),
      () => client.get(bucket, key, { readQuorum: 1.5, consistency: 'quorum' }),
      () => client.get(bucket, key, { readQuorum: 2, consistency: 'one' }),
      () => client.get(bucket, key, { timeoutMs: 0 }),
      () => client.get(bucket, key, { consistency: 'strong' } as object),
      () => client.put(bucket, key, 'x', { ifRevison: 1 } as object),
      () => client.put(bucket, key, 'x', { ifRevision: -1 }),
      () => client.put(bucket, key, 'x', { ifAbsent: true, ifRevision: 1 }),
      () => client.put(bucket, key, 'x', { ttlMs: 0 }),
      () => client.put(bucket, key, 'x', { requestId: '' }),
      () => client.put(bucket, key, 7 as unknown as string),
      () => client.delete(bucket, key, { ttlMs: 5 }),
      () => client.incr(bucket, key, 0.5),
      () => client.touch(bucket, key, 5, { ttlMs: 6 }),
      () => client.run(bucket, { op: 'take', key } as unknown as BatchOperation),
      () => client.getMany(bucket, key as unknown as string[]),
      () => client.count(bucket, { limit: -1 }),
      () => collect(client.scan(bucket, { limit: 0.5 })),
      () => collect(client.scan(bucket, { maxStalenessMs: 5 } as object)),
    ];
    for (const call of invalidCalls)
      assert.deepEqual(await refusalOf(call), expectedRefusal('BAD_REQUEST'), String(call));
    assert.equal(await client.get(bucket, key), undefined);
  },

  async 'many keys have an outcome each, in their order'(client, bucket, root) {
    const keys = Array.from({ length: 2300 }, (_, at) => `${root}${at}`);
    const putOutcomes = await client.putMany(
      bucket,
      keys.map((key, at) => [key, `v${at}`]),
    );
    assert(valuesOf(putOutcomes).every(({ revision }) => revision > 0));
    const requestedKeys = [...keys.toReversed(), `${root}none`, ''];
    const getOutcomes = await client.getMany(bucket, requestedKeys);
    assert.equal(getOutcomes.length, requestedKeys.length);
    for (const [at, outcome] of getOutcomes.slice(0, -2).entries()) {
      assert(outcome.ok);
      assert.equal(outcome.result?.value.toString(), `v${keys.length - 1 - at}`);
    }
    assert.deepEqual(getOutcomes.at(-2), { ok: true, result: undefined });
    const last = getOutcomes.at(-1);
    assert(last?.ok === false && isRingraftError(last.error, 'BAD_REQUEST'));
    const removed = valuesOf(await client.deleteMany(bucket, [`${root}none`, ...keys]));
    assert.deepEqual([removed[0]?.found, removed.slice(1).every(({ found }) => found)], [false, true]);
    assert.deepEqual(await client.getMany(bucket, []), []);
  },

  async 'operations of all kinds go together'(client, bucket, root) {
    await client.put(bucket, `${root}old`, 'old');
    await client.put(bucket, `${root}there`, 'old');
    const outcomes = await client.batch(bucket, [
      { op: 'put', key: `${root}k`, value: 'v' },
      { op: 'put', key: `${root}there`, value: 'x', options: { ifAbsent: true } },
      { op: 'incr', key: `${root}n`, by: 7 },
      { op: 'get', key: `${root}none` },
      { op: 'exists', key: `${root}none` },
      { op: 'getdel', key: `${root}old` },
      { op: 'getdel', key: `${root}none` },
      { op: 'append', key: `${root}a`, value: 'abc' },
      { op: 'touch', key: `${root}none` },
      { op: 'delete', key: `${root}none` },
      { op: 'get', key: `${root}k`, options: { ifAbsent: true } } as BatchOperation,
    ]);
    const summaries = outcomes.map((outcome) => {
      if (!outcome.ok) return isRingraftError(outcome.error) ? outcome.error.code : outcome.error;
      const { op, result } = outcome.result;
      if (result === undefined) return [op];
      const { revision: _, ...fields } = result;
      return [op, fields];
    });
    assert.deepEqual(summaries, [
      ['put', {}],
      'CONFLICT',
      ['incr', { value: 7 }],
      ['get'],
      ['exists'],
      ['getdel', { value: Buffer.from('old') }],
      ['getdel'],
      ['append', { bytes: 3 }],
      ['touch', { found: false }],
      ['delete', { found: false }],
      'BAD_REQUEST',
    ]);
    const missing = await client.run(bucket, { op: 'get', key: `${root}none` });
    assert.deepEqual(missing, { op: 'get', result: undefined, served: linearizableFields });
  },

  async 'a scan gives keys in order, as its options want them'(client, bucket, root) {
    const names = Array.from({ length: 2500 }, (_, at) => String(at).padStart(4, '0'));
    valuesOf(
      await client.putMany(
        bucket,
        names.map((name) => [`${root}${name}`, `v${name}`]),
      ),
    );
    const all = names.map((name) => `${root}${name}`);
    const prefix = Buffer.from(root);
    const levels: string[] = [];
    const items = await collect(client.scan(bucket, { prefix, onLevel: (level) => levels.push(level) }));
    assert.deepEqual(
      items.map(({ key, value }) => [key.toString(), value.toString()]),
      names.map((name) => [`${root}${name}`, `v${name}`]),
    );
    assert.deepEqual(levels, ['linearizable']);
    assert.deepEqual(Object.keys(items[0] ?? {}), ['key', 'value', 'revision']);
    assert.deepEqual(await keysOf(client.scan(bucket, { prefix, reverse: true })), all.toReversed());
    const [keyOnlyItem] = await collect(client.scan(bucket, { prefix, keysOnly: true, limit: 1 }));
    assert.equal(keyOnlyItem?.value.length, 0);
    const gte = Buffer.from(`${root}0100`);
    const lt = Buffer.from(`${root}0103`);
    assert.deepEqual(await keysOf(client.scan(bucket, { gte, lt })), all.slice(100, 103));
    assert.deepEqual(await keysOf(client.scan(bucket, { prefix, gte, limit: 1200 })), all.slice(100, 1300));
    assert.deepEqual(await keysOf(client.scan(bucket, { prefix, lt, reverse: true, limit: 2 })), [all[102], all[101]]);
    assert.deepEqual(await keysOf(client.scan(bucket, { prefix, limit: 0 })), []);
    assert.deepEqual(await keysOf(client.scan(bucket, { gte: lt, lt: gte })), []);
    assert.deepEqual(await keysOf(client.scan(bucket, { prefix: Buffer.from(`${root}24`) })), all.slice(2400));
    assert.equal(await client.count(bucket, { prefix }), names.length);
    assert.equal(await client.count(bucket, { prefix, gte, limit: 10 }), 10);
    for await (const { key } of client.scan(bucket, { prefix })) {
      assert.equal(key.toString(), all[0]);
      break;
    }
  },

  async 'a scan tells when keys expire'(client, bucket, root) {
    await client.put(bucket, `${root}1`, 'x', { ttlMs: 600_000 });
    await client.put(bucket, `${root}2`, 'x');
    const found = await client.get(bucket, `${root}1`);
    assert(found?.expiresAtMs !== undefined);
    const items = await collect(client.scan(bucket, { prefix: Buffer.from(root), withExpiry: true }));
    assert.deepEqual(
      items.map(({ expiresAtMs }) => expiresAtMs),
      [found.expiresAtMs, undefined],
    );
  },
};

/** Checks for users whom NATS allows to name keys in request bodies. */
export const anyKeyChecks: Readonly<Record<string, KeyClientCheck>> = {
  async 'any bytes are a key'(client, bucket, root) {
    const oddKeys = ['a b', ' ends ', 'a..b', '.', '>', 'a.*', 'Zürich', '\ufffd', 'x'.repeat(4000 - root.length)];
    const keys = [
      ...oddKeys.map((key) => Buffer.from(root + key)),
      Buffer.concat([Buffer.from(root), Buffer.of(0, 255)]),
    ];
    for (const [at, key] of keys.entries()) await client.put(bucket, key, String(at));
    for (const [at, key] of keys.entries()) assert.equal((await client.get(bucket, key))?.value.toString(), String(at));
    const sorted = keys.toSorted(Buffer.compare);
    const items = await collect(client.scan(bucket, { prefix: Buffer.from(root) }));
    assert.deepEqual(
      items.map(({ key }) => key),
      sorted,
    );
  },

  async 'a value may be a condition'(client, bucket, root) {
    const { revision } = await client.put(bucket, `${root}k`, 'one');
    const refusal = await refusalOf(client.put(bucket, `${root}k`, 'two', { ifValue: Buffer.from('other') }));
    assert.deepEqual(refusal, { ...expectedRefusal('CONFLICT'), revision });
    await client.put(bucket, `${root}k`, 'two', { ifValue: Buffer.from('one') });
    assert.equal((await client.get(bucket, `${root}k`))?.value.toString(), 'two');
  },
};

/** Checks for users who may access any bucket. */
export const anyBucketChecks: Readonly<Record<string, KeyClientCheck>> = {
  async 'there is no such bucket'(client, _bucket, root) {
    for (const bucket of ['nowhere', 'not.a.bucket']) {
      const missing = expectedRefusal('NOT_FOUND');
      assert.deepEqual(await refusalOf(client.get(bucket, `${root}k`)), missing);
      assert.deepEqual(await refusalOf(client.getdel(bucket, `${root}k`)), missing);
      assert.deepEqual(await refusalOf(client.put(bucket, `${root}k`, 'x')), missing);
      assert.deepEqual(await refusalOf(client.getMany(bucket, ['', `${root}k`, `${root}l`])), missing);
      assert.deepEqual(await refusalOf(collect(client.scan(bucket, { prefix: Buffer.from(root) }))), missing);
      assert.deepEqual(await refusalOf(client.count(bucket, { prefix: Buffer.from(root) })), missing);
    }
  },
};
