/**
 * Goal: a node's own client does not hold back operations whose leader is local, and they still take effect exactly
 * once when the leadership ends.
 * Method: scripted scenarios with a client inside the leader. The scenario checks the history.
 */
import test from '#ava';
import { scenario } from '../scenario.js';

test(
  'a write reaches the local leader at once, however many are in flight',
  scenario({}, async (t, s) => {
    const client = await s.clientIn(s.leader());
    const taken = (): number => s.leader().host?.status.counters.puts ?? 0;
    s.network.distanceMs = () => 20;
    const puts: Promise<unknown>[] = [];
    for (let count = 1; count <= 30; count++) {
      puts.push(client.put(`key-${count}`, 'value'));
      await s.runFor(0.3);
      t.is(taken(), count);
    }
    await s.wait(Promise.all(puts));
  }),
);

test(
  'local increments count once each when the leadership moves among them',
  scenario({ cpu: { isContended: true } }, async (t, s) => {
    const leader = s.leader();
    const { raw } = await s.clientIn(leader);
    s.network.distanceMs = () => 1;
    const increments: Promise<unknown>[] = [];
    for (let at = 0; at < 200; at++) {
      increments.push(raw.incr('default', 'count'));
      if (at === 100) s.isolate([leader.id]);
      await s.runFor(0.1);
    }
    await s.until(() => (s.leaderOf(s.shard) ?? leader) !== leader, 5000, 'another node leads');
    s.healPartitions();
    await s.wait(Promise.all(increments));
    t.is((await s.wait(raw.get('default', 'count')))?.value.toString(), '200');
  }),
);
