/**
 * Goal: a burst of calls of any kinds on keys of one shard takes few round trips, and gives the results of the same calls
 * made one by one. Method: a simulated node at a fixed distance, so that elapsed time counts round trips.
 */

import test from '#ava';
import { type RingraftError, seededRandom } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { encodePublicResponse } from '../../../../src/protocol/wire/index.js';
import { OrderedWriter } from '../../../../src/storage/state-machine/commands/writers/ordered-writer.js';
import { createBucket } from '../../workloads/quota-load.js';
import { logIn } from '../../world/login.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';

/** Log entries and values have the limits of a real node. */
const oneNode = {
  founders: 1,
  replication: 1,
  shards: 4,
  seeds: [1],
  raft: { maxAppendBytes: 256 * 1024 },
  limits: { maxValueBytes: 512 * 1024 },
};
const bucket = 'shop';
const roundTripMs = 100;
const logins = { administrator: undefined, application: [bucket], 'limited application': [`${bucket}.web.>`] };

type MakeCall = (client: KeyClient, key: string, otherKey: string, index: number) => Promise<unknown>;

const kinds = {
  get: (client, key) => client.get(bucket, key),
  exists: (client, key) => client.exists(bucket, key),
  put: (client, key, _, index) => client.put(bucket, key, index % 9 ? `${index}` : 'text'),
  create: (client, key) => client.put(bucket, key, '1', { ifAbsent: true, ttlMs: 3_600_000 }),
  outdated: (client, key) => client.delete(bucket, key, { ifRevision: 2 ** 40 }),
  incr: (client, key) => client.incr(bucket, key, 2),
  append: (client, key) => client.append(bucket, key, '0'),
  touch: (client, key) => client.touch(bucket, key, 3_600_000),
  delete: (client, key) => client.delete(bucket, key),
  getdel: (client, key) => client.getdel(bucket, key),
  getMany: (client, key) => client.getMany(bucket, [key]),
  together: (client, key, otherKey) => client.getTogether(bucket, [key, otherKey, `${key}.missing`]),
  order: (client, key, _, index) =>
    client.transact(bucket, {
      do: [
        { op: 'incr', key, by: -1 },
        { op: 'put', key: `${key}.order.${index}`, value: 'x' },
      ],
    }),
  compare: (client, key, otherKey) =>
    client.transact(bucket, {
      if: [{ key: otherKey, is: '<', number: 50 }],
      do: [{ op: 'incr', key }],
      else: [{ op: 'get', key }],
    }),
} satisfies Record<string, MakeCall>;

type Mix = { readonly keyCount: number; readonly calls: readonly MakeCall[] };

const { get, incr, order, together, compare } = kinds;
const mixes: Record<string, Mix> = {
  'orders and gets': { keyCount: 1, calls: [order, get] },
  'increments and getTogether': { keyCount: 3, calls: [incr, together] },
  'transactions without a common key': { keyCount: 8, calls: [compare] },
};

async function start(s: ClusterScenario, settings: Parameters<typeof createBucket>[2] = {}): Promise<void> {
  s.network.maxPayloadBytes = 1024 * 1024;
  await s.start();
  await createBucket(s, bucket, settings);
  await startNodeServices(s, s.node('n1'));
  await s.wait(s.client.raw.get(bucket, 'web.first'));
}

function connect(
  s: ClusterScenario,
  grants: readonly string[] | undefined,
  mayTransact = true,
  denials: string[] = [],
): KeyClient {
  if (grants === undefined) return s.client.raw;
  const { process } = s.client;
  const bus = s.network.connect(`application of ${grants}`, process);
  logIn(
    bus,
    process.clock,
    grants,
    (subject) => denials.push(subject),
    (pattern) => mayTransact || !pattern.includes('.txn'),
  );
  return connectRequests(bus, { prefix: 'kv', clock: process.clock, random: s.world.fork(), timeoutMs: 20_000 });
}

/**
 * Makes the same calls for every `prefix`. An outcome is text without the prefix, in which revisions are numbered by
 * their first appearance, because calls on different keys have no order.
 */
async function run(
  s: ClusterScenario,
  client: KeyClient,
  { keyCount, calls }: Mix,
  prefix: string,
  count: number,
  isBurst = true,
) {
  const random = seededRandom(7);
  const drawKey = () => `${prefix}${random.nextU32() % keyCount}.n`;
  const makeCalls = async () => {
    const outcomes: Promise<unknown>[] = [];
    for (let index = 0; index < count; index++) {
      const call = (calls[random.nextU32() % calls.length] as MakeCall)(client, drawKey(), drawKey(), index);
      outcomes.push(
        call.catch(({ name, code, happened, message }: RingraftError) => ({ name, code, happened, message })),
      );
      if (!isBurst) await outcomes.at(-1);
    }
    return Promise.all(outcomes);
  };
  s.network.distanceMs = (from, to) => (isBurst && from !== to ? roundTripMs / 2 : 0);
  const startMs = s.world.nowMs;
  const outcomes = await s.wait(makeCalls());
  const ranks = new Map<string, number>([['0', 0]]);
  const rankOf = (revision: string) => `${ranks.get(revision) ?? ranks.set(revision, ranks.size).get(revision)}`;
  const describe = (outcome: unknown) =>
    JSON.stringify(outcome ?? null, (name, value) =>
      value?.type === 'Buffer' ? Buffer.from(value).toString() : name === 'expiresAtMs' || value,
    )
      .replaceAll(prefix, '')
      .replace(/(?<=revision\W+)\d+/g, rankOf);
  return { outcomes: outcomes.map(describe), roundTrips: Math.round((s.world.nowMs - startMs) / roundTripMs) };
}

function testBurst(
  title: string,
  mix: Mix,
  { count = 1000, maxRoundTrips = 10, hasTag = true, settings = {} } = {},
): void {
  test(
    title,
    clusterScenario(oneNode, async (t, s) => {
      await start(s, settings);
      const prefixOf = (index: number) => (hasTag ? `web.{${index}}.` : `web.${index}.`);
      const expected = await run(s, s.client.raw, mix, prefixOf(9), count, false);
      for (const [index, [login, grants]] of Object.entries(logins).entries()) {
        const { outcomes, roundTrips } = await run(s, connect(s, grants), mix, prefixOf(index), count);
        t.log(`${login}: ${roundTrips} round trips`);
        const wrongIndex = outcomes.findIndex((outcome, at) => outcome !== expected.outcomes[at]);
        t.is(outcomes[wrongIndex], expected.outcomes[wrongIndex], `${login}, call ${wrongIndex}`);
        t.true(roundTrips <= maxRoundTrips, `${login}: ${roundTrips} round trips`);
      }
    }),
  );
}

testBurst('1,000 calls of all kinds take at most ten round trips', { keyCount: 20, calls: Object.values(kinds) });

for (const [name, mix] of Object.entries(mixes))
  testBurst(`100 calls take at most five round trips: ${name}`, mix, { count: 100, maxRoundTrips: 5 });

testBurst(
  'calls on one key without a hash tag share round trips in an ordered bucket',
  { keyCount: 1, calls: Object.values(kinds).filter((kind) => kind !== together && kind !== kinds.create) },
  { count: 100, hasTag: false, settings: { ordered: true, history: 5 } },
);

const withId: MakeCall = (client, key, _, index) => client.incr(bucket, key, 1, { requestId: `${index % 20}` });
const invalid: MakeCall = (client, key) => client.put(bucket, key, '', { ttlMs: 0 });
testBurst(
  'calls that cannot join a batch keep their place and their results',
  { keyCount: 2, calls: [...Object.values(kinds), order, order, withId, invalid] },
  { count: 80, maxRoundTrips: 40 },
);

test(
  'a burst succeeds where transactions would fail: with large values, and without the right to them',
  clusterScenario(oneNode, async (t, s) => {
    await start(s);
    const largeKeys = [...'abcde'].map((name) => `{large}${name}`);
    for (const key of largeKeys) await s.wait(s.client.raw.put(bucket, key, Buffer.alloc(220_000)));
    for (const [client, keys] of [
      [s.client.raw, ['{large}count', ...largeKeys]],
      [connect(s, logins.application, false), ['count']],
    ] as const) {
      const count = async () => {
        const [, [entry]] = await Promise.all([client.incr(bucket, keys[0]), client.getTogether(bucket, keys)]);
        return Number(entry?.value);
      };
      t.deepEqual(await s.wait(Promise.all([count(), count(), count()])), [1, 2, 3]);
    }
  }),
);

test(
  'a transaction that waits for another shard holds up only the calls that depend on it',
  clusterScenario(oneNode, async (t, s) => {
    await start(s);
    s.network.intercept = ({ message }) => !message.payload.includes('silent');
    for (const grants of [logins.administrator, logins.application]) {
      const client = connect(s, grants);
      const burst = (otherKey: string) =>
        [1, 2, 3].flatMap(() => [compare(client, '{t}a', otherKey), get(client, '{t}a')]);
      const earlierCalls = burst('{t}b');
      const keys = ['{t}b', 'silent1', 'silent2', 'silent3'];
      const stuck = client
        .transact(bucket, { do: keys.map((key) => ({ op: 'incr', key })) }, { timeoutMs: 2000 })
        .catch(() => 'stuck');
      const others = Promise.all([...earlierCalls, ...burst('{t}c')]).then(() => 'others');
      t.is(await s.wait(Promise.race([stuck, others])), 'others');
      await s.wait(stuck);
    }
  }),
);

test(
  'a transaction that the login may not send fails alone',
  clusterScenario(oneNode, async (t, s) => {
    await start(s);
    const denials: string[] = [];
    const client = connect(s, logins['limited application'], true, denials);
    for (const _ of [1, 2]) {
      denials.length = 0;
      const calls = ['web', 'web', 'web', 'other', 'web'].map((prefix) =>
        compare(client, 'web.{t}', `${prefix}.{t}`).then(
          () => 'ok',
          ({ code, happened }) => `${code} ${happened}`,
        ),
      );
      t.deepEqual(await s.wait(Promise.all(calls)), ['ok', 'ok', 'ok', 'DENIED no', 'ok']);
    }
    t.is(denials.length, 1, 'the second batch does not try the wide subject');
  }),
);

test(
  'getTogether has one deadline for all its reads',
  clusterScenario(oneNode, async (t, s) => {
    await start(s);
    s.network.distanceMs = (from, to) => (from === to ? 0 : roundTripMs / 2);
    for (const grants of [logins.administrator, logins.application]) {
      const call = connect(s, grants).getTogether(bucket, ['{t}a', '{t}b'], { timeoutMs: 1.5 * roundTripMs });
      t.like(await s.wait(call.catch((error) => error)), { code: 'TIMEOUT', happened: 'no' });
    }
  }),
);

const pair = ['{t}a', '{t}b'] as const;

async function startWithPair(s: ClusterScenario, settings = {}): Promise<void> {
  await start(s, settings);
  for (const key of pair) await s.wait(s.client.raw.put(bucket, key, '0'));
}

/** Calls that form a mixed batch, and need no transaction without one. */
const pairBurst = (client: KeyClient, write = (key: string): Promise<unknown> => client.incr(bucket, key)) =>
  Promise.all([1, 2, 3, 4].flatMap(() => [client.getTogether(bucket, pair), ...pair.map(write)]));

test(
  'no call runs as a transaction after a probe has failed',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s);
    const fullNode = s.network.connect('full node', s.client.process);
    const error = { code: 'DISK_FULL', message: 'full', happened: 'no' };
    s.network.intercept = ({ message: { subject, replyTo, headers = {} } }) => {
      if (!subject.startsWith('kv.txn')) return true;
      fullNode.publish('client', replyTo as string, encodePublicResponse('KvTransactionAnswer', { error }), {
        headers,
      });
      return false;
    };
    const client = connect(s, logins.application);
    const writeAndRead = (key: string) => Promise.all([incr(client, key), get(client, key)]);
    await t.notThrowsAsync(s.wait(pairBurst(client, writeAndRead)));
  }),
);

/** Whether the calls send a message with this text on a subject with this prefix. */
async function sends(s: ClusterScenario, prefix: string, text: string, makeCalls: () => Promise<unknown>) {
  let isSent = false;
  s.network.intercept = ({ message: { subject, payload } }) => {
    isSent ||= subject.startsWith(prefix) && payload.includes(text);
    return true;
  };
  await s.wait(makeCalls());
  return isSent;
}

test(
  'an application forms mixed batches from its first burst on',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s);
    const client = connect(s, logins.application);
    t.true(await sends(s, 'kv.txn', 'incr', () => pairBurst(client)));
  }),
);

test(
  'a login without transactions is probed once, and keeps its plain batches',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s);
    const denials: string[] = [];
    const client = connect(s, logins.application, false, denials);
    for (const _ of [1, 2]) await s.wait(pairBurst(client));
    t.deepEqual(denials, ['kv.txn.shop']);
    t.true(await sends(s, 'kv.batch', 'get', () => client.getMany(bucket, pair)));
  }),
);

test(
  'an unanswered probe leaves time for the call with the earliest deadline',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s);
    s.network.intercept = ({ message }) => !message.subject.startsWith('kv.txn');
    const client = connect(s, logins.application);
    await t.notThrowsAsync(
      s.wait(Promise.all([pairBurst(client), client.incr(bucket, pair[1], 1, { timeoutMs: 900 })])),
    );
  }),
);

test(
  'a create in a burst is stored as a create in an ordered bucket',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s, { ordered: true });
    const createFlags: unknown[] = [];
    const appendVersion = OrderedWriter.prototype['appendVersion'];
    t.teardown(() => void Object.assign(OrderedWriter.prototype, { appendVersion }));
    OrderedWriter.prototype['appendVersion'] = function (...args) {
      if (`${args[3].value}` === 'created') createFlags.push(args[3].isCreate);
      return appendVersion.apply(this, args);
    };
    for (const client of [s.client.raw, connect(s, logins.application)])
      for (const options of [{ ifAbsent: true }, { ifRevision: 0 }]) {
        const key = `{t}new${createFlags.length}`;
        const earlierCalls = [pairBurst(client), client.getTogether(bucket, [...pair, key])];
        await s.wait(Promise.all([...earlierCalls, client.put(bucket, key, 'created', options)]));
      }
    t.deepEqual([...new Set(createFlags)], [true]);
  }),
);

test(
  'a weak read does not overtake a write that waits for a probe',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s);
    s.network.intercept = ({ message }) => !message.subject.startsWith('kv.txn');
    const client = connect(s, logins.application);
    const burst = pairBurst(client).catch(() => {});
    t.is(`${(await s.wait(client.get(bucket, pair[0], { consistency: 'one' })))?.value}`, '4');
    await s.wait(burst);
  }),
);

test(
  'neither a probe nor a batch reads a value over 4 KiB in a transaction',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s);
    await s.wait(s.client.raw.put(bucket, pair[0], Buffer.alloc(5000)));
    const client = connect(s, logins.application);
    t.false(await sends(s, 'kv.txn', 'get', () => pairBurst(client, (key) => client.append(bucket, key, '0'))));
  }),
);

test(
  'a weak read with a short timeout does not wait for an unanswered probe',
  clusterScenario(oneNode, async (t, s) => {
    await startWithPair(s);
    s.network.intercept = ({ message }) => !message.subject.startsWith('kv.txn');
    const client = connect(s, logins.application);
    const burst = pairBurst(client);
    await s.runFor(100);
    t.like(await s.wait(client.get(bucket, pair[0], { consistency: 'one', timeoutMs: 500 })), { maybeStale: true });
    await s.wait(burst);
  }),
);

test(
  'a burst is batched once the call whose timeout was too short for the probe has ended',
  clusterScenario(oneNode, async (t, s) => {
    await start(s);
    const call: MakeCall = (client, key, otherKey, index) =>
      index % 2 ? order(client, key, otherKey, index) : client.get(bucket, key, index === 90 ? { timeoutMs: 250 } : {});
    const { roundTrips } = await run(s, connect(s, logins.application), { keyCount: 1, calls: [call] }, '{t}', 100);
    t.true(roundTrips <= 10, `${roundTrips} round trips`);
  }),
);
