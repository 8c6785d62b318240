/**
 * Goal: a write whose response does not fit into a message is refused before it commits, or is reported as done.
 * Method: the NATS API in front of a simulated cluster, whose messages hold 64 KiB.
 */
import test from '#ava';
import { decodePublicResponse, encodePublicRequest } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startScenarioService } from '../scenario-service.js';

const protobuf = { 'Content-Type': 'application/protobuf' };
/** An object literal with a field of this name would be taken for a promise. */
const success = 'then';
const sale = [
  { op: 'incr', key: 'sold' },
  { op: 'get', key: 'front' },
  { op: 'get', key: 'back' },
];

async function putPictures(s: ClusterScenario, value: Buffer): Promise<void> {
  for (const key of ['front', 'back']) await s.wait(s.client.raw.put('default', key, value));
}

const sold = async (s: ClusterScenario): Promise<string | undefined> =>
  (await s.wait(s.client.raw.get('default', 'sold')))?.value.toString();

for (const shards of [1, 4]) {
  test(
    `a transaction over ${shards} shards is refused before it commits if its values do not fit as JSON`,
    clusterScenario({ shards, seeds: [1] }, async (t, s) => {
      await s.start();
      const api = await startScenarioService(s);
      for (const value of [Buffer.alloc(26_000, 200), Buffer.alloc(6000, 1), Buffer.alloc(17_000, '"')]) {
        await putPictures(s, value);
        t.like(await api.json('kv.txn.default', { [success]: sale }), { error: { code: 'TOO_LARGE', happened: 'no' } });
        t.is(await sold(s), undefined);
      }
      const text = 'x'.repeat(32_000);
      await putPictures(s, Buffer.from(text));
      const results = [{ key: 'sold', value: 1 }, { value: text }, { value: text }];
      t.like(await api.json('kv.txn.default', { [success]: sale }), { succeeded: true, results });
    }),
  );
}

test(
  'a transaction that committed through protobuf is reported as done when it is repeated in JSON',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    const api = await startScenarioService(s);
    const picture = Buffer.alloc(26_000, 200);
    await putPictures(s, picture);
    const work = sale.map(({ op, key }) => ({ op, key: Buffer.from(key) }));
    const request = encodePublicRequest('KvTransactionRequest', { [success]: work, requestId: 'sale' });
    const first = await api.request('kv.txn.default', request, protobuf);
    t.like(decodePublicResponse('KvTransactionAnswer', first.payload), { succeeded: true });
    t.like(await api.json('kv.txn.default', { [success]: sale, requestId: 'sale' }), {
      succeeded: true,
      results: [
        { value: 1 },
        { valueB64: picture.toString('base64') },
        { found: true, bytes: 26_000, valueOmitted: true, valueB64: undefined },
      ],
    });
    t.is(await sold(s), '1');
  }),
);

test(
  'a history result that does not fit into a batch response does not drop the outcomes of writes',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    const api = await startScenarioService(s);
    await putPictures(s, Buffer.alloc(26_000, 200));
    const ops = [{ op: 'incr', key: 'sold' }, ...['front', 'back'].map((key) => ({ op: 'history', key }))];
    const results = [
      { value: 1 },
      { key: 'front', error: undefined },
      { error: { code: 'TOO_LARGE', happened: 'no' } },
    ];
    t.like(await api.json('kv.batch.default', { ops }), { results });
  }),
);

test(
  'a completed getdel is not reported as failed when it is repeated in an encoding too large for its value',
  clusterScenario({ shards: 1, seeds: [1], limits: { maxValueBytes: 60_000 } }, async (t, s) => {
    await s.start();
    const api = await startScenarioService(s);
    await putPictures(s, Buffer.alloc(52_000, 1));
    const first = await api.request('kv.getdel.default.front', Buffer.alloc(0), { 'Kv-Request-Id': 'take' });
    t.is(first.payload.length, 52_000);
    const again = { key: 'front', requestId: 'take' };
    const error = { code: 'TOO_LARGE', happened: 'unknown' };
    t.like(await api.json('kv.getdel.default', again), { error });
    const ops = [
      { op: 'getdel', ...again },
      { op: 'incr', key: 'sold' },
    ];
    t.like(await api.json('kv.batch.default', { ops }), { results: [{ error }, { value: 1 }] });
  }),
);
