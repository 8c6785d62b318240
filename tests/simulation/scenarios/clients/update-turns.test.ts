/** Goal: a store's updates of one key take turns, and none holds up the others for long. Method: a simulated node, 20 ms away. */
import test from '#ava';
import { json } from '../../../../src/client/sdk/index.js';
import { logins, storeScenario } from '../store-scenario.js';

const codeOf = (call: Promise<unknown>): Promise<unknown> => call.catch(({ code, happened }) => `${code} ${happened}`);

for (const login of ['an administrator', 'an application'] as const) {
  test.serial(
    `updates of one key take turns: ${login}`,
    storeScenario({ grants: logins[login] }, async (t, s, { store, bus }) => {
      bus.responseGate = (_, forward) => s.world.schedule(20, forward);
      let runCount = 0;
      const increment = async (count: number): Promise<number> => {
        runCount++;
        return count + 1;
      };
      const update = (key: string, change = increment, options = {}, bucket = 'sharded') =>
        store
          .bucket(bucket, { codec: json<number>() })
          .update(key, change, { initial: 0, ...options })
          .then(({ value }) => value);

      const counts = Array.from({ length: 30 }, (_, index) => index + 1);
      const burst = Promise.all(
        counts.map((count) => update('a', increment, count % 2 ? { requestId: `${count}` } : {})),
      );
      const control = new AbortController();
      const aborted = codeOf(update('a', increment, { signal: control.signal }));
      t.is(await s.wait(codeOf(update('a', increment, { timeout: 100 })), 101), 'TIMEOUT no');
      control.abort();
      t.is(await s.wait(aborted, 1), 'CLOSED no');
      t.deepEqual(await s.wait(burst), counts);
      t.is(runCount, counts.length, 'no attempt is wasted');
      const leaderless = Promise.all(counts.map(() => update('a', increment, { timeout: 500 }, 'leaderless')));
      await t.notThrowsAsync(s.wait(leaderless), 'updates that cannot conflict share round trips');

      const nested = update('b', async (count) => (count === 0 ? update('b') : count + 10));
      t.is(await s.wait(nested, 500), 11, 'a function may update its own key');

      for (let index = 0; index < 300; index++) void codeOf(update('c', () => Promise.reject(new Error('sold out'))));
      t.is(await s.wait(update('c'), 1000), 1, 'updates that write nothing share round trips');

      const hanging = Promise.all(counts.map(() => codeOf(update('d', () => new Promise(() => {})))));
      t.is(await s.wait(update('d'), 1000), 1, 'functions that hang lose their turns');
      await s.wait(store.close());
      t.deepEqual(new Set(await s.wait(hanging, 1)), new Set(['CLOSED no']));
    }),
  );
}
