/** Goal: the operations that copy versions into an ordered bucket keep their order, and respect the bucket's limits. */
import t from '#tap';
import type { Settled } from '../../../src/protocol/calls/index.js';
import { KeyChange, type MapBucket, Mark, type RequestedBucketSettings } from '../../../src/protocol/wire/index.js';
import { runBucketCommand } from '../../../src/router/admin-tasks/index.js';
import type { ReplayedVersion } from '../../../src/router/index.js';
import { readyCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';

const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 2 });
const client = await cluster.client();
const calls = client.ordered;

async function create(name: string, settings: RequestedBucketSettings = {}): Promise<MapBucket> {
  await runBucketCommand(client, { op: 'createBucket', name, ordered: true, ...settings }, hangGuardMs);
  return client.bucketNamed(name);
}

const put = (revision: number, key: string, bytes = 1): ReplayedVersion => ({
  revision,
  key,
  kind: KeyChange.Put,
  value: Buffer.alloc(bytes),
  writtenAtMs: 1000 * revision,
  expiresAtMs: 0,
});

const codesOf = (outcomes: readonly Settled<unknown>[]): unknown[] =>
  outcomes.map((outcome) => (outcome.ok ? 'ok' : (outcome.error as { code?: string }).code));

const revisionsIn = async (bucket: MapBucket): Promise<number[]> =>
  (await calls.versions(bucket, 0, 100)).versions.map(({ revision }) => revision);

t.test('a skip makes the next write take the next revision, also in an empty bucket', async (t) => {
  const bucket = await create('skipped');
  await calls.skip(bucket, 0, 5_000_000);
  t.match((await calls.versions(bucket, 0, 0)).head, { revision: 5_000_000, replayedUpTo: 5_000_000, versions: 0 });
  await t.rejects(calls.skip(bucket, 0, 6_000_000), { code: 'CONFLICT' });
  await t.rejects(calls.skip(bucket, 5_000_000, 7), { code: 'BAD_REQUEST' });
  t.equal((await client.put('skipped', 'a', 'x')).revision, 5_000_001);
  t.match((await calls.versions(bucket, 0, 0)).head, { revision: 5_000_001, replayedUpTo: 5_000_000 });
});

t.test('a trim with a maximum count drops nothing if the key has more older versions', async (t) => {
  const bucket = await create('trimmed', { history: 5 });
  await calls.replay(bucket, 0, [put(2, 'a'), put(4, 'a'), put(6, 'a')]);
  t.same(codesOf(await calls.trim(bucket, [{ key: 'a', below: 5, maxCount: 1 }])), ['CONFLICT']);
  t.same(await revisionsIn(bucket), [2, 4, 6]);
  t.same(await calls.trim(bucket, [{ key: 'a', below: 5, maxCount: 2 }]), [{ ok: true, result: 2 }]);
  t.same(await revisionsIn(bucket), [6]);
});

t.test('the versions of a removed bucket are not found', async (t) => {
  const bucket = await create('removed');
  await runBucketCommand(client, { op: 'removeBucket', name: 'removed' }, hangGuardMs);
  await create('removed');
  await t.rejects(
    (async () => {
      // The shard drops the bucket a moment after the cluster map does.
      for (;;) await calls.versions(bucket, 0, 0);
    })(),
    { code: 'NOT_FOUND' },
  );
});

t.test('no version is replayed after a write of another client, even if the revisions line up', async (t) => {
  const bucket = await create('written');
  await calls.replay(bucket, 0, [put(1, 'a')]);
  t.equal((await client.put('written', 'own', 'x')).revision, 2);
  t.same(codesOf(await calls.replay(bucket, 1, [put(2, 'b'), put(3, 'c')])), ['CONFLICT', 'CONFLICT']);
  t.match((await calls.versions(bucket, 0, 0)).head, { revision: 2, replayedUpTo: 1 });
});

t.test('a replayed value is held to the limits of the bucket and of the node', async (t) => {
  const small = await create('small', { maxValueBytes: 100 });
  t.same(codesOf(await calls.replay(small, 0, [put(1, 'a', 100), put(2, 'b', 101)])), ['ok', 'TOO_LARGE']);
  const usual = await create('usual');
  t.same(codesOf(await calls.replay(usual, 0, [put(1, 'a', 2 ** 19), put(2, 'b', 2 ** 19 + 1)])), ['ok', 'TOO_LARGE']);
});

t.test('a full bucket takes replayed values only if they add nothing, and markers', async (t) => {
  const bucket = await create('full', { maxBytes: 1000 });
  const replay = async (after: number, version: ReplayedVersion) =>
    codesOf(await calls.replay(bucket, after, [version]))[0];
  t.equal(await replay(0, put(1, 'a', 600)), 'ok');
  t.equal(await replay(1, put(2, 'b', 600)), 'BUCKET_FULL');
  t.equal(await replay(1, put(2, 'a', 600)), 'ok');
  t.equal(await replay(2, { ...put(3, 'a', 0), kind: KeyChange.Delete }), 'ok');
  t.equal(await replay(3, put(4, 'b', 600)), 'ok');
});

t.test('a full bucket takes a marker for a key that it has, but not for another one', async (t) => {
  const bucket = await create('markers', { maxBytes: 1000 });
  const mark = (key: string) => calls.write(bucket, key, Mark.Plain, {});
  await calls.write(bucket, 'a', Buffer.alloc(600), {});
  await calls.write(bucket, 'b'.repeat(300), Buffer.alloc(1), {});
  await t.rejects(mark('c'.repeat(300)), { code: 'BUCKET_FULL', happened: 'no' });
  t.equal(await mark('b'.repeat(300)), 3);
  t.equal(await mark('a'), 4);
  t.equal(await mark('c'.repeat(300)), 5);
});
