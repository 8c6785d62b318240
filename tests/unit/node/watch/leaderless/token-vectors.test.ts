/** The version vectors of split shards in a watch token. */
import test from '#ava';
import { ByteWriter } from '../../../../../src/base/index.js';
import { recordReaderOf, type VersionVector } from '../../../../../src/node/leaderless/index.js';
import { readVectors, writeVectors } from '../../../../../src/node/watch/leaderless/token-vectors.js';

const inherited = Array.from({ length: 100 }, (_, at): [number, number] => [at + 1, 1000]);

function encoded(vectors: readonly VersionVector[]): Buffer {
  const writer = new ByteWriter();
  writeVectors(writer, vectors);
  return writer.finish();
}

test('the actors that halves share are written once', (t) => {
  const halves = Array.from({ length: 64 }, (_, at) => new Map([...inherited, [500 + at, 7]]));
  const vectors = [...halves, new Map([[900, 1]]), new Map(), new Map(inherited), new Map([...inherited, [1, 999]])];
  const bytes = encoded(vectors);
  t.deepEqual(readVectors(recordReaderOf(bytes), vectors.length), vectors);
  t.true(bytes.length < 4 * encoded([new Map(inherited)]).length);
});

test('a short token cannot expand without limit', (t) => {
  const wide = new Map(Array.from({ length: 4096 }, (_, at) => [at + 1, 1]));
  const repeats = Buffer.from('0100'.repeat(600), 'hex');
  t.throws(() => readVectors(recordReaderOf(Buffer.concat([encoded([wide]), repeats])), 601), { code: 'CORRUPT' });
});
