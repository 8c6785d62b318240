/**
 * Goal: leaderless buckets respond and converge in known edge cases.
 * Method: simulated scenarios. `npm run sim -- --leaderless` explores random ones.
 */
import test from '#ava';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import { leaderlessReplicasOf } from '../../workloads/leaderless-buckets.js';
import { type Scenario, scenario } from '../scenario.js';
import { sendTo, untilReplicasConverge } from './leaderless-scenario.js';

const K = OperationKind;

/** Partitions the third node, and then gives the key a new value on the other two. */
async function withOneBehind(s: Scenario, value: string) {
  const [first, , third] = s.nodes;
  if (first === undefined || third === undefined) throw new Error('there are three nodes');
  const put = (what: string): Promise<unknown> =>
    sendTo(s, first, { bucket: 'siblings', key: 'k', kind: K.Put, value: what });
  await put('old');
  await untilReplicasConverge(s);
  s.isolate([third.id]);
  await put(value);
  return { first, third };
}

test(
  'a replica accepts more objects at once than its cache holds',
  scenario({ isLeaderless: true, cacheBytes: 2000 }, async (t, s) => {
    const [first, , third] = s.nodes;
    if (first === undefined || third === undefined) throw new Error('there are three nodes');
    const keys = Array.from({ length: 20 }, (_, at) => `key-${at}`);
    const putAll = async (value: string): Promise<void> => {
      for (const key of keys)
        await sendTo(s, first, { bucket: 'siblings', key, kind: K.Put, value: value.repeat(300) });
    };
    await putAll('old');
    // All of them are in the engine, and few in memory.
    await s.runFor(1000);
    s.isolate([third.id]);
    await putAll('new');
    s.healPartitions();
    await untilReplicasConverge(s);
    for (const key of keys) {
      const { result } = await sendTo(s, third, { bucket: 'siblings', key, kind: K.Get });
      t.is(String(result.value), 'new'.repeat(300));
    }
  }),
);

test(
  'unreadable values are repaired from the other replicas',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, , third] = s.nodes;
    if (first === undefined || third === undefined) throw new Error('there are three nodes');
    const keys = Array.from({ length: 10 }, (_, at) => `key-${at}`);
    for (const key of keys) await sendTo(s, first, { bucket: 'siblings', key, kind: K.Put, value: `of ${key}` });
    await s.runFor(1000);
    third.crash(false);
    third.machine.damageValues(1);
    t.true(third.machine.engine.isDamaged);
    third.start();
    await s.until(() => third.isServing, 2000, 'it starts');
    for (const key of keys) {
      const { result } = await sendTo(s, third, { bucket: 'siblings', key, kind: K.Get });
      t.is(String(result.value), `of ${key}`);
    }
    await untilReplicasConverge(s);
    t.false(third.machine.engine.isDamaged);
    t.true(s.logCount('a leaderless value is unreadable') > 0);
  }),
);

test(
  'data that a replica received and lost in a crash is sent to it again',
  scenario({ isLeaderless: true }, async (t, s) => {
    const { first, third } = await withOneBehind(s, 'new');
    // The node receives the value and crashes before it is durable.
    s.hangDisk(third, 5000);
    s.healPartitions();
    const hasNew = (): boolean =>
      [...leaderlessReplicasOf(third.host).values()].some(({ state }) => {
        const [held] = [...leaderlessReplicasOf(first.host).values()];
        return held !== undefined && state.clock.includes(held.state.clock);
      });
    await s.until(hasNew, 5000, 'it is given what it lacks');
    third.crash(true);
    third.machine.faults.hangsUntilMs = 0;
    third.start();
    await untilReplicasConverge(s);
    const { result } = await sendTo(s, third, { bucket: 'siblings', key: 'k', kind: K.Get });
    t.is(String(result.value), 'new');
    // Judging by that node's clock alone, the value would count as replaced without ever being seen.
    const response = await sendTo(s, first, { bucket: 'siblings', key: 'k', kind: K.Get });
    t.is(String(response.result.value), 'new');
  }),
);

test(
  'a value that is unreadable during log replay removes nothing from the other replicas',
  scenario({ isLeaderless: true, segmentBytes: 1024 * 1024 }, async (t, s) => {
    const [first, , third] = s.nodes;
    if (first === undefined || third === undefined) throw new Error('there are three nodes');
    const add = (value: string): Promise<unknown> => sendTo(s, first, { bucket: 'set', key: 'k', kind: K.Add, value });
    for (const value of ['red', 'green']) await add(value);
    await s.runFor(1000);
    // This is in its log, and not in its engine yet.
    await add('blue');
    third.crash(false);
    third.machine.damageValues(1);
    third.start();
    await s.until(() => third.isServing, 2000, 'it starts');
    await untilReplicasConverge(s);
    for (const node of s.nodes) {
      const { result } = await sendTo(s, node, { bucket: 'set', key: 'k', kind: K.Get });
      t.is(String(result.value), '["blue","green","red"]');
    }
  }),
);

test(
  'a client that has read a value stamped far in the future can replace it',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, second, third] = s.nodes;
    if (first === undefined || second === undefined || third === undefined) throw new Error('there are three nodes');
    const aheadMs = 3 * 365 * 86_400_000;
    third.crash(false);
    s.isolate([third.id]);
    third.clockFault.wallOffsetMs += aheadMs;
    third.start();
    await s.until(() => third.isServing, 2000, 'it starts');
    // This node has not yet learned the time of its peers.
    await sendTo(s, third, { bucket: 'newest', key: 'k', kind: K.Put, value: 'ahead' });
    third.clockFault.wallOffsetMs -= aheadMs;
    s.healPartitions();
    await untilReplicasConverge(s);
    const read = await sendTo(s, first, { bucket: 'newest', key: 'k', kind: K.Get });
    t.is(String(read.result.value), 'ahead');
    const { context } = read.metadata ?? {};
    if (context === undefined) throw new Error('an answer has a context');
    const { result } = await sendTo(s, second, { bucket: 'newest', key: 'k', kind: K.Put, value: 'right', context });
    t.is(result.message, '');
    await untilReplicasConverge(s);
    for (const node of s.nodes) {
      t.is(String((await sendTo(s, node, { bucket: 'newest', key: 'k', kind: K.Get })).result.value), 'right');
    }
  }),
);

test(
  'a node that is slow to remove a replica leaves the next write to other nodes',
  scenario({ isLeaderless: true, nodes: 4, replicas: 3 }, async (t, s) => {
    const [shard] = s.map.shards;
    const guest = s.nodes.find(({ id }) => !shard?.replicas.some(({ nodeId }) => nodeId === id));
    if (guest === undefined) throw new Error('one of four nodes has no replica');
    const put = (): ReturnType<typeof sendTo> =>
      sendTo(s, guest, { bucket: 'siblings', key: 'k', kind: K.Put, value: 'v' });
    const hasCopy = (): boolean => leaderlessReplicasOf(guest.host).size > 0;
    // The fallback node is partitioned from the replicas, so it keeps the data long enough to flush it.
    s.isolate([guest.id]);
    await put();
    await s.runFor(5000);
    s.healPartitions();
    guest.machine.faults.engineWriteMs = 3000;
    await s.until(() => !hasCopy(), 30_000, 'it gives the copy back');
    // The node is now deleting the replica's data.
    const { result } = await put();
    t.is(result.code === 0 ? undefined : result.message, 'this node has no replica of the key yet; retry shortly');
    t.false(result.maybeHappened);
    guest.machine.faults.engineWriteMs = 0;
    await s.runFor(5000);
    t.is((await put()).result.message, '');
  }),
);

test(
  'a node whose clock was set back responds to writes at once',
  scenario({ isLeaderless: true, nodes: 5, replicas: 3 }, async (t, s) => {
    const [first] = s.nodes;
    if (first === undefined) throw new Error('there are five nodes');
    const isMissed = async (): Promise<boolean | undefined> => {
      const { metadata } = await sendTo(s, first, { bucket: 'siblings', key: 'k', kind: K.Put, value: 'v' }, 100);
      return metadata?.isQuorumMissed;
    };
    t.false(await isMissed());
    await s.runFor(2000);
    first.clockFault.wallOffsetMs -= 10 * 3_600_000;
    // The node must announce its time first, or its peers would treat its messages as hours old.
    t.false(await isMissed());
    await s.runFor(2000);
    t.false(await isMissed());
  }),
);

test(
  'a duplicated request with a single response loses no value',
  scenario({ isLeaderless: true }, async (t, s) => {
    const { third } = await withOneBehind(s, 'new value');
    s.healPartitions();
    s.network.faults.duplication = 1;
    let lost = 0;
    // Drop the first response that carries the value.
    s.network.intercept = ({ to, message }) => to !== third.id || !message.payload.includes('new value') || lost++ > 0;
    await untilReplicasConverge(s, 20_000);
    t.true(lost > 0);
    const { result } = await sendTo(s, third, { bucket: 'siblings', key: 'k', kind: K.Get });
    t.is(String(result.value), 'new value');
    s.network.intercept = () => true;
  }),
);
