/**
 * Goal: leaderless buckets work over the NATS API: headers, JSON and batches. Method: a service with a real client
 * against fake nodes.
 */
import test from '#ava';
import { messages } from '../../../../src/protocol/proto/index.js';
import { FakeLeaderless } from '../../../support/fakes/fake-leaderless.js';
import { type ServiceFixture, startServiceFixture } from '../../../support/fakes/service-fixture.js';

async function start(): Promise<ServiceFixture> {
  const fixture = await startServiceFixture();
  new FakeLeaderless(fixture.cluster);
  return fixture;
}

const merged = { copies: 2, quorum: 'met' };
const served = { consistency: 'quorum', stale: false };

test('in the subject form options and metadata are headers, and there is no revision', async (t) => {
  const { request } = await start();
  const put = await request('kv.put.siblings.k', 'pears');
  t.deepEqual(put.headers, { 'Kv-Context': 'MQ', 'Kv-Copies': '2', 'Kv-Quorum': 'met' });
  await request('kv.put.siblings.k', 'plums', { 'Kv-Context': 'MA', 'Kv-Write-Quorum': '3', 'Kv-Strict': 'true' });
  const got = await request('kv.get.siblings.k', '', { 'Kv-Read-Quorum': '2' });
  t.is(got.body, 'pears');
  t.deepEqual(got.headers, {
    'Kv-Consistency': 'quorum',
    'Kv-Stale': 'false',
    'Kv-Siblings': '2',
    'Kv-Context': 'Mg',
    'Kv-Copies': '2',
    'Kv-Quorum': 'met',
    'Kv-Overlap': 'false',
  });
  t.is((await request('kv.members.siblings.k')).body, '["pears","plums"]');
});

test('set members are sent as bodies', async (t) => {
  const { request } = await start();
  await request('kv.add.set.tags', 'red');
  await request('kv.add.set.tags', Buffer.of(0xff));
  t.is((await request('kv.contains.set.tags', 'red')).body, 'true');
  t.is((await request('kv.contains.set.tags', 'blue')).body, 'false');
  t.is((await request('kv.members.set.tags')).body, '["red",{"base64":"/w=="}]');
  await request('kv.remove.set.tags', 'red');
  t.is((await request('kv.members.set.tags')).body, '[{"base64":"/w=="}]');
  t.regex((await request('kv.members.set.tags', 'red')).headers['Nats-Service-Error'] ?? '', /the body must be empty/);
});

test('fields of maps are text, or base64', async (t) => {
  const { request } = await start();
  await request('kv.incr.map.anna', '5', { 'Kv-Field': 'visits' });
  t.is((await request('kv.incr.map.anna', '', { 'Kv-Field-B64': Buffer.from('visits').toString('base64') })).body, '6');
  t.is((await request('kv.get.map', { key: 'anna', field: 'visits' })).body.includes('"value":"6"'), true);
});

test('a JSON response lists all siblings', async (t) => {
  const { request } = await start();
  const json = async (subject: string, body: object): Promise<unknown> =>
    JSON.parse((await request(subject, body)).body);
  t.deepEqual(await json('kv.put.siblings', { key: 'k', value: 'pears' }), { key: 'k', context: 'MQ', ...merged });
  await json('kv.put.siblings', { key: 'k', value: 'plums', context: 'MA' });
  const metadata = { ...served, context: 'Mg', ...merged, overlap: false };
  t.deepEqual(await json('kv.get.siblings', { key: 'k' }), {
    key: 'k',
    value: 'pears',
    siblings: ['pears', 'plums'],
    ...metadata,
  });
  t.deepEqual(await json('kv.exists.siblings', { key: 'k' }), { key: 'k', found: true, ...metadata });
  const missing = { code: 'NOT_FOUND', message: 'no such key', happened: 'no', ...metadata };
  t.deepEqual(await json('kv.get.siblings', { key: 'none' }), { error: missing });
  t.deepEqual(
    await json('kv.batch.siblings', {
      ops: [
        { op: 'del', key: 'k' },
        { op: 'members', key: 'k' },
        { op: 'append', key: 'k', value: 'x' },
      ],
    }),
    {
      results: [
        { key: 'k', found: true, context: 'Mw', ...merged },
        { key: 'k', members: [], ...metadata, context: 'Mw' },
        {
          error: {
            code: 'BAD_REQUEST',
            message:
              'cannot use append in leaderless bucket siblings, which has the merge type siblings; use put or touch',
            happened: 'no',
          },
        },
      ],
    },
  );
});

test('a scan lists all siblings of a key, in JSON and in protobuf', async (t) => {
  const { request } = await start();
  await request('kv.put.siblings.a', 'pears');
  await request('kv.put.siblings.a', Buffer.of(0xff), { 'Kv-Context': 'MA' });
  await request('kv.put.siblings.b', 'figs');
  const items = [
    { key: 'a', value: 'pears', siblings: ['pears', { base64: '/w==' }] },
    { key: 'b', value: 'figs' },
  ];
  t.deepEqual(JSON.parse((await request('kv.scan.siblings', {})).body).items, items);
  t.deepEqual(JSON.parse((await request('kv.scan.siblings.>')).body).items, items);
  t.deepEqual(JSON.parse((await request('kv.scan.siblings', { keysOnly: true })).body).items, [
    { key: 'a' },
    { key: 'b' },
  ]);
  const { message } = await request('kv.scan.siblings', Buffer.alloc(0), { 'Content-Type': 'application/protobuf' });
  const [a, b] = messages.KvScanAnswer.decode(message.payload).items ?? [];
  t.deepEqual(a?.siblings?.map(Buffer.from), [Buffer.from('pears'), Buffer.of(0xff)]);
  t.deepEqual(b?.siblings, []);
});

test('misspelt and inapplicable options are refused', async (t) => {
  const { request } = await start();
  const refusal = async (subject: string, headers: Record<string, string>): Promise<string> =>
    (await request(subject, 'v', headers)).headers['Nats-Service-Error'] ?? '';
  t.regex(
    await refusal('kv.put.siblings.k', { 'Kv-Contxt': 'MQ' }),
    /unknown header "Kv-Contxt"; valid headers: .*Kv-Context/,
  );
  t.regex(await refusal('kv.put.siblings.k', { 'Kv-Expected-Revision': '3' }), /leaderless/);
  t.regex(await refusal('kv.put.siblings.k', { 'Kv-Request-Id': 'once' }), /leaderless/);
  t.regex(await refusal('kv.put.default.k', { 'Kv-Context': 'MQ' }), /leaderless/);
  t.regex(await refusal('kv.add.default.k', {}), /leaderless/);
});

test('incr in a bucket of siblings is refused with the merge type that counts', async (t) => {
  const { request } = await start();
  const { body } = await request('kv.incr.siblings', { key: 'k' });
  t.regex(body, /use put or touch.*with the merge type counter/);
});
