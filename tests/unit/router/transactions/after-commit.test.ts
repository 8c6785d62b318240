/**
 * Goal: a call that fails after a part of it took effect never reports `happened: no`.
 * Method: fake nodes, or a stub of the client, let the first step succeed and a later one fail.
 */
import test from '#ava';
import { newestFeatureLevel, nodeId, RingraftError, seededRandom, systemClock } from '../../../../src/base/index.js';
import { connectRequests, type WatchClient } from '../../../../src/client/api/index.js';
import { errorOf } from '../../../../src/client/nats-kv/errors.js';
import { removeAll } from '../../../../src/client/nats-kv/removal.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { json, text } from '../../../../src/client/sdk/index.js';
import type { Admin, TransactionRequest } from '../../../../src/protocol/calls/index.js';
import { adminSubject, encodeMergeMetadata } from '../../../../src/protocol/wire/index.js';
import { createUniqueIndex } from '../../../../src/router/admin-tasks/index.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal } from '../../../support/fakes/fake-cluster.js';
import { FakeLeaderless } from '../../../support/fakes/fake-leaderless.js';
import { startServiceFixture } from '../../../support/fakes/service-fixture.js';
import { stubClient } from '../../../support/fakes/stubs.js';

const broken = Buffer.from('{no JSON');

function jsonBucket(): Bucket<unknown> {
  const keyClient = stubClient({
    getdel: async () => ({ value: broken, revision: 4 }),
    transact: async (bucket: string, { do: work = [] }: TransactionRequest) => ({
      succeeded: true,
      results: work.map(({ op, key }) => ({
        bucket,
        op,
        key: Buffer.from(key),
        found: true,
        ...(op === 'get' && { value: broken }),
      })),
    }),
  });
  return new Bucket('default', {
    keyClient,
    watcher: {} as WatchClient,
    timeoutMs: 1000,
    valueCodec: json(),
    keyCodec: text,
  });
}

test('a getdel whose value does not decode says that the key was removed, and hands over the bytes', async (t) => {
  const error = await t.throwsAsync(jsonBucket().getdel('a'), { message: /^the key was removed; then: key "a"/ });
  t.like(error, { code: 'BAD_REQUEST', happened: 'unknown', mayRetry: false, fields: { value: broken, revision: 4 } });
});

test('a transaction whose result does not decode has happened if it wrote', async (t) => {
  const written = await t.throwsAsync(jsonBucket().transaction().get('a').delete('a').run());
  t.like(written, { happened: 'unknown', fields: { succeeded: true, results: [{ value: broken }, { op: 'delete' }] } });
  t.like(await t.throwsAsync(jsonBucket().transaction().get('a').run()), { code: 'BAD_REQUEST', happened: 'no' });
});

test('a leaderless write that is refused after an unanswered attempt may have happened, for both clients', async (t) => {
  const { bus, clock, cluster, client } = await startServiceFixture();
  new FakeLeaderless(cluster);
  const application = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(3) });
  const metadata = { context: Buffer.from('seen'), values: [], copies: 0, isQuorumMissed: false, isOverlapping: false };
  for (const api of [client, application]) {
    for (const [lost, happened] of [
      [0, 'no'],
      [1, 'unknown'],
    ] as const) {
      let attempts = 0;
      cluster.script = ({ requestId }) =>
        attempts++ < lost ? 'lost' : refusal(requestId, 'CONFLICT', { merged: encodeMergeMetadata(metadata) });
      t.like(await rejectionOf(clock, api.put('siblings', 'k', 'v')), { code: 'CONFLICT', happened });
    }
  }
});

test('a write in a batch that is refused after a lost response may have happened', async (t) => {
  const { bus, clock, cluster } = await startServiceFixture();
  const application = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(3) });
  bus.filter = ({ subject, options }) => {
    if (!subject.startsWith('_INBOX.') || options.headers === undefined) return true;
    bus.filter = () => true;
    cluster.script = ({ requestId }) => refusal(requestId, 'DISK_FULL');
    return false;
  };
  const writes = ['a', 'b'].map(
    (key) => ({ op: 'put', key, value: '1', options: { requestId: key, timeoutMs: 20_000 } }) as const,
  );
  const outcome = { ok: false, error: { code: 'DISK_FULL', happened: 'unknown' } };
  t.like(await clock.until(application.batch('default', writes)), [outcome, outcome]);
  t.is(cluster.appliedWrites.length, 2);
});

test('a batch keeps the outcomes of its writes when the client is closed while it looks for a bucket', async (t) => {
  const { clock, cluster, client } = await startFixture();
  cluster.script = ({ requestId, key }) => (key.toString() === 'b' ? refusal(requestId, 'NOT_FOUND') : undefined);
  cluster.isManagerSilent = true;
  clock.after(50, () => void client.close());
  const outcomes = await clock.until(
    client.putMany('default', [
      ['a', '1'],
      ['b', '2'],
    ]),
  );
  t.like(outcomes, [{ ok: true }, { ok: false, error: { code: 'CLOSED', happened: 'no' } }]);
});

test('a rebuild that the node does not acknowledge may have happened', async (t) => {
  const { bus, clock, client } = await startFixture();
  bus.filter = ({ subject, payload }) =>
    subject !== adminSubject('test', nodeId('n3')) || !payload.includes('rebuildReplica');
  t.like(await rejectionOf(clock, client.admin.rebuildReplica(1, 'n3', 500)), { code: 'TIMEOUT', happened: 'unknown' });
});

test('a transfer of leadership that the leader does not acknowledge may have happened', async (t) => {
  const { bus, clock, client } = await startFixture();
  bus.filter = ({ payload }) => !payload.includes('transferLeader');
  t.like(await rejectionOf(clock, client.admin.transferLeader(1, 'n3', 3000)), {
    code: 'TIMEOUT',
    happened: 'unknown',
  });
});

test('a unique index that fails after its first step says that the index is there', async (t) => {
  const bucket = aBucket({ name: 'users', indexes: [{ name: 'email', on: '$.email', id: 3, unique: 'building' }] });
  const manage: Admin['manage'] = async ({ op }) => {
    if (op === 'map') return { map: aClusterMap([], [], { epoch: 2, level: newestFeatureLevel }) };
    if (op === 'createIndex') return { done: true, epoch: 3, bucket };
    throw new RingraftError('CLOSED', 'the client is closed');
  };
  const options = { clock: systemClock, signal: new AbortController().signal, timeoutMs: 1000 };
  const order = { name: 'users', index: 'email', on: '$.email' };
  const error = await t.throwsAsync(createUniqueIndex(stubClient({ admin: { manage } }), order, options));
  t.like(error, { code: 'CLOSED', happened: 'unknown' });
});

test('a delete with wildcards has not happened only if no key was removed', async (t) => {
  async function* keys(): AsyncGenerator<string> {
    yield* ['a', 'b'];
  }
  const refusing = (refused: string) => async (key: string) => {
    if (refused.includes(key)) throw errorOf({ code: 'NO_LEADER', message: 'no leader', happened: 'no' });
  };
  t.like(await t.throwsAsync(removeAll(keys(), refusing('b'))), { api_error: { happened: 'unknown' } });
  t.like(await t.throwsAsync(removeAll(keys(), refusing('ab'))), { api_error: { happened: 'no' } });
});
