/**
 * Goal: an in-process client, which calls its node in memory, gets the same responses as any other client, whatever
 * happens to the node.
 * Method: simulated scenarios (`scenario.ts`), and seeded runs in which each node has such a client.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import type { RoutedClient } from '../../../../src/client/direct/index.js';
import { type BatchOperation, consistencies } from '../../../../src/protocol/calls/index.js';
import { type CatalogueEntry, operations } from '../../../../src/protocol/operations/index.js';
import { scenario } from '../scenario.js';
import { scenarioBucket as bucket } from '../scenario-client.js';

/** The result fields that legitimately differ between two clients. */
const ownNumbers = new Set(['revision', 'expiresAtMs', 'stalenessMs']);
const comparable = (response: unknown): string =>
  JSON.stringify(response, (name, value) => (ownNumbers.has(name) && typeof value === 'number' ? value > 0 : value));

async function outcomeOf(asked: Promise<unknown>): Promise<string> {
  try {
    return comparable({ result: await asked });
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    const { code, message, happened, fields } = error;
    return comparable({ code, message: message.replace(/revision \d+/, 'revision'), happened, fields });
  }
}

/** The operation as data, with a sample argument if it takes one. */
function operationOf({ method, argument, access }: CatalogueEntry, key: string, options: object): BatchOperation {
  const taken = argument === 'value' ? { value: 'new' } : argument === 'amount' ? { by: 5 } : {};
  const asked = { op: method, key, ...taken, options: access === 'read' ? {} : options };
  return asked as unknown as BatchOperation;
}

/** Runs every operation variant on keys with this prefix, and returns the outcomes. The append limit depends on its length. */
async function askAll(client: RoutedClient, name: string): Promise<readonly string[]> {
  const outcomes: string[] = [];
  let keys = 0;
  for (const [operation, description] of Object.entries<CatalogueEntry>(operations)) {
    for (const before of [undefined, '7', 'text']) {
      for (const options of [{}, { ifAbsent: true }, { ifRevision: 1 }, { ifValue: Buffer.from('7') }]) {
        const key = `${name}-${keys++}`;
        if (before !== undefined) await client.put(bucket, key, before, { ttlMs: 1_000_000 });
        const told = await outcomeOf(client.run(bucket, operationOf(description, key, options)));
        const after = await outcomeOf(client.get(bucket, key));
        outcomes.push(`${operation} ${before} ${Object.keys(options)}: ${told}, then ${after}`);
      }
    }
  }
  for (const consistency of consistencies) {
    await client.put(bucket, `${name}-read`, 'value');
    outcomes.push(`${consistency}: ${await outcomeOf(client.lookUp(bucket, `${name}-read`, { consistency }))}`);
  }
  const grown = `${name}-grown`;
  for (let part = 0; part < 2; part++) await client.append(bucket, grown, Buffer.alloc(30_000, 'x'));
  outcomes.push(`grown: ${await outcomeOf(client.append(bucket, grown, Buffer.alloc(30_000, 'x')))}`);
  outcomes.push(`too large: ${await outcomeOf(client.put(bucket, grown, Buffer.alloc(65_000)))}`);
  return outcomes;
}

test(
  'each operation has the same outcome in process and through NATS',
  scenario({ seeds: [1], limits: { maxValueBytes: 100_000 } }, async (t, s) => {
    const near = await s.clientIn(s.leader());
    const { batches, results, resultMessages } = s.leader().host?.status.counters ?? {};
    const told = await s.wait(askAll(near.raw, 'near'));
    const counters = s.leader().host?.status.counters ?? {};
    t.true((counters.results ?? 0) - (results ?? 0) > 300);
    t.true((counters.batches ?? 0) - (batches ?? 0) > 300, 'batches count whichever way they came');
    t.is(counters.resultMessages, resultMessages, 'what is told in the process is no message');
    t.deepEqual(told, await s.wait(askAll(s.client.raw, 'away')));
    t.regex(told.at(-2) ?? '', /TOO_LARGE/);

    s.network.maxPayloadBytes = 50_000;
    const oversized = await s.wait(outcomeOf(near.raw.get(bucket, 'near-grown')));
    t.like(JSON.parse(oversized), { code: 'TOO_LARGE', happened: 'no' });
    t.is(await s.wait(outcomeOf(s.client.raw.get(bucket, 'near-grown'))), oversized);
  }),
);

test(
  'a leader is partitioned with its in-process client: a write in flight takes effect once, and the client moves to the new leader',
  scenario({ seeds: [1, 2, 3, 4] }, async (t, s) => {
    const old = s.leader();
    const near = await s.clientIn(old);
    await s.wait(near.put('a', '1'));
    s.isolate([old.id]);
    const put = near.put('a', '2');
    const increment = near.raw.incr(bucket, 'n', 1);
    const isReplaced = (): boolean => ![undefined, old].includes(s.leaderOf(s.shard));
    await s.until(isReplaced, 5000, 'another leader');
    t.is(await s.get('a'), '1');
    s.healPartitions();
    await s.wait(put);
    t.is((await s.wait(increment)).value, 1);
    t.is(await s.get('a'), '2');
    t.is((await s.wait(s.client.raw.incr(bucket, 'n', 1))).value, 2);
  }),
);

test(
  'leadership moves between nodes while their in-process clients increment: each increment takes effect once',
  scenario({ seeds: [1, 2] }, async (t, s) => {
    const clients = [];
    for (const node of s.nodes) clients.push(await s.clientIn(node));
    const told: Promise<{ readonly value: number }>[] = [];
    for (let round = 0; round < 12; round++) {
      for (const { raw } of clients) for (let n = 0; n < 5; n++) told.push(raw.incr(bucket, 'n', 1));
      await s.runFor(s.world.between(0, 3));
      const leader = s.leaderOf(s.shard);
      const next = s.nodes[round % s.nodes.length];
      const { raft } = leader === undefined ? {} : s.group(leader, s.shard);
      const to = next === undefined ? undefined : s.group(next, s.shard).replicaId;
      if (leader !== undefined && to !== undefined)
        leader.process?.run(() => raft?.transferLeadership(to, leader.process?.clock.nowMs() ?? 0));
      await s.runFor(s.world.between(0, 40));
    }
    const values = (await s.wait(Promise.all(told))).map(({ value }) => value);
    t.deepEqual(
      values.sort((a, b) => a - b),
      told.map((_, at) => at + 1),
    );
  }),
);

test(
  'a node stops while its in-process client writes: accepted requests get responses, and the rest go to other nodes',
  scenario({ seeds: [1, 2, 3] }, async (t, s) => {
    const node = s.leader();
    const near = await s.clientIn(node);
    const told: Promise<{ readonly value: number }>[] = [];
    const sendRequest = (): void => void told.push(near.raw.incr(bucket, 'n', 1));
    for (let n = 0; n < 40; n++) sendRequest();
    let hasStopped = false;
    node.process?.run(
      () =>
        void node.host?.stop().then(() => {
          hasStopped = true;
        }),
    );
    while (!hasStopped) {
      await s.runFor(1);
      sendRequest();
    }
    const startMs = s.world.nowMs;
    sendRequest();
    const values = (await s.wait(Promise.all(told))).map(({ value }) => value);
    t.true(s.world.nowMs - startMs < 100, `${s.world.nowMs - startMs} ms after it had stopped`);
    t.deepEqual(
      values.sort((a, b) => a - b),
      told.map((_, at) => at + 1),
    );
    t.not(s.leader(), node);
    node.crash(false);
  }),
);

test(
  'an in-process client gets many large values in turns, and a small one before the last of them',
  scenario({ seeds: [1] }, async (t, s) => {
    const node = s.leader();
    const near = await s.clientIn(node);
    const large = Array.from({ length: 40 }, (_, at) => `large-${at}`);
    for (const key of large) await s.wait(near.put(key, key.padEnd(30_000, 'x')));
    await s.wait(near.put('small', 'value'));
    const order: string[] = [];
    const read = (key: string): Promise<void> =>
      near.get(key, 'lease').then((value) => {
        t.is(value, key === 'small' ? 'value' : key.padEnd(30_000, 'x'));
        order.push(key);
      });
    await s.wait(Promise.all([...large, 'small'].map(read)));
    const { largeAnswersDelayed = 0 } = node.host?.status.counters ?? {};
    t.true(largeAnswersDelayed >= 10, `${largeAnswersDelayed} waited for their turn`);
    t.true(order.indexOf('small') < 15, order.join(' '));
  }),
);
