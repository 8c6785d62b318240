/** Goal: a pinned listing has the same versions each time that it is read, so that its count covers all of them. */
import test from '#ava';
import { bucketId, orderedPrefix } from '../../../../../src/base/index.js';
import { CommandKind, Mark } from '../../../../../src/protocol/wire/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import type { TestBody } from '../../../../support/expected-failure.js';
import { type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const prefix = orderedPrefix(1);
const on = (key: string) => ({ bucketId: 2, key: `${prefix.toString('latin1')}${key}`, maxVersions: 3 });
const query = {
  bucketId: bucketId(2),
  prefix,
  isExact: false,
  after: 0,
  retainedUpTo: Number.MAX_SAFE_INTEGER,
  isNewestOnly: false,
  withoutValues: false,
  maxCount: 100,
  maxBytes: 100_000,
};

const keepsDroppedVersions =
  (value: string): TestBody =>
  async (t) => {
    const fixture = await StoreFixture.start();
    const apply = (timeMs: number, commands: readonly CommandSpec[]) =>
      fixture.apply({ featureLevel: formatFor('versionTraits'), timeMs, commands });
    const revisionsIn = async (pin: string) =>
      (await fixture.store.versionReader.readVersions(testShard, { ...query, pin })).versions.map(
        ({ revision }) => revision,
      );
    await apply(1000, [
      { ...on('gone'), kind: CommandKind.Delete, value: String.fromCharCode(Mark.Transient), expiresAtMs: 3000 },
      { ...on('trimmed'), value: 'old' },
    ]);
    await apply(5000, [{ ...on('trimmed'), value }]);
    t.deepEqual(await revisionsIn('pin'), [1, 2, 3]);
    await apply(7000, [
      { ...on('gone'), kind: CommandKind.Reclaim, expiresAtMs: 1000, versionsTtlMs: 5000 },
      { ...on('trimmed'), kind: CommandKind.Trim, ifRevision: 3 },
    ]);
    t.deepEqual([await revisionsIn(''), await revisionsIn('pin')], [[3], [1, 2, 3]]);
    await apply(8000, [
      { ...on('gone'), value: 'again' },
      { ...on('trimmed'), value: 'again' },
    ]);
    t.deepEqual(await revisionsIn('pin'), [1, 2, 3]);
  };

test('a pin keeps dropped versions, whether or not their keys are written again', keepsDroppedVersions('small'));
test('a pin keeps the dropped versions of a large record too', keepsDroppedVersions('x'.repeat(40_000)));
