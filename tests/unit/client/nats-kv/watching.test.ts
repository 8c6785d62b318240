/**
 * Goal: a `ringraft/kv` watcher converges to the current state, even when nodes have forgotten which keys were deleted.
 * Method: scripted responses of nodes.
 */
import test from '#ava';
import { errorOf } from '../../../../src/client/nats-kv/errors.js';
import { keyFilter } from '../../../../src/client/nats-kv/keys.js';
import type { SendRequest } from '../../../../src/client/nats-kv/requester.js';
import { WatchRequests } from '../../../../src/client/nats-kv/watch-requests.js';
import { beginWatch, type ReceivedChange, watchChanges } from '../../../../src/client/nats-kv/watching.js';

type Asked = Parameters<SendRequest>[0];

/** Watches a connection that gives `responses` in order and then closes. An Error among them is thrown. */
async function watch(responses: readonly (object | Error)[], filter = '>', liveNode?: string) {
  const asked: Asked[] = [];
  const sendRequest: SendRequest = async (request) => {
    const response = responses[asked.length];
    asked.push(request);
    if (response === undefined) throw Object.assign(new Error('closed'), { code: 'CONNECTION_CLOSED' });
    if (response instanceof Error) throw response;
    return { data: Buffer.from(JSON.stringify(response)), headers: new Map() };
  };
  const keys = keyFilter(filter, (key) => key);
  const told: ReceivedChange[] = [];
  const requests = new WatchRequests(sendRequest, keys, async () => liveNode);
  const beginning = await beginWatch(requests, false);
  for await (const one of watchChanges(requests, keys, beginning, new AbortController().signal, () => {}))
    told.push(one);
  return {
    asked,
    told: told.map(({ operation, rawKey, revision }) => `${operation} ${rawKey} ${revision}`),
    all: told,
  };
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
      new Error('a lost request'),
      { events: [put('k.2', 2)], since: long, caughtUp: true },
    ],
    'k.*',
  );
  const since = asked.map(({ options, payload }) => options?.['Kv-Since'] ?? JSON.parse(String(payload ?? '{}')).since);
  t.deepEqual(since, [undefined, 'one', 'one', long]);
  t.deepEqual(
    asked.map(({ key }) => key),
    ['k.>', 'k.>', 'k.>', undefined],
  );
  t.deepEqual(
    all.map(({ rawKey, isUpdate, delta }) => [rawKey, isUpdate, delta]),
    [
      ['k.1', false, 0],
      ['k.2', true, 0],
    ],
  );
});

test('a watch leaves a node that has no leader, and stays with the first that has one', async (t) => {
  const givenUp = { events: [], since: '2', caughtUp: false, noLeader: true, otherNodes: ['n2', 'n3'] };
  const changed = { events: [put('a', 1)], since: '3', caughtUp: true };
  const { asked, told } = await watch([{ events: [], since: '1', caughtUp: true }, givenUp, givenUp, changed, changed]);
  t.deepEqual(told, ['PUT a 1']);
  t.deepEqual(
    asked.slice(1).map(({ operation, node = 'any' }) => `${operation} ${node}`),
    ['watch any', 'watch-at n2', 'watch-at n3', 'watch any', 'watch-at n3'],
  );
});

test('a lost long poll is detected within 3 s, and goes to a responsive node', async (t) => {
  const first = { events: [], since: '1', caughtUp: true };
  const changed = { events: [put('a', 1)], since: '2', caughtUp: true };
  const { asked, told } = await watch([first, new Error('timeout'), changed, new Error('timeout')], '>', 'n2');
  t.deepEqual(told, ['PUT a 1']);
  t.like(asked[1], { timeoutMs: 2000, graceMs: 200 });
  t.like(asked[2], { operation: 'watch-at', node: 'n2' });
});

test('a permanent error ends the watch', async (t) => {
  const gone = errorOf({ code: 'NOT_FOUND', message: 'no bucket', happened: 'no' });
  await t.throwsAsync(watch([{ events: [], since: '1', caughtUp: true }, gone]), { message: 'stream not found' });
});
