/**
 * Goal: a `ringraft/kv` watcher converges to the current state, even when nodes have forgotten which keys were deleted.
 * Method: scripted responses of nodes.
 */
import test from '#ava';
import type { KvWatchEntry } from '../../../../src/client/nats-kv/index.js';
import { scriptedKvm } from '../../../support/fakes/kv-client.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** Watches on a connection that gives `responses` in order and then closes. Undefined is a lost request. */
async function watch(responses: readonly (object | undefined)[], key = '>') {
  const clock = new VirtualClock();
  let count = 0;
  const { kvm, client, requests } = scriptedKvm((operation) => {
    if (operation === 'exists') return {};
    if (count === responses.length) client.close();
    const body = responses[count++];
    return body && { body };
  }, clock);
  const read = async () => Array.fromAsync<KvWatchEntry>(await (await kvm.open('b')).watch({ key }));
  const all = await clock.until(read());
  const told = all.map(({ operation, rawKey, revision }) => `${operation} ${rawKey} ${revision}`);
  return { asked: requests.slice(1), told, all };
}

const put = (key: string, revision: number): object => ({ op: 'put', key, value: 'v', revision });

test('keys whose deletion the nodes have forgotten are reported as deleted', async (t) => {
  const { told } = await watch([
    { events: [put('a', 1), put('b', 2), put('c', 3)], since: '1', caughtUp: true },
    { events: [{ op: 'del', key: 'c', revision: 4 }], since: '2', caughtUp: true },
    { events: [put('b', 2)], since: '3', caughtUp: false, reset: true },
    { events: [put('d', 9)], since: '4', caughtUp: true },
    { events: [], since: '5', caughtUp: true },
  ]);
  t.deepEqual(told, ['PUT a 1', 'PUT b 2', 'PUT c 3', 'DEL c 4', 'PUT b 2', 'PUT d 9', 'DEL a 1']);
});

test('a second reset during a resync loses nothing', async (t) => {
  const { told } = await watch([
    { events: [put('a', 1), put('b', 2)], since: '1', caughtUp: true },
    { events: [put('a', 1)], since: '2', caughtUp: false, reset: true },
    { events: [put('b', 2)], since: '3', caughtUp: true, reset: true },
  ]);
  t.deepEqual(told.slice(2), ['PUT a 1', 'PUT b 2', 'DEL a 1']);
});

test('each request resumes where the last response ended, also after a lost one', async (t) => {
  const long = 'x'.repeat(8000);
  const { asked, all } = await watch(
    [
      { events: [put('k.1', 1), put('k', 1)], since: 'one', caughtUp: true },
      undefined,
      { events: [put('k.2', 2)], since: long, caughtUp: true },
    ],
    'k.*',
  );
  t.deepEqual(
    asked.slice(0, 4).map(({ subject, headers, payload }) => [subject, headers?.['Kv-Since'], payload.includes(long)]),
    [
      ['kv.watch.b.k.>', undefined, false],
      ['kv.watch.b.k.>', 'one', false],
      ['kv.watch.b.k.>', 'one', false],
      ['kv.watch.b', undefined, true],
    ],
  );
  t.deepEqual(
    all.map(({ rawKey, isUpdate, delta }) => [rawKey, isUpdate, delta]),
    [
      ['k.1', false, 0],
      ['k.2', true, 0],
    ],
  );
});

test('a watch that no node begins fails, instead of waiting for ever', async (t) => {
  const error = await t.throwsAsync(watch(Array(100).fill(undefined)));
  t.like(error, { cause: { code: 'TIMEOUT', happened: 'no' } });
});

test('a permanent error ends the watch', async (t) => {
  const gone = { error: { code: 'NOT_FOUND', message: 'no bucket', happened: 'no' } };
  await t.throwsAsync(watch([{ events: [], since: '1', caughtUp: true }, gone]), { message: 'stream not found' });
});

test('a watch that the nodes keep refusing fails with their reason', async (t) => {
  const refusal = { error: { code: 'NO_LEADER', message: 'no leader', happened: 'no' } };
  const error = await t.throwsAsync(watch(Array(1000).fill(refusal)));
  t.like(error, { cause: { code: 'NO_LEADER', happened: 'no' } });
});
