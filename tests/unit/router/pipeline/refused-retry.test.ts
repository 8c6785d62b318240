/** Goal: an error does not deny a write whose first attempt may have taken effect. Method: fake nodes on a virtual clock. */
import test from '#ava';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal } from '../../../support/fakes/fake-cluster.js';

test('the refusal of a retry does not say that nothing was written', async (t) => {
  const { clock, client, cluster } = await startFixture({ shards: 1 });
  let attempts = 0;
  cluster.script = ({ requestId }) =>
    attempts++ === 0
      ? refusal(requestId, 'NOT_LEADER', { maybeHappened: true })
      : refusal(requestId, 'DISK_FULL', { message: 'nothing was written: the disk of n2 is full' });
  t.like(await rejectionOf(clock, client.put('default', 'k', 'v')), {
    code: 'DISK_FULL',
    happened: 'unknown',
    message: 'an earlier attempt got no response, and the retry was refused: the disk of n2 is full',
  });
});
