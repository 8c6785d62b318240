/**
 * Behaviour that programs written for `@nats-io/kv` rely on. Each check holds for that package over JetStream, and for
 * `ringraft/kv`.
 */

import type { Test } from 'tap';
import { type KV, KvWatchInclude } from '../../../src/client/nats-kv/index.js';
import { collect } from '../collect.js';

/** The part of the interface that both packages share. */
export type AnyKv = Omit<KV, 'status' | 'delete' | 'purge' | 'purgeDeletes'> & {
  delete(key: string, options?: { previousSeq: number }): Promise<void>;
  purge(key: string): Promise<void>;
  status(): Promise<{ readonly bucket: string; readonly values: number }>;
};

const wrongSequenceCode = 10071;

type KvCheck = (t: Test, kv: AnyKv) => Promise<unknown>;

export const kvChecks: Readonly<Record<string, KvCheck>> = {
  async 'a value is created once, updated by its revision, and deleted'(t, kv) {
    t.equal(await kv.get('user.anna'), null);
    const created = await kv.create('user.anna', 'one');
    const entry = await kv.get('user.anna');
    t.match(entry, { key: 'user.anna', rawKey: 'user.anna', revision: created, operation: 'PUT', length: 3 });
    t.equal(entry?.string(), 'one');
    t.equal(entry?.created instanceof Date, true);
    await t.rejects(kv.create('user.anna', 'two'), {
      name: 'JetStreamApiError',
      code: wrongSequenceCode,
      status: 400,
      message: `wrong last sequence: ${created}`,
    });
    const updated = await kv.update('user.anna', '{"n":2}', created);
    t.ok(updated > created);
    t.same((await kv.get('user.anna'))?.json(), { n: 2 });
    await t.rejects(kv.update('user.anna', 'late', created), { code: wrongSequenceCode });
    await t.rejects(kv.put('user.anna', 'late', { previousSeq: created }), { code: wrongSequenceCode });
    await t.rejects(kv.delete('user.anna', { previousSeq: created }), { code: wrongSequenceCode });
    await kv.delete('user.anna', { previousSeq: updated });
    t.ok((await kv.create('user.anna', 'anew')) > updated, 'what was deleted can be created');
    await kv.purge('user.anna');
    await kv.purge('user.anna');
  },
  async 'values are bytes'(t, kv) {
    const bytes = Uint8Array.from({ length: 256 }, (_, at) => at);
    await kv.put('bytes', bytes);
    t.same([...((await kv.get('bytes'))?.value ?? [])], [...bytes]);
    await kv.put('bytes', '');
    t.match(await kv.get('bytes'), { length: 0 });
    await kv.purge('bytes');
  },
  async 'keys are found by wildcards'(t, kv) {
    for (const key of ['a', 'a.b', 'a.b.c', 'a.x.c', 'b.b']) await kv.put(key, key);
    await kv.put('a.gone', 'x');
    await kv.delete('a.gone');
    for (const [filter, expectedKeys] of [
      [undefined, 'a a.b a.b.c a.x.c b.b'],
      ['>', 'a a.b a.b.c a.x.c b.b'],
      ['*', 'a'],
      ['a.>', 'a.b a.b.c a.x.c'],
      ['a.*', 'a.b'],
      ['a.*.c', 'a.b.c a.x.c'],
      ['*.b', 'a.b b.b'],
      ['a.b', 'a.b'],
      ['nothing.>', ''],
    ] as const) {
      const keys = await collect(kv.keys(filter));
      t.equal(keys.sort().join(' '), expectedKeys, String(filter));
    }
    await kv.delete('a.>');
    t.same((await collect(kv.keys())).sort(), ['a', 'b.b']);
    t.equal((await kv.status()).bucket.length > 0, true);
  },
  async 'a watch tells what there is, then what changes'(t, kv) {
    await kv.put('w.a', 'one');
    await kv.put('w.b', 'two');
    await kv.put('other', 'x');
    const watch = await kv.watch({ key: 'w.*' });
    const changes = watch[Symbol.asyncIterator]();
    const next = async () => (await changes.next()).value;
    const initialEntries = [await next(), await next()];
    t.same(initialEntries.map(({ key }) => key).sort(), ['w.a', 'w.b']);
    t.match(initialEntries, [{ isUpdate: false, operation: 'PUT' }, { delta: 0 }]);
    const revision = await kv.put('w.a', 'three');
    const changedEntry = await next();
    t.match(changedEntry, { key: 'w.a', revision, operation: 'PUT', isUpdate: true, delta: 0 });
    t.equal(changedEntry.string(), 'three');
    await kv.put('other', 'y');
    await kv.delete('w.b');
    t.match(await next(), { key: 'w.b', operation: 'DEL', isUpdate: true });
    const pendingEntry = next();
    watch.stop();
    t.equal(await pendingEntry, undefined, 'it ends while it waits');
  },
  async 'a watch of updates misses none, however late it is read'(t, kv) {
    await kv.put('u.a', 'before');
    const watch = await kv.watch({ key: 'u.>', include: KvWatchInclude.UpdatesOnly, ignoreDeletes: true });
    await kv.put('u.b', 'one');
    await kv.delete('u.a');
    await kv.put('u.c', 'two');
    const lines: string[] = [];
    for await (const entry of watch) {
      lines.push(`${entry.key} ${entry.string()} ${entry.isUpdate}`);
      if (lines.length === 2) break;
    }
    t.same(lines.sort(), ['u.b one true', 'u.c two true']);
  },
  async 'versions of a value are kept, deletions too'(t, kv) {
    const revisions = [await kv.put('h.a', 'one'), await kv.put('h.a', 'two')];
    await kv.delete('h.a');
    revisions.push(await kv.put('h.a', 'three'));
    const entries = await collect(kv.history({ key: 'h.a' }));
    const lines = entries.map((entry) => `${entry.operation} ${entry.string()} ${entry.isUpdate}`);
    t.same(lines, ['PUT one false', 'PUT two false', 'DEL  false', 'PUT three false']);
    t.same(
      entries.filter(({ operation }) => operation === 'PUT').map(({ revision }) => revision),
      revisions,
    );
    for (const { created } of entries) t.ok(Math.abs(Date.now() - created.getTime()) < 60_000, created.toISOString());
    t.equal((await kv.get('h.a', { revision: revisions[0] as number }))?.string(), 'one');
    t.equal(await kv.get('h.a', { revision: (revisions[2] as number) + 1000 }).catch(() => null), null);
    await kv.put('h.b', 'x');
    const combinedHistory = await collect(kv.history({ key: 'h.*' }));
    t.same(
      combinedHistory.map(({ delta }) => delta),
      [4, 3, 2, 1, 0],
    );

    const watch = await kv.watch({ key: 'h.a', include: KvWatchInclude.AllHistory });
    const values: string[] = [];
    for await (const entry of watch) {
      values.push(`${entry.operation} ${entry.string()} ${entry.delta}`);
      if (entry.delta === 0) break;
    }
    t.same(values, ['PUT one 3', 'PUT two 2', 'DEL  1', 'PUT three 0']);
    await kv.purge('h.a');
    t.equal((await collect(kv.history({ key: 'h.a' }))).filter(({ operation }) => operation === 'PUT').length, 0);
  },
  async 'json takes a reviver'(t, kv) {
    await kv.put('dated', JSON.stringify({ at: 86_400_000 }));
    const entry = await kv.get('dated');
    t.strictSame(
      entry?.json((name, value) => (name === 'at' ? new Date(value) : value)),
      { at: new Date(86_400_000) },
    );
  },
  async 'keys that are none are refused before anything is asked'(t, kv) {
    for (const key of ['', '.a', 'a.', 'a b', 'ä', 'a*', 'a$']) {
      await t.rejects(kv.put(key, 'x'), { message: `invalid key: ${key}` }, key);
      await t.rejects(kv.get(key), { message: `invalid key: ${key}` }, key);
    }
    await t.rejects(async () => kv.update('a', 'x', 0), { message: 'version must be greater than 0' });
  },
};
