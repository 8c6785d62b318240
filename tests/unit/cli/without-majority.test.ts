/** Goal: an export works without a majority at level one, says what it may lack, and otherwise points to that level. */
import test from '#ava';
import { chooseOld } from '../../../src/backup/prune.js';
import { RingraftError } from '../../../src/base/index.js';
import { FakeClient, kvctl } from '../../support/fake-client.js';

async function withoutLeaders(): Promise<FakeClient> {
  const client = new FakeClient();
  await client.put('default', 'a', 'one');
  const scan = client.scan.bind(client);
  client.scan = async function* (...args: Parameters<FakeClient['scan']>) {
    if (args[1]?.consistency !== 'one') throw new RingraftError('NO_LEADER', 'shard 1 has no leader');
    yield* scan(...args);
  };
  return client;
}

test('an export at level one needs no leader, and says what may be missing', async (t) => {
  const { code, out, err } = await kvctl(['export', '--consistency', 'one'], { client: await withoutLeaders() });
  t.is(code, 0);
  t.like(JSON.parse(out.toString()), { key: 'a', value: 'one' });
  t.regex(err, /newest acknowledged writes may be missing/);
});

test('a plain export without a leader fails and points to level one', async (t) => {
  const { code, err } = await kvctl(['export'], { client: await withoutLeaders() });
  t.not(code, 0);
  t.regex(err, /NO_LEADER: shard 1 has no leader; .*kvctl export --consistency one/s);
});

test('a backup at level one replaces no other in a prune, and stays', (t) => {
  const known = [{ id: 'a' }, { id: 'b' }, { id: 'c', consistency: 'one' as const }].map((fields, takenAtMs) => {
    const common = { format: 'ringraft-backup' as const, version: 1, cluster: 'c', shards: 1, revision: 1 };
    return { id: fields.id, manifest: { ...common, ...fields, takenAtMs, buckets: [], files: [] } };
  });
  t.deepEqual(chooseOld(known, { newest: 1, daily: 0, weekly: 0, monthly: 0 }).old, ['a']);
});
