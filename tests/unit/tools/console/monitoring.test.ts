/** Goal: the console shows who holds and who waits for a lock, how far mirrors lag, and the slowest operations. */
import test from '#ava';
import { RingraftError, shardId } from '../../../../src/base/index.js';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import type { LeaseList } from '../../../../src/tools/console/messages/buckets.js';
import type { SlowOperationList } from '../../../../src/tools/console/messages/monitoring.js';
import { aBucket } from '../../../support/builders/maps.js';
import { aLeader, aNode, aShard } from '../../../support/builders/statuses.js';
import type { FakeClient } from '../../../support/fakes/fake-client.js';
import { idOf, served } from './served.js';

const bucket = 'default';
const place = (line: string, digit: string): string => `${line}/q${digit.repeat(16)}`;
const silence = new RingraftError('TIMEOUT', 'no response');

/** Node n1 has the leases, and n2 does not respond to the request for them. */
function grant(client: FakeClient, names: readonly string[], leader: string | null = 'n1'): void {
  client.statusOf = (node) => aNode(node, [(node === leader ? aLeader : aShard)({ shardId: shardId(1) })]);
  const metadata = { revision: 7, leftMs: 4000, grantedMs: 10_000, keyCount: 2 };
  client.admin.leases = async (node) => {
    if (node === 'n2') throw silence;
    return { leases: names.map((name) => ({ name: Buffer.from(name).toString('base64'), ...metadata })), more: false };
  };
}

test('a queue is in the order of its tickets, and has its holders first', async (t) => {
  const { client, get } = await served(t);
  const places = [
    [place('{a}/lock', 'f'), '{}'],
    [place('{a}/lock', '0'), '{}'],
    [place('x{b}/semaphore', '1'), '{}'],
    [place('x{b}/semaphore', '2'), '{"holding":1}'],
    [place('x{b}/semaphore', '3'), '{"holding":2}'],
    [place('{c}/election', '4'), '{}'],
  ] as const;
  for (const [key, value] of [...places, ['{c}/leader', '<b>']]) await client.put(bucket, key, value);
  grant(client, [...places.map(([key]) => key), 'worker', place('untagged/lock', '5')]);
  const { locks, leases, warnings } = await get<LeaseList>('leases', { bucket });
  const queues = locks.map(({ kind, name, leader, queue }) => [
    kind,
    name,
    leader,
    queue.map(({ lease, ticket, isHolder }) => `${lease?.name.at(-1)} ${ticket} ${isHolder}`),
  ]);
  t.deepEqual(queues, [
    ['semaphore', 'x{b}', null, ['2 1 true', '3 2 true', '1 3 false']],
    ['lock', 'a', null, ['f 1 true', '0 2 false']],
    ['election', 'c', '<b>', ['4 6 true']],
  ]);
  t.deepEqual(
    leases.map(({ name }) => name),
    [place('untagged/lock', '5'), 'worker'],
  );
  t.deepEqual(warnings, []);
  t.like(await get('leases', { bucket, text: 'WORK' }), { lockCount: 0, leaseCount: 1, total: 8 });
});

test('leases are not listed as none while a shard has no leader, or a silent one', async (t) => {
  const { client, get } = await served(t);
  for (const leader of [null, 'n2']) {
    grant(client, [], leader);
    await t.throwsAsync(get('leases'), { code: 'NO_LEADER', message: 'no leader lists the leases of 1 shard' });
  }
});

test('without a bucket, the leases of all buckets that can have any are listed', async (t) => {
  const { client, get } = await served(t, [
    aBucket(),
    aBucket({ id: 2 as never, name: 'jobs' }),
    aBucket({ id: 3 as never, name: 'copy', mirror: { from: 'paris', bucket: 'orders' } }),
    aBucket({ id: 4 as never, name: 'old', isRemoved: true }),
  ]);
  grant(client, [place('{a}/lock', '0'), 'worker']);
  t.like(await get('leases'), {
    locks: [
      { bucket, name: 'a' },
      { bucket: 'jobs', name: 'a' },
    ],
    leases: [
      { bucket, name: 'worker' },
      { bucket: 'jobs', name: 'worker' },
    ],
    total: 4,
  });
});

test('long lists of leases and locks are cut, and say how long they are', async (t) => {
  const { client, get } = await served(t);
  const numbers = Array.from({ length: 210 }, (_, at) => at);
  const line = numbers.map((at) => `{!}/lock/${String(at).padStart(16, '0')}`);
  for (const key of line) await client.put(bucket, key, '{}');
  grant(client, [...line, ...numbers.flatMap((at) => [`lease${at}`, place(`{${at}}/lock`, '1')])]);
  t.like(await get('leases', { bucket }), {
    lockCount: 211,
    leaseCount: 210,
    leases: { length: 200 },
    locks: { length: 50, 0: { holders: 1, waiters: 209, queue: { length: 20 } } },
  });
});

test('a lease is revoked only by its typed name, and only the grant that was shown', async (t) => {
  const { client, post } = await served(t);
  const revoked: unknown[] = [];
  client.revoke = async (_bucket, name, options) => ({
    found: revoked.push([String(name), options?.ifRevision]) === 1,
    revision: 9,
  });
  const fields = { bucket, lease: idOf('worker'), revision: 7 };
  await t.throwsAsync(post('revoke', { ...fields, typed: 'work' }), { message: /type "worker"/ });
  await post('revoke', { ...fields, typed: 'worker' });
  t.deepEqual(revoked, [['worker', 7]]);
  await t.throwsAsync(post('revoke', { ...fields, typed: 'worker' }), { code: 'NOT_FOUND' });
});

test('a mirror has the state and the lag that its node reported', async (t) => {
  const { client, get } = await served(t, [
    aBucket({ mirror: { from: 'paris', bucket: 'orders' } }),
    aBucket({ id: 2 as never, name: 'other' }),
  ]);
  const mirror = { bucket, source: 'orders of paris', otherBehindMs: null };
  t.deepEqual(await get('mirrors'), [
    { ...mirror, state: 'begins', behindMs: null, changes: 0, node: null, problem: null },
  ]);
  const value = Buffer.from(JSON.stringify({ node: 'n1', wholeMs: 8000, changes: 3, problem: 'no source' }));
  client.get = async () => ({ value, revision: 1, consistency: 'linearizable', maybeStale: false });
  t.deepEqual(await get('mirrors'), [
    { ...mirror, state: 'fails', behindMs: 42_000, changes: 3, node: 'n1', problem: 'no source' },
  ]);
});

test('an outage fails the request for a leaderless mirror, and leaves no rejection unhandled', async (t) => {
  const merging = { kind: 'set', writeQuorum: 1, readQuorum: 1, isStrict: false } as const;
  const mirror = { from: 'paris', bucket: 'tags' };
  const { client, get } = await served(t, [aBucket({ mode: 'leaderless', merging, mirror })]);
  client.get = () => Promise.reject(silence);
  await t.throwsAsync(get('mirrors'), { code: 'TIMEOUT' });
});

test('the slowest operations come first, with their main steps', async (t) => {
  const { client, get } = await served(t);
  const put = { atMs: 1, kind: OperationKind.Put, bucketId: 1, key: '/w==', shardId: 1 };
  client.trafficOf = (node) => {
    if (node === 'n2') throw silence;
    return {
      seconds: 1,
      keys: [],
      tags: [],
      shards: [],
      slow: [
        { ...put, tookMs: 2 },
        { ...put, tookMs: 100, steps: { queuedMs: 1, loggedMs: 99 } },
      ],
    };
  };
  const { operations, silent } = await get<SlowOperationList>('slow');
  t.like(operations, [{ tookMs: 100, operation: 'put', bucket, name: '0xff', id: '_w', node: 'n1' }, { tookMs: 2 }]);
  t.deepEqual([operations[0]?.steps, silent], [[{ ms: 99, text: 'syncing the log' }], ['n2']]);
});

test("the slow log names every operation, and leaves out the console's probes", async (t) => {
  const { client, get } = await served(t);
  const key = Buffer.from('console-probe-13').toString('base64');
  const slow = Object.values(OperationKind).map((kind) => ({ atMs: 1, kind, bucketId: 1, key, shardId: 1, tookMs: 2 }));
  client.trafficOf = (node) => ({ seconds: 1, keys: [], tags: [], shards: [], slow: node === 'n1' ? slow : [] });
  const names = (await get<SlowOperationList>('slow')).operations.map(({ operation }) => operation);
  t.is(names.length, slow.length - 1);
  t.true(names.includes('purge'));
  t.deepEqual(
    names.filter((name) => name.startsWith('kind')),
    [],
  );
});
