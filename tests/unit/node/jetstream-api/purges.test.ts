/** Goal: a purge holds a bounded list of keys, and removes nothing unless it has listed them all. */
import test from '#ava';
import { purgeStream } from '../../../../src/node/jetstream-api/purges.js';
import type { StreamParts } from '../../../../src/node/jetstream-api/streams.js';
import { Mark, type VersionQuery } from '../../../../src/protocol/wire/index.js';

const bucket = { id: 2, name: 'big', ordered: true, ringTag: 1 };

/** A bucket of a million keys of 1,000 bytes. Its client cannot write, so any removal fails the test. */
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
  return { reads, parts: { client: { bucketNamed: async () => bucket }, ordered: { read } } as unknown as StreamParts };
}

test('a purge of too many keys is refused before it removes any', async (t) => {
  const { parts, reads } = partsOf();
  await t.throwsAsync(purgeStream(parts, 'KV_big', {}), { code: 'TOO_LARGE', message: /narrower filters/ });
  t.is(reads.count, Math.ceil((32 * 1024 * 1024) / (128 + 2 * 1000) / 1000));
});

test('a purge fails if the bucket is rolled back while its keys are listed', async (t) => {
  await t.throwsAsync(purgeStream(partsOf(2000).parts, 'KV_big', {}), { code: 'BUSY', message: /rolled back/ });
});
