/**
 * Goal: an application's transactions take effect once in its session, and share messages without waiting for each other.
 * Method: an application's client, or protobuf requests, on a simulated cluster whose messages are observed and dropped.
 */
import test from '#ava';
import { bucketId } from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import {
  decodePublicRequest,
  decodePublicResponse,
  defaultSplitPosition,
  encodePublicRequest,
  encodePublicResponse,
  type MapShard,
  StepKind,
} from '../../../../src/protocol/wire/index.js';
import { addIdentity, stepOperation } from '../../../../src/router/transactions/steps.js';
import { requestMutants } from '../../mutants/request-mutants.js';
import type { SimDelivery } from '../../world/network.js';
import { clusterBucket } from '../../world/sim-cluster.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startScenarioService } from '../scenario-service.js';
import { connectApplication } from './transaction-fixture.js';

const oneNode = { founders: 1, replication: 1, shards: 4, seeds: [1] };
const timeoutMs = 30_000;
const success = 'then';
const protobuf = { 'Content-Type': 'application/protobuf' };

const burst = <T>(count: number, call: (index: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length: count }, (_, index) => call(index)));

/** Increments two keys, which lie in one shard for an even index. */
const incrementPair = (client: KeyClient, name: string, index: number) => {
  const keys =
    index % 2 === 0 ? [`{${name}${index}}a`, `{${name}${index}}b`] : [`${name}${index}a`, `${name}${index}b`];
  return client
    .transact('default', { do: keys.map((key) => ({ op: 'incr', key })) }, { timeoutMs })
    .then(({ results }) => results.map(({ number }) => number).join());
};

async function warmApplication(s: ClusterScenario): Promise<KeyClient> {
  await s.start();
  const application = await connectApplication(s);
  for (const name of ['cold', 'warm']) await s.wait(burst(40, (index) => incrementPair(application, name, index)));
  return application;
}

type SentTransaction = { requestId?: string; memorySession?: string; batch?: readonly SentTransaction[] };

/** Lists the transactions of each message that the application sends from now on. */
function observeRequests(s: ClusterScenario, passes: (delivery: SimDelivery) => boolean = () => true) {
  const messages: (readonly SentTransaction[])[] = [];
  s.network.intercept = (delivery) => {
    const { from, message } = delivery;
    if (from === 'application' && message.subject.startsWith('kv.txn')) {
      const request = decodePublicRequest('KvTransactionRequest', message.payload) as SentTransaction;
      if (message.payload.length > 0) messages.push(request.batch?.length ? request.batch : [request]);
    }
    return passes(delivery);
  };
  return messages;
}

test.serial(
  'a burst shares one message and has a session, and a lone transaction is sent at once',
  clusterScenario(oneNode, async (t, s) => {
    const application = await warmApplication(s);
    const messages = observeRequests(s);
    t.deepEqual(new Set(await s.wait(burst(100, (index) => incrementPair(application, 'k', index)))), new Set(['1,1']));
    t.true(messages.length <= 8, `${messages.length} messages`);
    t.is(messages.flat().length, 100);
    t.true(messages.flat().every(({ memorySession, requestId }) => memorySession && !requestId));
    messages.length = 0;
    await s.wait(incrementPair(application, 'k', 1));
    t.deepEqual(
      messages.map(({ length }) => length),
      [1],
    );
  }),
);

/** The responses to a burst are lost while the leaders change and a shard splits. Returns the counters afterwards. */
async function countersAfterLostResponses(s: ClusterScenario): Promise<Set<string>> {
  const application = await warmApplication(s);
  s.network.intercept = ({ to }) => to !== 'application';
  const results = burst(60, (index) => incrementPair(application, 'k', index));
  await s.runFor(200);
  const shard = s.map.shards[0] as MapShard;
  await s.manage({ op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
  await s.runFor(3000);
  s.network.intercept = () => true;
  const firstResults = await s.wait(results);
  const nextResults = await s.wait(burst(60, (index) => incrementPair(application, 'k', index)));
  return new Set(firstResults.map((result, index) => `${result} ${nextResults[index]}`));
}

test.serial(
  'transactions whose shared response is lost take effect once, also across a split',
  clusterScenario({}, async (t, s) => void t.deepEqual(await countersAfterLostResponses(s), new Set(['1,1 2,2']))),
);

test.serial('with the mutant session-forgets-decision, they take effect again', async (t) => {
  t.teardown(requestMutants['session-forgets-decision']());
  await clusterScenario({ seeds: [1] }, async (_, s) => void t.true((await countersAfterLostResponses(s)).size > 1))(t);
});

test.serial(
  'a transaction that waits for a lock delays no other in its message',
  clusterScenario(oneNode, async (t, s) => {
    const application = await warmApplication(s);
    const { raw, process } = s.client;
    await s.wait(raw.get('default', 'first'));
    // The administrator's client hears nothing, so its transaction keeps the locks that it has prepared.
    s.network.intercept = ({ to }) => to !== process.name;
    const lockedKeys = ['first', ...Array.from({ length: 8 }, (_, index) => `{k${40 + 2 * index}}a`)];
    const locking = raw.transact('default', { do: lockedKeys.map((key) => ({ op: 'touch', key })) }, { timeoutMs });
    await s.runFor(20);
    const startedMs = s.world.nowMs;
    const timed = (index: number) => incrementPair(application, 'k', index).then(() => s.world.nowMs - startedMs);
    const durationsMs = await s.wait(burst(56, timed));
    s.network.intercept = () => true;
    await s.wait(locking);
    t.true(Math.max(...durationsMs) > 300);
    t.true(Math.max(...durationsMs.slice(0, 40)) < 100);
  }),
);

test.serial(
  'transactions go alone if NATS passes only the first response to a request',
  clusterScenario(oneNode, async (t, s) => {
    await s.start();
    const application = await connectApplication(s);
    const answered = new Set<string>();
    const messages = observeRequests(
      s,
      ({ to, message: { subject } }) => to !== 'application' || answered.size < answered.add(subject).size,
    );
    for (const name of ['a', 'b', 'c']) await s.wait(burst(40, (index) => incrementPair(application, name, index)));
    t.is(messages.length, 120);
    t.truthy(messages.at(-1)?.[0]?.memorySession);
  }),
);

test.serial(
  'a transaction leaves its session after a refusal only if no attempt can have run',
  clusterScenario(oneNode, async (t, s) => {
    const application = await warmApplication(s);
    const bus = s.network.connect('lagging node', s.client.process);
    const error = { code: 'CONFIG', message: 'not yet', happened: 'no', option: 'session' };
    const refusal = encodePublicResponse('KvTransactionAnswer', { error });
    for (const [index, fates] of [['lost', 'refused'], ['refused']].entries()) {
      let dropsResponses = false;
      const messages = observeRequests(s, ({ from, to, message: { subject, replyTo = '' } }) => {
        if (from !== 'application' || !subject.startsWith('kv.txn')) return !dropsResponses || to !== 'application';
        const fate = fates.shift();
        dropsResponses = fate === 'lost';
        if (fate === 'refused')
          s.world.schedule(1, () => bus.publish('client', replyTo, refusal, { headers: protobuf }));
        return fate !== 'refused';
      });
      t.is(await s.wait(incrementPair(application, 'k', index)), '1,1');
      t.is(Boolean(messages.at(-1)?.[0]?.memorySession), index === 0);
    }
  }),
);

const sessionOf = (letter: string, lowest: number, sequence: number) => `${letter.repeat(22)} ${lowest} ${sequence}`;

/** By default, a request increments keys in several shards. */
async function requester(s: ClusterScenario) {
  const service = await startScenarioService(s);
  const increments = ['a', 'b', 'c', 'd'].map((key) => ({ op: 'incr', key: Buffer.from(key) }));
  return async (fields: object, headers = {}) => {
    const payload = encodePublicRequest('KvTransactionRequest', { [success]: increments, ...fields });
    const response = await service.request('kv.txn.default', payload, { ...protobuf, ...headers });
    return decodePublicResponse('KvTransactionAnswer', response.payload);
  };
}

test.serial(
  'a session that is parked on disk still knows the outcomes of its transactions, until they are acknowledged',
  clusterScenario(
    { ...oneNode, storage: { sessions: { maxSessions: 2, maxOutcomes: 64, idleMs: 3_600_000, sequencesPerPage: 4 } } },
    async (t, s) => {
      await s.start();
      const request = await requester(s);
      const counterOf = async (...place: Parameters<typeof sessionOf>) => {
        const { error, results } = await request({ memorySession: sessionOf(...place) });
        return error ? `${error.code} ${error.happened}` : results?.[0]?.number;
      };
      const sequences = Array.from({ length: 12 }, (_, index) => index + 1);
      for (const sequence of sequences) await counterOf('a', 1, sequence);
      for (const sequence of sequences) {
        for (const letter of 'bcd') await counterOf(letter, 1, sequence);
        t.is(await counterOf('a', 1, sequence), sequence);
      }
      await counterOf('a', 13, 13);
      t.is(await counterOf('a', 1, 12), 'SESSION_EXPIRED unknown');
    },
  ),
);

test.serial(
  'a transaction that reads values is repeatable in a session too, and a sequence serves one set of keys',
  clusterScenario(oneNode, async (t, s) => {
    await s.start();
    const request = await requester(s);
    const key = Buffer.from('a');
    const reading = { [success]: ['get', 'incr'].map((op) => ({ op, key })), memorySession: sessionOf('a', 1, 2) };
    await request({ memorySession: sessionOf('a', 1, 1) });
    const first = await request(reading);
    t.is(first.results?.[1]?.number, 2);
    t.deepEqual(await request(reading), first);
    const otherKey = { [success]: [{ op: 'incr', key: Buffer.from('{a}2') }], memorySession: sessionOf('a', 1, 1) };
    t.is((await request(otherKey)).error?.code, 'BAD_REQUEST');
    const otherCounter = ['a', 'secret'].map((name) => ({ op: 'incr', key: Buffer.from(name) }));
    t.is((await request({ [success]: otherCounter, memorySession: sessionOf('a', 1, 1) })).error?.code, 'BAD_REQUEST');
    const puts = ['a', 'other'].map((name) => ({ op: 'put', key: Buffer.from(name), value: Buffer.from('') }));
    const { results } = await request({ [success]: puts, memorySession: sessionOf('a', 1, 1) });
    t.false(Object.hasOwn(results?.[1] as object, 'number'), 'the counter of another key is not shown');
    const both = { session: sessionOf('a', 1, 3), memorySession: sessionOf('a', 1, 3) };
    t.is((await request(both)).error?.code, 'BAD_REQUEST');
  }),
);

test.serial(
  'a Decide step is refused if it travels in the session that it names',
  clusterScenario(oneNode, async (t, s) => {
    await s.start();
    const session = { clientId: Buffer.from('session1'), sequence: 2 ** 47 + 1, ackedBelow: 2 ** 47 + 1 };
    const step = { kind: StepKind.Decide, attempt: Buffer.from('attempt1'), notAfterMs: Number.MAX_SAFE_INTEGER };
    addIdentity(step, session);
    const operation = stepOperation({ bucketId: bucketId(clusterBucket.id), key: Buffer.from('a') }, step, session);
    await t.throwsAsync(s.wait(s.client.raw.transport.stamped.submit(operation, 1000)), { code: 'BAD_REQUEST' });
  }),
);

test.serial(
  'in a streamed batch, a refused transaction stops no other',
  clusterScenario(oneNode, async (t, s) => {
    await s.start();
    const request = await requester(s);
    const batch = ['other', 'default'].map((bucket) => ({
      [success]: [{ op: 'incr', bucket, key: Buffer.from('a') }],
    }));
    await request({});
    const {
      batch: payloads,
      positions,
      more,
    } = await request({ [success]: [], batch }, { 'Ringraft-Streamed': 'true' });
    const answers = payloads?.map((payload) => decodePublicResponse('KvTransactionAnswer', Buffer.from(payload)));
    t.deepEqual([positions, more], [[0, 1], false]);
    t.deepEqual(
      answers?.map(({ error, results }) => error?.code ?? results?.[0]?.number),
      ['DENIED', 2],
    );
  }),
);
