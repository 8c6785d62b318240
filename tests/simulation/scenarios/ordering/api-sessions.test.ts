/**
 * Goal: a write with a session takes effect once in every form, and a session reveals and affects nothing outside its subject.
 * Method: plain requests and the API client against a simulated cluster.
 */
import test from '#ava';
import { QueueDelayEstimator, withoutOutcomeClaim } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import { maxSequenceWindowSize } from '../../../../src/protocol/calls/index.js';
import { withoutOperationLabel } from '../../../../src/protocol/calls/transactions/results.js';
import { encodePublicResponse } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startScenarioService } from '../scenario-service.js';

const small = { shards: 1, seeds: [1] };
const id = '3b0c6f0e-52a1-4d7b-9c55-0e6f1d2a8b47';

async function begin(s: ClusterScenario) {
  await s.start();
  for (const name of ['a', 'b']) await s.manage({ op: 'createBucket', name });
  await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'counter' });
  const { request, json } = await startScenarioService(s);
  /** The revision and the body, or the error. */
  const send = async (subject: string, session: string, body = '', headers = {}) => {
    const response = await request(`kv.${subject}`, Buffer.from(body), { 'Kv-Session': session, ...headers });
    if (response.headers?.['Nats-Service-Error'] === undefined)
      return `${response.headers?.['Kv-Revision']} ${response.payload}`;
    const { code, happened } = JSON.parse(response.payload.toString()).error;
    return `${code} ${happened}`;
  };
  return { send, json };
}

function connect(s: ClusterScenario, isDelivered = (_payload: Buffer) => true) {
  const { process } = s.client;
  const bus = s.cluster.network.connect('c2', process);
  const publish = bus.publish.bind(bus);
  const subjects: string[] = [];
  bus.publish = (lane, subject, payload, options) => {
    if (subject.startsWith('kv.')) subjects.push(subject);
    if (isDelivered(payload)) publish(lane, subject, payload, options);
  };
  const options = { prefix: 'kv', clock: process.clock, random: s.world.fork(), timeoutMs: 20_000 };
  return { client: connectRequests(bus, options), subjects };
}

test(
  'a repeated request gets its first response in every form',
  clusterScenario(small, async (t, s) => {
    const { send, json } = await begin(s);
    const incr = { op: 'incr', key: 'n' };
    const requests = [
      ['incr.a.n', '1 1', ''],
      ['incr.a', '1 2', '{"key":"n"}'],
      ['batch.a', '3 3 4', JSON.stringify({ ops: [incr, incr] })],
      ['txn.a', '5 5', `{"then":[${JSON.stringify(incr)}]}`],
      ['putIfAbsent.a.k', '6 6', 'first'],
      ['put.a.k', '7 7', 'second'],
      ['getdel.a.k', '8 8', ''],
    ] as const;
    for (const [subject, numbers, body] of requests) {
      const first = await send(subject, `${id} ${numbers}`, body);
      t.notRegex(first, /^[A-Z]|error/, subject);
      t.is(await send(subject, `${id} ${numbers}`, body), first, subject);
    }
    for (const _ of [1, 2]) t.like(await json('kv.incr.a', { key: 'n', session: `${id} 9 9` }), { value: 6 });
    t.is(await send('incr.a.n', `${id} 1 1`), 'SESSION_EXPIRED unknown');
    t.regex(await send('get.a.n', `${id} 1 1`), / 6$/, 'a read ignores the session');
  }),
);

test(
  'a session belongs to one bucket, an outcome to one key, and what cannot have a session is refused',
  clusterScenario(small, async (t, s) => {
    const { send } = await begin(s);
    const longKey = 'k'.repeat(200);
    t.regex(await send('incr.a.secret', `${id} 1 1`, '4711'), / 4711$/);
    t.regex(await send(`incr.a.${longKey}`, `${id} 1 2`), / 1$/);
    t.is(await send('incr.a.mine', `${id} 1 1`), 'BAD_REQUEST no');
    t.is(await send('append.a.secret', `${id} 1 1`, 'x'), 'BAD_REQUEST no');
    t.is(await send(`incr.a.${longKey}2`, `${id} 1 2`), 'BAD_REQUEST no');
    t.regex(await send('incr.b.secret', `${id} 1 1`), / 1$/);
    t.regex(await send('incr.b.secret', `${id} 900 900`), / 2$/);
    t.regex(await send('incr.a.secret', `${id} 1 1`), / 4711$/);

    t.is(await send('incr.carts.n', `${id} 1 1`), 'BAD_REQUEST no');
    for (const session of [id, 'web-1 1 1', `${id} 1`, `${id} 0 1`, `${id} 5 4`, `${id} 5 5 6`, `${id} 1 ${2 ** 47}`])
      t.is(await send('put.a.k', session), 'BAD_REQUEST no', session);
  }),
);

test(
  'a write that stays lost while thousands of others pass holds none of them up, and still succeeds',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    let isLost = true;
    const { client } = connect(s, (payload) => !(isLost && payload.includes('stuck')));
    const stuck = client.incr('a', 'stuck');
    const pairs = Array.from({ length: maxSequenceWindowSize + 200 }, (_, index) => [`k${index}`, 'v'] as const);
    t.true((await s.wait(client.putMany('a', pairs))).every(({ ok }) => ok));
    isLost = false;
    t.is((await s.wait(stuck)).value, 1);
  }),
);

test(
  'a leaderless bucket refuses the first session, even of a program that closes its store at once, and gets no other',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { client, subjects } = connect(s);
    await s.wait(client.incr('carts', 'n'));
    await s.runFor(1000);
    await s.wait(client.incr('carts', 'n'));
    t.is(subjects.length, 3);
    const hasty = connect(s).client;
    const [{ value }] = await s.wait(Promise.all([hasty.incr('carts', 'other'), hasty.close()]));
    t.is(value, 1);
  }),
);

test(
  'the batches of many hot keys share messages',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { client, subjects } = connect(s);
    const keys = Array.from({ length: 24 }, (_, index) => `k${index}`);
    await s.wait(Promise.all(keys.map((key) => client.put('a', key, '0'))));
    subjects.length = 0;
    const burst = (key: string) =>
      Array.from({ length: 6 }, async (_, index) =>
        String((await (index % 2 ? client.get('a', key) : client.incr('a', key)))?.value),
      );
    const results = await s.wait(Promise.all(keys.map(async (key) => (await Promise.all(burst(key))).join(''))));
    t.deepEqual(new Set(results), new Set(['112233']));
    t.true(subjects.length < keys.length, `${subjects.length} messages`);
  }),
);

test(
  'a lost transaction or bulk call is resent soon, also after an election has delayed others',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { clock } = s.client.process;
    const sentMs: Record<string, number[]> = { single: [], bulk: [], transaction: [], large: [] };
    const { client } = connect(s, (payload) => {
      const name = Object.keys(sentMs).find((key) => payload.includes(key));
      return name === undefined || sentMs[name]?.push(clock.nowMs()) !== 1;
    });
    await s.wait(client.put('a', 'k', 'v'));
    const pairs = ['bulk1', 'bulk2'].map((key) => [key, 'v'] as const);
    const transaction = client.transact('a', { do: [{ op: 'incr', key: 'transaction' }] });
    await s.wait(Promise.all([client.incr('a', 'single'), client.putMany('a', pairs), transaction]));
    const manyPairs = Array.from({ length: 200 }, (_, index) => [`large${index}`, 'v'] as const);
    await s.wait(client.putMany('a', manyPairs));
    for (const [name, [first = 0, second = Infinity]] of Object.entries(sentMs))
      t.true(second - first < (name === 'large' ? 900 : 500), name);

    const queueDelay = new QueueDelayEstimator();
    queueDelay.recordResponse(1, 390, 390);
    queueDelay.recordResponse(1, 5, 400);
    t.true(queueDelay.shouldPostponeResend(1, 400, 400), 'another node may still have a queue');
    queueDelay.recordResponse(1, 5, 500);
    t.false(queueDelay.shouldPostponeResend(1, 400, 500));
  }),
);

test(
  'the refusal of a resent write does not say that nothing was changed',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const error = { code: 'DISK_FULL', message: 'no space; nothing was changed', happened: 'no' };
    const node = s.network.connect('full node', s.client.process);
    let attempts = 0;
    s.network.intercept = ({ message: { subject, replyTo, headers = {} } }) => {
      if (!subject.startsWith('kv.txn')) return true;
      const response = encodePublicResponse('KvTransactionAnswer', { error });
      if (attempts++ > 0) node.publish('client', replyTo as string, response, { headers });
      return false;
    };
    const write = connect(s).client.transact('a', { do: [{ op: 'incr', key: 'n' }] }, { timeoutMs: 1000 });
    t.like(await s.wait(write.catch((cause) => cause)), { message: 'no space', happened: 'unknown' });
    for (const message of [error.message, 'nothing was changed: no space'])
      t.notRegex(withoutOutcomeClaim(message), /nothing/);
    t.is(withoutOperationLabel('operation 1, incr of n: no space'), 'no space');
  }),
);
