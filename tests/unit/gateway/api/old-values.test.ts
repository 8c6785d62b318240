/** Goal: a value that a NATS API request removes is in the response, or it is not removed. */
import test from '#ava';
import { newestFeatureLevel } from '../../../../src/base/index.js';
import { startServiceFixture } from '../../../support/fakes/service-fixture.js';

const maxPayloadBytes = 20_000;

async function start() {
  const fixture = await startServiceFixture({ maxPayloadBytes });
  const { cluster, client, clock, request } = fixture;
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: newestFeatureLevel };
  const put = (key: string, value: string) => clock.until(client.put('default', key, value));
  const exists = async (key: string) => (await request(`kv.exists.default.${key}`)).body === 'true';
  return { sendRequest: request, put, exists };
}

test('a value that only some forms can carry is removed only by those', async (t) => {
  const { sendRequest, put, exists } = await start();
  // In JSON these bytes are too long both as text and as base64.
  const value = '\u0001'.repeat(15_000);
  await put('k', value);
  const refused = JSON.parse((await sendRequest('kv.getdel.default', { key: 'k' })).body);
  t.like(refused.error, { code: 'TOO_LARGE', happened: 'no' });
  t.true(await exists('k'));
  t.is((await sendRequest('kv.getdel.default.k')).body, value);
  t.false(await exists('k'));
});

test('a batch removes only the values that fit its response, whatever else it requests', async (t) => {
  const { sendRequest, put, exists } = await start();
  const keys = Array.from({ length: 12 }, (_, at) => `k${at}`);
  for (const key of keys) await put(key, key.padEnd(key === 'k3' ? 2000 : 60, '.'));
  await put('large', 'x'.repeat(9000));
  const reads = Array.from({ length: 8 }, () => ({ op: 'get', key: 'large' }));
  const ops = [...reads, ...keys.map((key) => ({ op: 'getdel', key }))];
  const { results } = JSON.parse((await sendRequest('kv.batch.default', { ops })).body);
  for (const [at, key] of keys.entries()) {
    const result = results[reads.length + at];
    if (key === 'k3') t.like(result.error, { code: 'TOO_LARGE', happened: 'no' });
    else t.is(result.value, key.padEnd(60, '.'));
    t.is(await exists(key), key === 'k3', key);
  }
});

test('a batch drops the key of a removed value before it uses base64', async (t) => {
  const { sendRequest, put } = await start();
  const [key, value] = ['k'.repeat(900), '\u0001'.repeat(1500)];
  await put(key, value);
  await put('text', 'x'.repeat(9200));
  const getdel = { op: 'getdel', key };
  const { results } = JSON.parse(
    (await sendRequest('kv.batch.default', { ops: [{ op: 'get', key: 'text' }, getdel] })).body,
  );
  t.like(results[1], { key: undefined, value });

  await put(key, value.repeat(4));
  t.like(JSON.parse((await sendRequest('kv.batch.default', { ops: [getdel] })).body).results, [
    { valueB64: Buffer.from(value.repeat(4)).toString('base64') },
  ]);
});
