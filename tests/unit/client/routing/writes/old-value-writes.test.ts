/** Goal: a write that returns the old value is sent only if all nodes support it, and a retry gets the same value. */
import test from '#ava';
import { isRingraftError, levelFor } from '../../../../../src/base/index.js';
import { rejectionOf, startFixture } from '../../../../support/fakes/client-fixture.js';
import type { FakeCluster } from '../../../../support/fakes/fake-cluster.js';

const raise = (cluster: FakeCluster, level: number): void => {
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level };
};

test('a retry returns the removed value when the first response was lost', async (t) => {
  const { cluster, client, clock } = await startFixture();
  raise(cluster, levelFor('oldValues'));
  const { revision } = await clock.until(client.put('default', 'k', 'value'));
  let asked = 0;
  cluster.script = (operation) => {
    if (operation.maxOldValueBytes === 0) return undefined;
    t.is(operation.clientId.length, 8, 'an identity of its own');
    return ++asked === 1 ? 'unanswered' : undefined;
  };
  t.deepEqual(await clock.until(client.getdel('default', 'k')), {
    value: Buffer.from('value'),
    revision: revision + 1,
  });
  t.true(asked > 1);
  t.is(cluster.appliedWrites.length, 2, 'one put, one removal');
  t.is(await clock.until(client.getdel('default', 'k')), undefined, 'and to nobody else');
});

test('the write is refused with the reason while an old node may be in the cluster', async (t) => {
  const { cluster, client, clock } = await startFixture();
  await clock.until(client.put('default', 'k', 'value'));
  raise(cluster, levelFor('oldValues') - 1);
  const error = await rejectionOf(clock, client.getdel('default', 'k'));
  t.true(isRingraftError(error, 'CONFIG') && error.happened === 'no');
  t.regex(String(error), /feature level 4 is needed/);
  const [settled] = await clock.until(client.batch('default', [{ op: 'getdel', key: 'k' }]));
  t.true(settled?.ok === false && isRingraftError(settled.error, 'CONFIG'));
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), 'value');
});

test('a value too large for a response is not removed', async (t) => {
  const { cluster, client, clock } = await startFixture({ maxPayloadBytes: 10_000 });
  raise(cluster, levelFor('oldValues'));
  await clock.until(client.put('default', 'k', 'x'.repeat(9000)));
  cluster.script = (operation) => {
    if (operation.maxOldValueBytes > 0) t.true(operation.maxOldValueBytes < 9000);
    return undefined;
  };
  t.true(isRingraftError(await rejectionOf(clock, client.getdel('default', 'k')), 'TOO_LARGE'));
  const bounded = client.getdel('default', 'k', { maxOldValueBytes: 5 });
  t.true(isRingraftError(await rejectionOf(clock, bounded), 'TOO_LARGE'));
  t.is((await clock.until(client.get('default', 'k')))?.value.length, 9000);
});

test('in a new cluster the write waits for the feature level', async (t) => {
  const { cluster, client, clock } = await startFixture();
  await clock.until(client.put('default', 'k', 'value'));
  clock.after(1500, () => raise(cluster, levelFor('oldValues')));
  t.is((await clock.until(client.getdel('default', 'k')))?.value.toString(), 'value');
});
