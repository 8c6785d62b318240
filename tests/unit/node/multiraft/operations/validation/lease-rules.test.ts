/** Goal: a leased key gets no TTL from its bucket, and a bucket that replaced another gives out no lock that is still held there. */
import test from '#ava';
import { bucketId, newestFeatureLevel } from '../../../../../../src/base/index.js';
import { LeaseRules } from '../../../../../../src/node/multiraft/operations/validation/lease-rules.js';
import { CommandKind, ConditionKind, encodeLease, normalizeBucket } from '../../../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../../../support/builders/put-operation.js';
import { type CommandSpec, StoreFixture, testShard } from '../../../../../support/storage/store-fixture.js';

const successor = normalizeBucket({ id: bucketId(2), name: 'jobs', ttlMs: 2000, replaces: [bucketId(1)] });
const held = '{report}/lock/a1';

const leasedPut = (key: string, lease = key, condition: ConditionKind = ConditionKind.None) =>
  putOperation({ key: Buffer.from(key), condition, lease: encodeLease({ name: Buffer.from(lease), revision: 0 }) });

test('only a put without a lease gets the TTL of its bucket', async (t) => {
  const rules = new LeaseRules((await StoreFixture.start()).store);
  t.is(rules.defaultTtlMs(putOperation({}), successor), 2000);
  t.is(rules.defaultTtlMs(leasedPut(held), successor), 0);
});

test('a lock of a replaced bucket is given to no other client until its lease has ended, also after a restart', async (t) => {
  const fixture = await StoreFixture.start();
  const apply = (...commands: readonly CommandSpec[]) => fixture.apply({ featureLevel: newestFeatureLevel, commands });
  const why = (...put: Parameters<typeof leasedPut>) =>
    new LeaseRules(fixture.store).checkReplacedBucketLeases(testShard, leasedPut(...put), successor)?.message;
  t.regex(why('{other}/lock/b2') ?? '', /was just replaced/, 'a grant in the old bucket may be on its way');
  await apply(
    { kind: CommandKind.GrantLease, key: held, expiresAtMs: 6000 },
    { key: held, value: '{}', lease: [held, 1] },
  );
  await apply({ drop: true, key: '', value: 'keeps leases' });
  for (const _ of ['applied', 'loaded']) {
    t.regex(why('{report}/lock/b2') ?? '', /lease \{report\}\/lock\/a1 was held/);
    t.truthy(why('{report}/owner', '{report}/worker', ConditionKind.Absent), 'nor a key that is claimed');
    t.is(why('{other}/lock/b2'), undefined);
    t.is(why('{report}/election/b2'), undefined);
    t.is(why('{report}/address', '{report}/worker'), undefined);
    await fixture.sync();
    await fixture.restart();
  }
  await apply({ kind: CommandKind.EndLease, key: held, revision: 1 });
  t.is(why('{report}/lock/b2'), undefined);
});
