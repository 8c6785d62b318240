/**
 * Goal: events are pushed without a request for each, none is lost with a message, and a slow watcher costs a bounded
 * amount. Method: stores with each kind of login on simulated nodes, whose messages the test counts and drops.
 */
import test from '#ava';
import { pause, systemClock } from '../../../../src/base/index.js';
import { maxWatchesForLeaderHint } from '../../../../src/gateway/api/watch/watch-stream.js';
import { maxUnusedFeedResponses } from '../../../../src/node/watch/watch-source.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { cancelHeader, leaderHeader, parseStreamPosition, streamHeader } from '../../../../src/protocol/wire/index.js';
import { SimProcess } from '../../world/sim-process.js';
import type { ClusterScenario } from '../cluster-scenario.js';
import { bucketKinds, logins, storeScenario } from '../store-scenario.js';

type Program = Parameters<Parameters<typeof storeScenario>[1]>[2];

const prefix = 'web.';
const keysOf = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => `web.${from + at}`);
const isPushed = ({ headers }: BusMessage): boolean => parseStreamPosition(headers)?.hasMore === true;
const watchRequests = ({ bus }: Program): number =>
  bus.sentSubjects.filter((subject) => subject.includes('.watch')).length;
const waitingAt = (s: ClusterScenario, node: string) => s.node(node).services?.running?.watches.waitingCount ?? 0;

/** Starts a watch, and resolves when it has caught up. `handle` is awaited for each put. */
async function startWatch(s: ClusterScenario, { store }: Program, name: string, handle = async () => {}) {
  const seen = { keys: [] as string[], values: [] as string[], isCaughtUp: false };
  const watch = store.bucket(name).watch({ prefix });
  const ended = (async () => {
    for await (const event of watch) {
      seen.isCaughtUp ||= event.type === 'caughtUp';
      if (event.type !== 'put') continue;
      seen.keys.push(event.key);
      seen.values.push(String(event.value));
      await handle();
    }
  })().catch((error: unknown) => error);
  await s.until(() => seen.isCaughtUp, 5000, 'the watch catches up');
  await s.runFor(20);
  return Object.assign(seen, { ended, end: () => watch.return() });
}

async function putEach(s: ClusterScenario, { store }: Program, name: string, keys: readonly string[]): Promise<void> {
  const putAll = async (): Promise<void> => {
    for (const key of keys) {
      await store.bucket(name).put(key, key);
      await pause(systemClock, 5);
    }
  };
  await s.wait(putAll());
}

/** A request in the NATS API's own form. Its responses are collected. */
function plainWatch(s: ClusterScenario, name: string, body: object, headers: Record<string, string>, node?: string) {
  const user = `user-${s.cluster.network.newInbox()}`;
  const bus = s.cluster.network.connect(user, new SimProcess(user, s.world, { rate: 1, wallOffsetMs: 0 }));
  const responses: BusMessage[] = [];
  const replyTo = bus.newInbox();
  bus.subscribe('client', replyTo, (message) => void responses.push(message));
  const options = { replyTo, headers: { ...headers, ...(node && { 'Kv-Node': node }) } };
  bus.publish('client', `kv.${node ? 'watch-at' : 'watch'}.${name}`, Buffer.from(JSON.stringify(body)), options);
  return responses;
}

async function tokenAt(s: ClusterScenario, name: string, node?: string): Promise<string> {
  const responses = plainWatch(s, name, { prefix }, {}, node);
  await s.until(() => responses.length > 0, 5000, 'the listing ends');
  return JSON.parse(String(responses[0]?.payload)).since;
}

const eventKeys = (responses: readonly BusMessage[]): string[] =>
  responses.flatMap(({ payload }) => JSON.parse(String(payload)).events.map(({ key }: { key: string }) => key));

for (const [login, grants] of Object.entries(logins)) {
  test.serial(
    `one request brings the events of many writes, also to equal watchers: ${login}`,
    storeScenario({ grants }, async (t, s, program) => {
      for (const name of bucketKinds) {
        const watches = [await startWatch(s, program, name), await startWatch(s, program, name)];
        await putEach(s, program, name, keysOf(3));
        const before = watchRequests(program);
        await putEach(s, program, name, keysOf(40, 3));
        t.is(watchRequests(program), before, name);
        t.is(waitingAt(s, 'n1'), 1, name);
        for (const { keys } of watches) t.deepEqual(keys, keysOf(43), name);
        for (const { end } of watches) await end();
        await s.until(() => waitingAt(s, 'n1') === 0, 1000, `the stream of ${name} ends`);
      }
    }),
  );
}

for (const [which, following] of [
  ['in the middle', 5],
  ['that is the latest', 0],
] as const) {
  test.serial(
    `a lost page ${which} is fetched again`,
    storeScenario({}, async (t, s, program) => {
      for (const name of bucketKinds) {
        const { keys, end } = await startWatch(s, program, name);
        await putEach(s, program, name, keysOf(3));
        let lost = 0;
        program.bus.shouldDeliver = (message) => !isPushed(message) || lost++ > 0;
        await putEach(s, program, name, keysOf(1 + following, 3));
        await s.until(() => keys.length >= 4 + following, 1500, `the watcher of ${name} has every key`);
        t.true(lost > 0, name);
        t.deepEqual(keys.toSorted(), keysOf(4 + following), name);
        await end();
        // A client that has lost a request addresses nodes for a while, until it reconnects.
        for (const isConnected of [false, true]) program.bus.setConnected(isConnected);
      }
    }),
  );
}

const barriers = {
  'passes only one response to a request': () => {
    const answered = new Set<string>();
    return ({ subject }: BusMessage) => !/\.\d+$/.test(subject) || answered.size < answered.add(subject).size;
  },
  'passes no heartbeats':
    () =>
    ({ subject }: BusMessage) =>
      !/\.b\d+$/.test(subject),
};

for (const [barrier, filter] of Object.entries(barriers)) {
  test.serial(
    `where NATS ${barrier}, the client polls and no event is late`,
    storeScenario({}, async (t, s, program) => {
      const passes = filter();
      let pushed = 0;
      program.bus.shouldDeliver = (message) => {
        if (isPushed(message)) pushed++;
        const isOfWatch = message.headers?.[streamHeader] !== undefined || message.payload.includes('"waiting"');
        return !isOfWatch || passes(message);
      };
      const { keys } = await startWatch(s, program, 'sharded');
      for (const key of keysOf(20)) {
        await putEach(s, program, 'sharded', [key]);
        t.is(keys.at(-1), key);
      }
      t.is(pushed, 0);
    }),
  );
}

test.serial(
  'a slow reader skips to the newest value, and delays no other',
  storeScenario({}, async (t, s, program) => {
    const slow = await startWatch(s, program, 'sharded', () => pause(systemClock, 200));
    const quick = await startWatch(s, program, 'sharded');
    const values = keysOf(300);
    for (const value of values) {
      await s.wait(program.store.bucket('sharded').put('web.hot', value));
      await s.runFor(5);
      t.is(quick.values.at(-1), value);
    }
    await s.until(() => slow.values.at(-1) === values.at(-1), 500, 'the slow reader has the newest value');
    t.deepEqual(quick.values, values);
  }),
);

test.serial(
  'a watcher that reads nothing is sent its credit and one last page, and resumes from that',
  storeScenario({}, async (t, s, program) => {
    for (const name of bucketKinds) {
      const responses = plainWatch(s, name, { prefix, since: await tokenAt(s, name) }, { [streamHeader]: '4000' });
      await s.runFor(20);
      await putEach(s, program, name, keysOf(40));
      const marks = responses.map(({ headers }) => parseStreamPosition(headers));
      const pushed = responses.slice(0, -1);
      t.deepEqual(
        marks.map((mark) => [mark?.number, mark?.hasMore]),
        marks.map((_, at) => [at + 1, at < pushed.length]),
      );
      t.true(pushed.length > 3 && pushed.reduce((sum, { payload }) => sum + payload.length, 0) <= 4000, name);
      t.is(waitingAt(s, 'n1'), 0);
      const rest = plainWatch(s, name, { prefix, since: JSON.parse(String(responses.at(-1)?.payload)).since }, {});
      await s.runFor(100);
      t.deepEqual([...eventKeys(responses), ...eventKeys(rest)].toSorted(), keysOf(40).toSorted(), name);
      t.is(rest[0]?.headers?.[streamHeader], undefined, 'a plain long poll is answered as ever');
    }
  }),
);

test.serial(
  'an invalid credit is refused, and so is a stream for a mirror',
  storeScenario({}, async (t, s) => {
    const invalid = plainWatch(s, 'sharded', {}, { [streamHeader]: 'many' });
    const strict = plainWatch(s, 'sharded', {}, { [streamHeader]: '100', 'Ringraft-Lineage': 'strict' });
    await s.runFor(100);
    t.regex(String(invalid[0]?.payload), /BAD_REQUEST.*must be a number of bytes/);
    t.regex(String(strict[0]?.payload), /BAD_REQUEST.*cannot be used by a mirror/);
  }),
);

test.serial(
  'a client whose cancellations do not arrive stops opening streams',
  storeScenario({}, async (t, s, program) => {
    s.cluster.network.intercept = ({ message }) => message.headers?.[cancelHeader] === undefined;
    let events = 0;
    await startWatch(s, program, 'sharded', () => pause(systemClock, ++events % 5 === 0 ? 300 : 0));
    const writeForSeconds = () => putEach(s, program, 'sharded', Array<string>(250).fill('web.hot'));
    await writeForSeconds();
    const held = waitingAt(s, 'n1');
    await writeForSeconds();
    t.true(held > 1 && waitingAt(s, 'n1') <= held + 1, `${waitingAt(s, 'n1')} requests after ${held}`);
  }),
);

test.serial(
  'the error that ends a stream is that of the node',
  storeScenario({}, async (t, s, program) => {
    const { ended } = await startWatch(s, program, 'sharded');
    await putEach(s, program, 'sharded', keysOf(3));
    await s.manage({ op: 'removeBucket', name: 'sharded' });
    t.like(await s.wait(ended), { code: 'NOT_FOUND', message: 'bucket sharded was removed' });
  }),
);

const threeNodes = { founders: 3, replication: 3 };

function rolesIn(s: ClusterScenario) {
  const leader = s.node('n1').host?.shardLocations.leaderOf(s.map.shards[0]?.id as never) as string;
  const [other] = ['n1', 'n2', 'n3'].filter((node) => node !== leader);
  return { leader, other: other as string };
}

const requestsForChanges = (s: ClusterScenario, node: string): number =>
  s.node(node).host?.status.counters.changeQuestions ?? Number.NaN;

for (const name of ['sharded', 'ordered']) {
  test.serial(
    `a leader pushes changes to another node, which fetches a lost one again: ${name}`,
    storeScenario(threeNodes, async (t, s, program) => {
      const { leader, other } = rolesIn(s);
      const since = await tokenAt(s, name, other);
      const responses = plainWatch(s, name, { prefix, since }, { [streamHeader]: '100000' }, other);
      await s.runFor(100);
      const before = requestsForChanges(s, leader);
      await putEach(s, program, name, keysOf(40));
      t.deepEqual(eventKeys(responses), keysOf(40));
      t.true(requestsForChanges(s, leader) - before <= 3);
      for (const [from, count] of [
        [40, 5],
        [45, 1],
      ] as const) {
        let lost = 0;
        s.cluster.network.intercept = ({ to, message }) => to !== other || !isPushed(message) || lost++ > 0;
        await putEach(s, program, name, keysOf(count, from));
        await s.until(() => eventKeys(responses).length >= from + count, 1500, 'the lost change arrives');
        t.true(lost > 0);
      }
      t.deepEqual(eventKeys(responses), keysOf(46));
    }),
  );

  test.serial(
    `a node stops following a busy bucket that its watcher has left: ${name}`,
    storeScenario(threeNodes, async (t, s, program) => {
      const { other } = rolesIn(s);
      const last = plainWatch(s, name, { prefix, since: await tokenAt(s, name, other) }, {}, other);
      await s.runFor(100);
      await putEach(s, program, name, keysOf(maxUnusedFeedResponses + 10));
      await s.runFor(1500);
      let sent = 0;
      s.cluster.network.intercept = ({ message }) => {
        if (message.headers?.[streamHeader] !== undefined) sent++;
        return true;
      };
      await putEach(s, program, name, keysOf(5, 1000));
      t.is(sent, 0);
      const rest = plainWatch(s, name, { prefix, since: JSON.parse(String(last[0]?.payload)).since }, {}, other);
      await s.runFor(500);
      t.deepEqual(eventKeys([...last, ...rest]), [...keysOf(maxUnusedFeedResponses + 10), ...keysOf(5, 1000)]);
    }),
  );

  test.serial(
    `a watcher moves to the leader, and away from it when that dies: ${name}`,
    storeScenario({ ...threeNodes, seeds: [1, 2, 3] }, async (t, s, program) => {
      const { leader } = rolesIn(s);
      const { keys } = await startWatch(s, program, name);
      await putEach(s, program, name, keysOf(3));
      t.is(waitingAt(s, leader), 1);
      s.isolate([leader]);
      await putEach(s, program, name, keysOf(1, 3));
      await s.until(() => keys.length === 4, 3000, 'another node delivers the change');
      t.deepEqual(keys, keysOf(4));
      s.healPartitions();
    }),
  );

  test.serial(
    `a leader that stops does not refer its watcher to itself: ${name}`,
    storeScenario(threeNodes, async (t, s, program) => {
      const { leader } = rolesIn(s);
      const { keys } = await startWatch(s, program, name);
      await putEach(s, program, name, keysOf(3));
      await s.wait(s.node(leader).stop());
      await putEach(s, program, name, keysOf(1, 3));
      await s.until(() => keys.length === 4, 300, 'another node delivers the change');
      t.deepEqual(keys, keysOf(4));
    }),
  );
}

test.serial(
  'a node with many watchers refers none to the leader',
  storeScenario(threeNodes, async (t, s) => {
    const { leader, other } = rolesIn(s);
    const referral = async () => {
      const responses = plainWatch(s, 'sharded', { prefix }, { [streamHeader]: '0' }, other);
      await s.until(() => responses.length > 0, 5000, 'the listing ends');
      return responses[0]?.headers?.[leaderHeader];
    };
    t.is(await referral(), leader);
    const since = await tokenAt(s, 'sharded', other);
    for (let at = 0; at <= maxWatchesForLeaderHint; at++) plainWatch(s, 'sharded', { prefix, since }, {}, other);
    await s.runFor(100);
    t.is(await referral(), undefined);
  }),
);
