/**
 * Goal: count the cost of writes with unique values, and show that neither a long list nor a stale cluster map bypasses
 * an index.
 * Method: simulated scenarios.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import type { RoutedClient } from '../../../../src/client/direct/index.js';
import type { ManagerRequest } from '../../../../src/protocol/wire/index.js';
import { createUniqueIndex } from '../../../../src/router/admin-tasks/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { ScenarioClient } from '../scenario-client.js';

const options = { shards: 4, seeds: [1] };
const name = 'default';

const numbers = (count: number, from = 0): number[] => Array.from({ length: count }, (_, at) => from + at);
const user = (email: unknown, phone?: unknown): string => JSON.stringify({ email, phone });

const outcomeOf = (request: Promise<unknown>): Promise<string> =>
  request.then(
    () => 'ok',
    (error: unknown) => {
      if (!isRingraftError(error)) throw error;
      return `${error.code}: ${error.message}`;
    },
  );

const put = (s: ClusterScenario, key: string, value: string, client = s.client.raw): Promise<string> =>
  s.wait(outcomeOf(client.put(name, key, value)));

async function order(s: ClusterScenario, request: ManagerRequest): Promise<void> {
  await s.manage(request);
  await s.runFor(2000);
}

async function addUniqueIndex(s: ClusterScenario, index: string): Promise<void> {
  await order(s, { op: 'createIndex', name, index, on: `$.${index}`, unique: true, onDuplicates: 'enforce' });
}

async function connect(s: ClusterScenario, name = 'c2'): Promise<RoutedClient> {
  const { world, cluster } = s;
  const deps = { world, network: cluster.network, name, clientNumber: 2, timeoutMs: 20_000, nextStamp: () => 0 };
  const client = new ScenarioClient(deps);
  await s.wait(client.connect());
  return client.raw;
}

/** After these puts, the client checks the values of a put before it sends it. */
async function putNewValues(s: ClusterScenario, prefix: string, client = s.client.raw): Promise<void> {
  for (const at of numbers(8)) await put(s, `${prefix}${at}`, user(`${prefix}${at}`), client);
}

type Counts = { readonly commands: number; readonly lookUps: number; readonly reads: number };

/** Counts the requests to all nodes during the work, until its transactions have finished. */
async function costOf(s: ClusterScenario, work: () => Promise<unknown>): Promise<Counts> {
  const count = async (): Promise<Counts> => {
    await s.runFor(200);
    const all = await s.wait(Promise.all(s.cluster.founders.map(({ id }) => s.client.raw.admin.nodeStatus(id))));
    const sum = (counter: string): number => all.reduce((total, { counters }) => total + (counters[counter] ?? 0), 0);
    return { commands: sum('puts'), lookUps: sum('scans'), reads: sum('gets') };
  };
  await s.runFor(2000);
  const before = await count();
  await work();
  const { commands, lookUps, reads } = await count();
  return { commands: commands - before.commands, lookUps: lookUps - before.lookUps, reads: reads - before.reads };
}

test(
  'concurrent writes share their look-up, and a put that keeps its value stays one command',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await addUniqueIndex(s, 'email');
    await putNewValues(s, 'first');
    const putAll = (phone: number) =>
      s.wait(Promise.all(numbers(200).map((at) => s.client.raw.put(name, `k${at}`, user(at, phone)))));
    const added = await costOf(s, () => putAll(1));
    t.true(added.lookUps <= 4, `${added.lookUps} look-ups`);
    t.true(added.reads <= 210, `${added.reads} reads`);
    t.true(added.commands <= 3 * 200, `${added.commands} commands`);
    t.is((await costOf(s, () => putAll(2))).commands, 200);
    t.deepEqual(await costOf(s, () => putAll(3)), { commands: 200, lookUps: 0, reads: 0 });
    t.is((await costOf(s, () => put(s, 'list', user(numbers(256, 1000))))).lookUps, 1);
    const inTurns = async (): Promise<void> => {
      for (const at of numbers(6)) for (const phone of [1, 2]) await put(s, `mixed${at}`, user(`mixed${at}`, phone));
    };
    t.is((await costOf(s, inTurns)).lookUps, 6);
  }),
);

test(
  'of concurrent writes with one value one succeeds, beside old duplicates',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await s.wait(Promise.all(numbers(50).map((at) => s.client.raw.put(name, `old${at}`, user(0)))));
    await addUniqueIndex(s, 'email');
    const clients = [s.client.raw, await connect(s)];
    for (const [at, client] of clients.entries()) await putNewValues(s, `first${at}/`, client);
    const compete = (value: number) =>
      Promise.all(
        numbers(4).map((at) => outcomeOf((clients[at % 2] as RoutedClient).put(name, `k${value}/${at}`, user(value)))),
      );
    const outcomes = await s.wait(Promise.all(numbers(10).map(compete)));
    const countOf = (start: string) => outcomes.map((some) => some.filter((one) => one.startsWith(start)).length);
    t.deepEqual(countOf('ok'), [0, 1, 1, 1, 1, 1, 1, 1, 1, 1]);
    t.deepEqual(countOf('NOT_UNIQUE'), [4, 3, 3, 3, 3, 3, 3, 3, 3, 3]);
    const fresh = await connect(s, 'c3');
    await putNewValues(s, 'last', fresh);
    t.is(await put(s, 'old0', user(0, 'kept'), fresh), 'ok');
  }),
);

test(
  'a client whose map lacks the newest unique index gets no duplicate into it',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await addUniqueIndex(s, 'email');
    await put(s, 'anna', JSON.stringify({ email: 'a', phone: 1, nick: 1, badge: 1 }));
    const stale = await connect(s);
    await addUniqueIndex(s, 'phone');
    t.regex(await put(s, 'bob', user('b', 1), stale), /^NOT_UNIQUE: another key has the same phone/);
    await addUniqueIndex(s, 'nick');
    const nick = JSON.stringify({ email: 'c', nick: 1 });
    t.regex(await put(s, 'carl', nick, stale), /^NOT_UNIQUE: another key has the same nick/);
    await addUniqueIndex(s, 'badge');
    // Most of these keys lie in another shard than the first, and are only prepared there.
    const puts = numbers(8).map(
      (at) => ({ op: 'put', key: `k${at}`, value: JSON.stringify({ email: at, badge: at === 7 ? 1 : null }) }) as const,
    );
    t.regex(await s.wait(outcomeOf(stale.transact(name, { do: puts }))), /^NOT_UNIQUE: another key has the same badge/);
  }),
);

test(
  'a list of more than 256 elements is refused by name, also where it was there before the index',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw: client, process } = s.client;
    const waiter = { clock: process.clock, signal: new AbortController().signal, timeoutMs: 20_000 };
    const makeUnique = () =>
      s.wait(outcomeOf(createUniqueIndex(client, { name, index: 'email', on: '$.email' }, waiter)));
    await put(s, 'full', user(numbers(256)));
    await put(s, 'long', user([...numbers(256, 1000), 0]));
    t.regex(
      await makeUnique(),
      /^NOT_UNIQUE: .* more than 256 distinct elements, too many to check for duplicates: long\. Change or delete these keys, then create the index again\.$/,
    );
    await put(s, 'long', user(numbers(256, 1000)));
    t.is(await makeUnique(), 'ok');
    const refusal = /^TOO_LARGE: the value has more than 256 different elements at \$\.email, and unique index email/;
    const longer = user([...numbers(256, 1000), 0]);
    t.regex(await put(s, 'long', longer), refusal);
    t.regex(await put(s, 'new', user(numbers(257, 2000))), refusal);
    t.regex(
      await s.wait(outcomeOf(client.transact(name, { do: [{ op: 'put', key: 'long', value: longer }] }))),
      refusal,
    );
    await put(s, 'half', user(numbers(257, 2000)).slice(0, -1));
    t.regex(await s.wait(outcomeOf(client.append(name, 'half', '}'))), refusal);
    t.is(await put(s, 'repeating', user(numbers(1000).map((at) => 3000 + (at % 256)))), 'ok');
  }),
);

test(
  'a key with an overlong list keeps it, or a part of it, in writes that add other values',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw: client } = s.client;
    const list = numbers(300);
    await put(s, 'long', user(list, 1));
    await addUniqueIndex(s, 'email');
    await addUniqueIndex(s, 'phone');
    t.is(await put(s, 'long', user(list, 2)), 'ok');
    t.is(await put(s, 'long', user(list, 3)), 'ok');
    const both = [
      { op: 'put', key: 'other', value: user(257, 4) },
      { op: 'put', key: 'long', value: user(list, 3) },
    ] as const;
    t.is(await s.wait(outcomeOf(client.transact(name, { do: both }))), 'ok');
    // Each removal brings a further element into the index.
    t.is(await put(s, 'long', user(list.slice(1), 3)), 'ok');
    t.regex(await put(s, 'long', user(list.slice(2), 3)), /^NOT_UNIQUE: .* same email/);
    for (const key of ['long', 'new']) {
      t.regex(await put(s, key, user([...numbers(299, 1000), 0], 5)), /^TOO_LARGE/);
    }
    t.regex(await put(s, 'long', user([...list.slice(1), 0], 5)), /^TOO_LARGE/);
  }),
);

test(
  'a put that keeps its values is not overtaken by the next operation on its key',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw: client } = s.client;
    await addUniqueIndex(s, 'email');
    await putNewValues(s, 'a');
    await s.wait(Promise.all([client.put(name, 'a0', user('a0', 1)), client.delete(name, 'a0')]));
    t.is(await s.wait(client.get(name, 'a0')), undefined);
    await putNewValues(s, 'b');
    const last = user('b0', 2);
    await s.wait(
      Promise.all([client.put(name, 'b0', user('b0', 1)), client.put(name, 'b0', last, { requestId: 'r' })]),
    );
    t.is((await s.wait(client.get(name, 'b0')))?.value.toString(), last);
  }),
);
