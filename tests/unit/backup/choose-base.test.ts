/** A backup does not build on a chain with a missing file or an unreadable manifest. Each link of a chain in memory is damaged in turn. */
import test from '#ava';
import { chooseBase } from '../../../src/backup/choose-base.js';
import { encodeJson, manifestOf } from '../../../src/backup/manifest.js';
import { MemoryStorage } from '../../../src/storage/memory-storage.js';

const ids = ['a', 'b', 'c'];

async function chain(): Promise<MemoryStorage> {
  const store = new MemoryStorage(100_000);
  for (const [at, id] of ids.entries()) {
    const common = { format: 'ringraft-backup', version: 2, cluster: 'ours', buckets: [] };
    const files = [{ name: 'keys', bytes: 1 }];
    await store.put(`${id}/keys`, Buffer.from('x'));
    await store.put(manifestOf(id), encodeJson({ ...common, id, cut: id, bases: ids.slice(0, at).reverse(), files }));
  }
  return store;
}

test('a missing file in any link makes the next backup a full one', async (t) => {
  t.is((await chooseBase(await chain(), 'ours')).base?.id, 'c');
  for (const id of ids) {
    const store = await chain();
    await store.delete(`${id}/keys`);
    const { base, fullBecause } = await chooseBase(store, 'ours');
    t.deepEqual([base, fullBecause], [undefined, `${id}/keys is missing`]);
  }
});

test('an unreadable manifest does not stop the choice of a base', async (t) => {
  for (const id of ids) {
    const store = await chain();
    await store.put(manifestOf(id), Buffer.from('{"form'));
    const { base, fullBecause } = await chooseBase(store, 'ours');
    const expected = id === 'c' ? ['b', undefined] : [undefined, `the manifest of ${id} cannot be read`];
    t.deepEqual([base?.id, fullBecause], expected);
  }
});
