/** Goal: an ordered mirror is emptied only on request. Method: a source of one page, and a target that keeps its progress. */
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import { MirrorDivergedError } from '../../../../src/kvd/mirror/follower.js';
import { MirrorBeingReplacedError, OrderedFollower } from '../../../../src/kvd/mirror/ordered-follower.js';
import type { MirrorProgress } from '../../../../src/router/mirror/progress.js';
import { requestResync } from '../../../../src/tools/mirror/resync.js';

const sequence = { upTo: 1, revision: 1, history: 1, purgeNumber: 0, droppedUpTo: 0 };
const causes = {
  'a new source bucket': { isReset: true, resetReason: 'replaced' },
  'a forced recovery of its own shard': { isReset: false },
};

for (const [cause, firstPage] of Object.entries(causes)) {
  test(`after ${cause}, an ordered mirror stops until a resync`, async (t) => {
    const stored: { progress?: MirrorProgress; revision: number } = { revision: 0 };
    const target = {
      shards: 1,
      progressOf: async () => stored,
      async write(_shard: number, _revision: number, progress: MirrorProgress) {
        stored.progress = progress;
        return ++stored.revision;
      },
      copyVersions: async () => 'outdated',
    };
    const follow = (page: object): Promise<void> => {
      const open = () => ({ read: async () => ({ changes: [], since: 'token', sequence, ...page }), close() {} });
      return new OrderedFollower({ random: seededRandom(1), target, open } as never).run(new AbortController().signal);
    };
    await t.throwsAsync(follow(firstPage), { instanceOf: MirrorDivergedError });
    t.like(stored.progress, { isDiverged: true, ordered: { isRenewing: undefined } });
    await requestResync(target as never);
    await t.throwsAsync(follow({ isReset: false }), { instanceOf: MirrorBeingReplacedError });
  });
}
