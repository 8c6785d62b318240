/** Goal: a purge holds a bounded list of keys, removes only what it may, and says truly whether it has removed any. */
import test from '#ava';
import { bucketId, RingraftError } from '../../../../src/base/index.js';
import { WriteSequencer } from '../../../../src/gateway/jetstream-api/ordering/write-sequencer.js';
import { purgeStream } from '../../../../src/gateway/jetstream-api/purges.js';
import { configureStream } from '../../../../src/gateway/jetstream-api/stream-commands.js';
import type { JetStreamDeps } from '../../../../src/gateway/jetstream-api/streams.js';
import { handleWrite } from '../../../../src/gateway/jetstream-api/writes.js';
import { Mark, type VersionQuery } from '../../../../src/protocol/wire/index.js';
import { echoMetadataKey, encodeEchoedSettings } from '../../../../src/protocol/wire/jetstream/echoed-settings.js';
import type { RouterParts, VersionTrim } from '../../../../src/router/index.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { stubRouter } from '../../../support/fakes/stubs.js';
import { jetStreamDepsOf } from './deps.js';

const bucket = aBucket({ id: bucketId(2), name: 'big', ordered: true, ringTag: 1 });

/** The pages have only the fields that a purge reads. */
const depsOf = (
  router: RouterParts,
  read: (bucket: unknown, selection: unknown, query: VersionQuery) => Promise<object>,
) => jetStreamDepsOf({ router, orderedReads: { read } as JetStreamDeps['orderedReads'] });

/** A bucket of a million keys of 1,000 bytes. Its router cannot write, so any removal fails the test. */
function partsOf(divergesAfter = Number.POSITIVE_INFINITY) {
  const reads = { count: 0 };
  const read = async (_bucket: unknown, _selection: unknown, { after }: VersionQuery) => {
    reads.count++;
    const versions = Array.from({ length: 1000 }, (_, at) => after + at + 1).map((revision) => ({
      key: Buffer.from(`${revision}`.padEnd(1000, 'k')),
      revision,
      mark: Mark.Plain,
    }));
    return { versions, upTo: after + 1000, head: { revision: 1_000_000 }, isDiverged: after >= divergesAfter };
  };
  return {
    reads,
    deps: depsOf(stubRouter({ bucketNamed: async () => bucket }), read),
  };
}

test('a purge of too many keys is refused before it removes any', async (t) => {
  const { deps, reads } = partsOf();
  await t.throwsAsync(purgeStream(deps, 'KV_big', {}), { code: 'TOO_LARGE', message: /narrower filters/ });
  t.is(reads.count, Math.ceil((32 * 1024 * 1024) / (128 + 2 * 1000) / 1000));
});

test('a purge fails if the bucket is rolled back while its keys are listed', async (t) => {
  await t.throwsAsync(purgeStream(partsOf(2000).deps, 'KV_big', {}), { code: 'BUSY', message: /rolled back/ });
});

test('a large purge trims in batches that have their own timeouts, and reports a late refusal as unknown', async (t) => {
  const count = 2049;
  const versions = Array.from({ length: count }, (_, at) => ({
    key: Buffer.from(`k${at}`),
    revision: at + 1,
    mark: Mark.Plain,
  }));
  const read = async () => ({ versions, upTo: count, head: { revision: count } });
  const sizes: number[] = [];
  let refusedKey = '';
  const trim: RouterParts['ordered']['trim'] = async (_bucket, trims) => {
    sizes.push(trims.length);
    return trims.map(({ key }) =>
      key.toString() === refusedKey ? { ok: false, error: new RingraftError('BUSY', 'full') } : { ok: true, result: 1 },
    );
  };
  const deps = depsOf(stubRouter({ bucketNamed: async () => bucket, ordered: { trim } }), read);
  t.deepEqual(await purgeStream(deps, 'KV_big', {}), { success: true, purged: count });
  t.deepEqual(sizes, [1024, 1024, 1]);
  refusedKey = `k${count - 1}`;
  t.like(await t.throwsAsync(purgeStream(deps, 'KV_big', {})), { code: 'BUSY', happened: 'unknown' });
});

/** A bucket with the keys k1 and k2, one on each page. `late` is written while the first page is on its way. */
function smallBucket(settings: object = {}) {
  const trimmed: string[] = [];
  const versionOf = (key: string, revision: number) => ({ key: Buffer.from(key), revision, mark: Mark.Plain });
  const read = async (_bucket: unknown, _selection: unknown, { after }: VersionQuery) =>
    after === 0
      ? { versions: [versionOf('k1', 1)], upTo: 1, head: { revision: 2 } }
      : { versions: [versionOf('k2', 2), versionOf('late', 3)], upTo: 3, head: { revision: 3 } };
  const calls = {
    trim: async (_bucket: unknown, trims: readonly VersionTrim[]) =>
      trims.map(({ key }) => {
        trimmed.push(key.toString());
        return { ok: true as const, result: 1 };
      }),
    write: () => Promise.reject(new RingraftError('BUSY', 'the shard is overloaded')),
  };
  const router = stubRouter({
    bucketNamed: async () => ({ ...bucket, ...settings }),
    latestMap: async () => aClusterMap([], []),
    ordered: calls,
  });
  return { trimmed, deps: depsOf(router, read) };
}

test('a key that is written during a purge stays', async (t) => {
  const { deps, trimmed } = smallBucket();
  t.deepEqual(await purgeStream(deps, 'KV_big', {}), { success: true, purged: 2 });
  t.deepEqual(trimmed, ['k1', 'k2']);
});

test('a purge with a wildcard admits that it has removed keys if its marker is refused', async (t) => {
  const { deps, trimmed } = smallBucket();
  const message = { payload: Buffer.alloc(0), headers: { 'KV-Operation': 'PURGE' } };
  const error = await t.throwsAsync(
    handleWrite(
      { ...deps, domain: undefined, writeSequencer: new WriteSequencer(deps.router) },
      'big.*',
      message as never,
    ),
  );
  t.like(error, { code: 'BUSY', happened: 'unknown' });
  t.true(trimmed.includes('k1'));
});

test('a stream that was created with deny_purge is not purged', async (t) => {
  const { deps, trimmed } = smallBucket({
    metadata: { [echoMetadataKey]: encodeEchoedSettings({ deny_purge: true }) },
  });
  t.like(await purgeStream(deps, 'KV_big', {}), { error: { err_code: 10110 } });
  t.deepEqual(trimmed, []);
});

test('an update admits that it has shortened the history if the older versions cannot be dropped', async (t) => {
  const router = stubRouter({
    latestMap: async () => aClusterMap([], [], { buckets: [{ ...bucket, history: 5 }], replication: 3 }),
    admin: { manage: async () => ({ done: true, bucket, epoch: 2 }) },
  });
  const deps = { ...partsOf(0).deps, router, managesBuckets: true };
  const updating = configureStream(deps, 'STREAM.UPDATE', 'KV_big', { max_msgs_per_subject: 1 });
  t.like(await t.throwsAsync(updating), { code: 'BUSY', happened: 'unknown' });
});
