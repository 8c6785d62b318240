/** Goal: a client is not referred again and again to a node that it cannot reach. Method: fake nodes, and a virtual clock. */
import test from '#ava';
import { seededRandom } from '../../../../../src/base/index.js';
import { addressingAfterLossMs, LiveNodes } from '../../../../../src/client/api/watch/live-nodes.js';
import { watchedBucket } from '../../../../support/fakes/watch-node.js';

test('after a lost request, a referral is followed only to a node that the discovery has found', async (t) => {
  const { bus, clock, start } = watchedBucket();
  const reached = start('n1');
  const nodes = new LiveNodes({ bus, clock, random: seededRandom(1), prefix: async () => 'kv' });
  const followed = () => ['n1', 'n2'].filter((node) => nodes.mayFollowReferral(node));
  t.deepEqual(followed(), ['n1', 'n2']);
  void nodes.onRequestLost();
  await clock.advance(1000);
  reached.kill();
  t.deepEqual(followed(), []);
  await clock.advance(addressingAfterLossMs);
  t.deepEqual(followed(), ['n1']);
});
