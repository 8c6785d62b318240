/**
 * Goal: an application's calls on one key take effect in order, in few messages, with every kind of login.
 * Method: a simulated cluster, and a client whose messages the test denies, holds back or leaves unanswered.
 */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import { abortSignal, type WriteOptions } from '../../../../src/protocol/calls/index.js';
import { type Bus, Inbox } from '../../../../src/protocol/transport/index.js';
import { contentTypeHeader, encodePublicResponse, keyBatchHeader } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const small = { shards: 1, seeds: [1] };
const bucket = 'orders';

type Fate = 'delivered' | 'denied' | 'held' | 'unanswered' | 'invalid';

const outcome = (call: Promise<unknown>) =>
  call.then(
    () => 'ok',
    ({ code, happened }: RingraftError) => `${code} ${happened}`,
  );

async function begin(s: ClusterScenario) {
  await s.start();
  await s.manage({ op: 'createBucket', name: bucket });
  for (const node of s.cluster.founders) await s.wait(Promise.resolve(node.services?.start()));
  await s.runFor(100);
}

function connect(s: ClusterScenario, fate: (subject: string, isKeyBatch: boolean) => Fate = () => 'delivered') {
  const { process } = s.client;
  const bus: Bus = s.cluster.network.connect('c2', process);
  const publish = bus.publish.bind(bus);
  const held: (() => void)[] = [];
  const heldReplies: string[] = [];
  const link = { fate, delivered: [] as string[], deny: (_subject: string) => {}, reconnect: () => {} };
  bus.onError = (listener) => {
    link.deny = (subject) => listener('client', new RingraftError('DENIED', subject, { fields: { subject } }));
  };
  bus.onConnectionChange = (listener) => {
    link.reconnect = () => listener('client', true);
  };
  bus.publish = (lane, subject, payload, options) => {
    const { [keyBatchHeader]: mark, ...others } = options?.headers ?? {};
    const send = (more = {}): void => publish(lane, subject, payload, { ...options, ...more });
    const chosen = subject.startsWith('kv.') ? link.fate(subject, mark !== undefined) : undefined;
    if (chosen === 'delivered') link.delivered.push(subject);
    if (chosen === 'held') heldReplies.push(options?.replyTo as string);
    if (chosen === 'denied') process.clock.after(1, () => link.deny(subject));
    else if (chosen === 'held') held.push(send);
    else if (chosen === 'unanswered') send({ replyTo: bus.newInbox() });
    else send(chosen === 'invalid' ? { headers: { ...others, 'Kv-Unknown': 'true' } } : {});
  };
  const client = connectRequests(bus, {
    prefix: 'kv',
    clock: process.clock,
    random: s.world.fork(),
    timeoutMs: 20_000,
  });
  return {
    client,
    link,
    maxPayloadBytes: bus.maxPayloadBytes,
    get: async () => (await client.get(bucket, 'k'))?.value.toString(),
    put: (value: string, options?: WriteOptions) => outcome(client.put(bucket, 'k', value, options)),
    append: (value: string, options?: WriteOptions) => outcome(client.append(bucket, 'k', value, options)),
    all: (calls: Promise<unknown>[]) => s.wait(Promise.all(calls)),
    answerFirstHeld(results: object[], positions: number[] = []) {
      const headers = { [contentTypeHeader]: 'application/protobuf' };
      const payload = encodePublicResponse('KvBatchAnswer', { results, positions });
      s.cluster.network.connect('c3', process).publish('client', heldReplies[0] as string, payload, { headers });
    },
    async deliverHeld() {
      for (const send of held.splice(0)) send();
      await s.runFor(500);
    },
  };
}

test(
  'a burst keeps its order in as few messages as the login permits, also if a node refuses its batch',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const cases = [
      [/./, true, 'put batch'],
      [/\.k$/, true, 'put txn'],
      [/(put|get|append)\.orders\.k$/, true, 'put append get put append get'],
      [/./, false, 'put append append get put append get'],
      [/\.k$/, false, 'put append append get put append get'],
    ] as const;
    for (const [permitted, acceptsKeyBatches, verbs] of cases) {
      const { link, get, put, append, all } = connect(s, (subject, isKeyBatch) => {
        if (!permitted.test(subject)) return 'denied';
        return isKeyBatch && !acceptsKeyBatches ? 'invalid' : 'delivered';
      });
      const calls = [put('a'), append('b'), append('c'), get(), put('x', { ifAbsent: true }), append('d'), get()];
      t.deepEqual(await all(calls), ['ok', 'ok', 'ok', 'abc', 'CONFLICT no', 'ok', 'abcd']);
      t.is(link.delivered.map((subject) => subject.split('.')[1]).join(' '), verbs);
    }
    const { get, put, all } = connect(s, (subject) => (subject === 'kv.get.orders.k' ? 'delivered' : 'denied'));
    t.deepEqual(await all([get(), put('x'), put('y'), get()]), ['abcd', 'DENIED no', 'DENIED no', 'abcd']);
  }),
);

test(
  'reads between writes are served although their values do not fit into one response',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { maxPayloadBytes, get, put, append, all } = connect(s);
    const size = Math.floor(maxPayloadBytes / 5);
    const first = put('x'.repeat(size));
    const lengths = Array.from({ length: 7 }, () => Promise.all([get(), append('y')]).then(([value]) => value?.length));
    t.deepEqual(await all([first, ...lengths]), ['ok', ...lengths.map((_, at) => size + at)]);
  }),
);

test(
  'an aborted write that the node has left unexecuted fails no earlier call of its batch',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    let batches = 0;
    const { get, put, append, all, answerFirstHeld } = connect(s, (_, isKeyBatch) =>
      isKeyBatch && batches++ === 0 ? 'held' : 'delivered',
    );
    const controller = new AbortController();
    const aborted = { [abortSignal]: controller.signal } as WriteOptions;
    const calls = [put('a'), get(), append('b'), ...[...'wxyz'].flatMap((value) => [get(), put(value, aborted)])];
    await s.runFor(200);
    controller.abort();
    answerFirstHeld([{ revision: 1, value: Buffer.from('a') }]);
    t.deepEqual(await all(calls), ['ok', 'a', 'ok', ...Array(4).fill(['ab', 'CLOSED unknown']).flat()]);
  }),
);

test(
  'a resent write that a late response refuses for good fails with that reason once a later write has passed it',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { link, put, all, answerFirstHeld } = connect(s, (_, isKeyBatch) => (isKeyBatch ? 'held' : 'delivered'));
    const calls = [put('a'), put('b'), put('c')];
    await s.runFor(200);
    link.reconnect();
    await s.runFor(100);
    answerFirstHeld([{ error: { code: 'NOT_UNIQUE', message: 'taken', happened: 'no' } }, { revision: 2 }]);
    t.deepEqual(await all(calls), ['ok', 'NOT_UNIQUE unknown', 'ok']);
  }),
);

test(
  'a late response that refuses a resent write does not answer the read after it',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { link, get, put, all, answerFirstHeld, deliverHeld } = connect(s, (_, isKeyBatch) =>
      isKeyBatch ? 'held' : 'delivered',
    );
    const calls = [put('a'), put('b', { requestId: 'b' }), get()];
    await s.runFor(200);
    link.reconnect();
    await s.runFor(100);
    answerFirstHeld([
      { error: { code: 'DISK_FULL', message: 'full', happened: 'no' } },
      { revision: 1, value: Buffer.from('a') },
    ]);
    await s.runFor(20);
    await deliverHeld();
    t.deepEqual(await all(calls), ['ok', 'ok', 'b']);
  }),
);

test(
  'neither does a late response to the message that several keys share',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { client, link, get, put, all, answerFirstHeld, deliverHeld } = connect(s);
    const otherKeys = Array.from({ length: 30 }, (_, index) => `k${index}`);
    await all(otherKeys.map((key) => client.put(bucket, key, 'v')));
    link.fate = () => 'unanswered';
    const load = otherKeys.map((key) => outcome(client.get('default', key)));
    await s.runFor(10);
    const heldKeyBatches: boolean[] = [];
    link.fate = (subject, isKeyBatch) => {
      if (subject !== `kv.batch.${bucket}`) return 'delivered';
      heldKeyBatches.push(isKeyBatch);
      return 'held';
    };
    const calls = [put('a'), put('b'), get()];
    await s.runFor(200);
    link.reconnect();
    await s.runFor(100);
    t.deepEqual(heldKeyBatches, [false, true]);
    const refusal = { error: { code: 'BUSY', message: 'busy', happened: 'no' } };
    answerFirstHeld([refusal, { revision: 1, value: Buffer.from('a') }], [0, 1]);
    await s.runFor(20);
    await deliverHeld();
    t.deepEqual(await all(calls), ['ok', 'ok', 'b']);
    await all(load);
  }),
);

test(
  'the first attempt of a resent revocation does not end the next lease',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    let revocations = 0;
    const { client, all, deliverHeld } = connect(s, (subject) =>
      subject.includes('revoke') && revocations++ === 0 ? 'held' : 'delivered',
    );
    await all([client.revoke(bucket, '{job}'), client.grant(bucket, '{job}', 60_000)]);
    await deliverHeld();
    t.truthy(await s.wait(client.lease(bucket, '{job}')));
  }),
);

test(
  'a batch is not refused as a whole if its writes of a repeated key take effect',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const inbox = new Inbox(s.cluster.network.connect('plain', s.client.process), s.client.process.clock);
    const incr = { op: 'incr', key: 'k' };
    const body = JSON.stringify({ ops: [incr, incr, { op: 'get', key: 'other', timeoutMs: 100 }] });
    s.network.intercept = ({ message }) => !message.payload.includes('{"op":"map"}');
    const response = inbox.request('kv.batch.late', Buffer.from(body), 10_000);
    // The get gives up while the manager does not respond. The increments find the bucket once it exists.
    await s.runFor(150);
    s.network.intercept = () => true;
    await s.manage({ op: 'createBucket', name: 'late' });
    const { results = [] } = JSON.parse((await s.wait(response)).payload.toString());
    t.deepEqual(
      results.map(({ error }: { error?: RingraftError }) => error?.code ?? 'ok'),
      ['ok', 'ok', 'NO_LEADER'],
    );
    t.is((await s.wait(s.client.raw.get('late', 'k')))?.value.toString(), '2');
  }),
);

test(
  'with a session, all calls of a lost batch succeed in order, also if its values are too large to remember',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    for (const [padding, fate] of [
      ['', 'held'],
      ['', 'unanswered'],
      ['x'.repeat(5000), 'held'],
      ['x'.repeat(5000), 'unanswered'],
    ] as const) {
      let batches = 0;
      const { get, put, append, all, deliverHeld } = connect(s, (_, isKeyBatch) =>
        isKeyBatch && batches++ === 0 ? fate : 'delivered',
      );
      const digits = '123456';
      const results = await all([put(padding), ...[...digits].flatMap((digit) => [get(), append(digit)])]);
      t.deepEqual(results, ['ok', ...[...digits].flatMap((_, index) => [padding + digits.slice(0, index), 'ok'])]);
      await deliverHeld();
      t.is(await s.wait(get()), padding + digits);
    }
  }),
);

test(
  'a read that is resent without the aborted write behind it does not see that write',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    let batches = 0;
    const { get, put, all } = connect(s, (_, isKeyBatch) =>
      isKeyBatch && batches++ === 0 ? 'unanswered' : 'delivered',
    );
    const controller = new AbortController();
    const calls = [put('a'), get(), put('b', { [abortSignal]: controller.signal } as WriteOptions)];
    await s.runFor(200);
    controller.abort();
    t.deepEqual(await all([...calls, get()]), ['ok', 'a', 'CLOSED unknown', 'b']);
  }),
);

test(
  'a getdel whose value is too large for its batch succeeds alone',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { client, maxPayloadBytes, all } = connect(s);
    const value = Buffer.alloc(maxPayloadBytes / 4);
    const keys = [...'abcd'];
    await all(keys.map((key) => client.put(bucket, key, value)));
    const outcomes = await s.wait(
      client.batch(
        bucket,
        keys.map((key) => ({ op: 'getdel', key })),
      ),
    );
    t.deepEqual(
      outcomes.map((settled) => settled.ok && settled.result.result !== undefined),
      [true, true, true, true],
    );
  }),
);
