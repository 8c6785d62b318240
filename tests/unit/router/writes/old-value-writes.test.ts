/** Goal: the retry of a write that returns the old value gets the same value. */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';

test('a retry returns the removed value when the first response was lost', async (t) => {
  const { cluster, client, clock } = await startFixture();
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

test('a value too large for a response is not removed', async (t) => {
  const { cluster, client, clock } = await startFixture({ maxPayloadBytes: 10_000 });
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
