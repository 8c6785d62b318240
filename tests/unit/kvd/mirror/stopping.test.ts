/** Goal: a follower ends when it is aborted, even if its own cluster accepts no writes. Its node cannot stop before that. */
import test from '#ava';
import { RingraftError, seededRandom } from '../../../../src/base/index.js';
import { MirrorFollower } from '../../../../src/kvd/mirror/follower.js';
import { OrderedFollower } from '../../../../src/kvd/mirror/ordered-follower.js';

for (const kind of [MirrorFollower, OrderedFollower]) {
  test(`an aborted ${kind.name} does not retry a write`, async (t) => {
    const control = new AbortController();
    let attempts = 0;
    const write = async (): Promise<never> => {
      if (++attempts === 3) control.abort();
      throw attempts < 10
        ? new RingraftError('TIMEOUT', 'no majority', { happened: 'unknown' })
        : new Error('it never ends');
    };
    const target = { shards: 1, progressOf: async () => ({ progress: undefined, revision: 0 }), write };
    const follower = new kind({ random: seededRandom(1), target, backOff: async () => {} } as never);
    await t.throwsAsync(follower.run(control.signal), { any: true, name: 'AbortError' });
    t.is(attempts, 3);
  });
}
