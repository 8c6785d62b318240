/**
 * Goal: a watcher of an ordered bucket gets every change, or an event that names the revisions that it may have missed.
 * Method: a store on three simulated nodes. The leader, which alone has the overwritten versions in memory, crashes.
 */
import test from '#ava';
import type { ShardId } from '../../../../src/base/index.js';
import type { Watch } from '../../../../src/client/sdk/index.js';
import { logins, storeScenario } from '../store-scenario.js';

for (const [login, grants] of Object.entries(logins)) {
  test.serial(
    `the changes that a new leader no longer has are named as a gap, for ${login}`,
    storeScenario({ founders: 3, replication: 3, grants }, async (t, s, { store }) => {
      const bucket = store.bucket('ordered');
      const untilCaughtUp = async (watch: Watch<unknown>): Promise<readonly string[]> => {
        const events: string[] = [];
        for (;;) {
          const { value: event } = await s.wait(watch.next());
          if (event === undefined || event.type === 'caughtUp') break;
          if ('key' in event && event.gap) events.push(`gap ${event.gap.fromRevision} ${event.gap.toRevision}`);
          events.push('key' in event ? `${event.key} ${event.revision}` : event.type);
        }
        await watch.return();
        return events;
      };
      const selections = [
        grants?.[0]?.endsWith('>') ? { prefix: 'web.' } : {},
        { key: 'web.hot' },
        { key: 'web.cold' },
      ];
      const starts = [];
      for (const selection of selections) {
        const watch = bucket.watch(selection);
        await untilCaughtUp(watch);
        starts.push({ ...selection, since: watch.since });
      }
      for (const key of ['cold', 'hot', 'hot', 'hot']) await s.wait(bucket.put(`web.${key}`, 'v'));
      const everyChange = ['web.cold 1', 'web.hot 2', 'web.hot 3', 'web.hot 4'];
      t.deepEqual(await untilCaughtUp(bucket.watch(starts[0])), everyChange);

      s.cluster.leaderOf(s.map.shards[0]?.id as ShardId)?.crash(false);
      await s.wait(bucket.get('web.hot', { timeout: '30s' }));
      const resumed = [];
      for (const start of starts) resumed.push(await untilCaughtUp(bucket.watch(start)));
      t.deepEqual(resumed, [['gap 2 3', 'web.cold 1', 'web.hot 4'], ['gap 2 3', 'web.hot 4'], ['web.cold 1']]);
    }),
  );
}

test.serial(
  'a watcher of one key from revision 0 is told of versions that went with their marker',
  storeScenario({ founders: 3, replication: 3 }, async (t, s, { store }) => {
    await s.manage({ op: 'createBucket', name: 'brief', ordered: true, ttlMs: 1000, markerTtlMs: 1000 });
    const bucket = store.bucket('brief');
    await s.wait(bucket.put('k', 'first'));
    await s.runFor(10_000);
    s.cluster.leaderOf(s.map.shards[0]?.id as ShardId)?.crash(false);
    await s.wait(bucket.get('k', { timeout: '30s' }));

    const watch = bucket.watch({ key: 'k', afterRevision: 0 });
    t.like((await s.wait(watch.next())).value, { type: 'caughtUp' });
    await s.wait(bucket.put('k', 'second'));
    t.like((await s.wait(watch.next())).value, { revision: 3, gap: { fromRevision: 1, toRevision: 2 } });
    await watch.return();
  }),
);
