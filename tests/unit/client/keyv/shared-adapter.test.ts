/** Goal: two Keyvs never read or clear each other's keys through one adapter. */
import { Keyv as Keyv6 } from 'keyv';
import { Keyv as Keyv5 } from 'keyv-5';
import test from '#ava';
import { KeyvRingraft } from '../../../../src/client/keyv/index.js';

const refused = { code: 'BAD_REQUEST', message: /Give each its own/ };

for (const [version, create] of [
  [5, (store: KeyvRingraft, options = {}) => new Keyv5({ store, ...options })],
  [6, (store: KeyvRingraft, options = {}) => new Keyv6(store, options)],
] as const) {
  test(`Keyv ${version}: a second Keyv with another namespace is refused, and the first keeps its own`, (t) => {
    for (const first of [{ namespace: 'prices' }, {}]) {
      const adapter = new KeyvRingraft();
      const { namespace } = create(adapter, first);
      t.throws(() => create(adapter, { namespace: 'stock' }), refused);
      t.is<unknown, unknown>(adapter.namespace, namespace);
    }
  });

  test(`Keyv ${version}: a single Keyv may change its namespace, and two may have the same`, (t) => {
    const adapter = new KeyvRingraft().on('error', () => {});
    const keyv = create(adapter, { namespace: 'prices' });
    keyv.namespace = 'stock';
    t.is(adapter.namespace, 'stock');
    t.notThrows(() => create(adapter, { namespace: 'stock' }));
    t.throws(() => Object.assign(keyv, { namespace: 'prices' }), refused);
  });
}

test('a Keyv 6 without a namespace cannot clear that of another', async (t) => {
  const adapter = new KeyvRingraft();
  for (const options of [{ namespace: 'prices' }, {}]) new Keyv6(adapter, options);
  await t.throwsAsync(adapter.clear(), refused);
});
