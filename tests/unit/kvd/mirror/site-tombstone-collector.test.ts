/**
 * Goal: a site purges its tombstones only some time after the other site has confirmed that all its nodes have them.
 * Method: the collector of one bucket runs on a manual clock, and gets the other site's reports step by step.
 */
import test from '#ava';
import { SiteTombstoneCollector } from '../../../../src/kvd/mirror/site-tombstone-collector.js';
import type { OtherSiteProgress } from '../../../../src/router/mirror/other-site-tracker.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

type Events = { readonly upTo: number };

function keeper(hasOther = true) {
  const clock = new VirtualClock();
  const forgotten: number[] = [];
  const state = { events: 1, other: undefined as OtherSiteProgress | undefined, place: 'a' };
  const forgetting = new SiteTombstoneCollector<Events>({
    clock,
    loadToken: async () => state.place,
    fetchOtherSite: hasOther ? async () => state.other : undefined,
    collectDots: async () => ({ upTo: state.events }),
    hasSeen: (token, { upTo }) => Number(token) >= upTo,
    dropTombstones: (beforeMs) => forgotten.push(beforeMs),
  });
  const control = new AbortController();
  const end = forgetting.run(control.signal);
  const pass = async (ms: number) => {
    for (let left = ms; left > 0; left -= 10_000) {
      await clock.advance(10_000);
      for (let turns = 0; turns < 20; turns++) await Promise.resolve();
    }
  };
  return { clock, forgotten, state, forgetting, control, end, pass };
}

test('the collector waits for the other site, however long that is down', async (t) => {
  const { forgotten, state, forgetting, control, pass, clock } = keeper();
  const startedMs = clock.nowMs();
  await pass(3_600_000);
  t.deepEqual(forgotten, []);
  t.is(forgetting.settledToken, 'a', 'it is told what every node here has had all the same');
  state.other = { wholeMs: 1, settled: '0' };
  await pass(600_000);
  t.deepEqual(forgotten, [], 'it has not had all');
  state.other = { wholeMs: 1, settled: '1' };
  await pass(60_000);
  t.deepEqual(forgotten, [], 'something from before may be on its way');
  await pass(120_000);
  t.true((forgotten[0] ?? Number.POSITIVE_INFINITY) <= startedMs + 30_000, 'what was said since stays');
  control.abort();
});

test('the collector does not wait once there is no other site', async (t) => {
  const { forgotten, control, pass } = keeper(false);
  await pass(60_000);
  t.true(forgotten.length > 0);
  control.abort();
});
