/** Goal: the oldest version of a key says so for as long as the size limit has left it fewer versions than its bucket keeps. */
import test from '#ava';
import { bucketId, levelFor, orderedPrefix } from '../../../../../src/base/index.js';
import { decodeVersions } from '../../../../../src/protocol/wire/index.js';
import { StoreFixture } from '../../../../support/storage/store-fixture.js';

const keys = { sharded: 'k', ordered: `${orderedPrefix(1).toString('latin1')}k` };

/** After each write, the key's versions from the oldest on: `G` for one that follows a gap, `v` for any other. */
async function historiesAfter(key: string, sizes: readonly number[], featureLevel: number): Promise<string> {
  const fixture = await StoreFixture.start({ cacheBytes: 10_000_000 });
  const read = { bucketId: bucketId(2), key: Buffer.from(key, 'latin1'), versions: { upTo: 0, maxBytes: 2_000_000 } };
  const histories: string[] = [];
  for (const size of sizes) {
    const commands = [{ bucketId: 2, key, value: 'x'.repeat(size), maxVersions: 4 }];
    await fixture.apply({ featureLevel, timeMs: 1000, commands });
    const bytes = await new Promise<Buffer>((resolve, reject) =>
      fixture.store.getMany([read], 1000, (error, [found]) =>
        error ? reject(error) : resolve(found?.value as Buffer),
      ),
    );
    const { versions } = decodeVersions(bytes);
    histories.push(versions.reduce((text, { afterGap }) => (afterGap ? 'G' : 'v') + text, ''));
  }
  return histories.join(' ');
}

const [level, large, huge] = [levelFor('historyGaps'), 400_000, 950_000];

for (const [kind, key] of Object.entries(keys)) {
  test(`a gap is marked until the history of a key is full (${kind}) again`, async (t) => {
    t.is(await historiesAfter(key, [large, large, large, 1, 1, 1], level), 'v vv Gv Gvv vvvv vvvv');
    t.is(await historiesAfter(key, [1, huge, 1, 1], level), 'v G G Gv');
    t.is(await historiesAfter(key, [huge], level), 'v');
  });

  test(`below its feature level no gap is stored (${kind})`, async (t) => {
    t.is(await historiesAfter(key, [large, large, large], level - 1), 'v vv vv');
  });
}
