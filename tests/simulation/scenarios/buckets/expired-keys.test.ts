/**
 * Goal: a key that reads hide holds neither its unique value nor its quota.
 * Method: simulated scenarios in which the sweeper has stopped, as if it were busy with other buckets.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { ExpirySweeper } from '../../../../src/node/multiraft/maintenance/expiry-sweeper.js';
import { undoable } from '../../../support/patching.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { connectApplication, createUniqueIndex, transactionFixtureOf } from '../transactions/transaction-fixture.js';

const kinds = { sharded: {}, ordered: { ordered: true }, versioned: { history: 3 } };
const user = (email: string): string => JSON.stringify({ email });

const outcomeOf = (s: ClusterScenario, write: Promise<unknown>): Promise<string> =>
  s.wait(
    write.then(
      () => 'ok',
      (error: unknown) => (isRingraftError(error) ? error.code : String(error)),
    ),
  );

function testWithoutSweeper(title: string, shards: number, body: Parameters<typeof clusterScenario>[1]): void {
  test.serial(title, async (t) => {
    t.teardown(undoable([ExpirySweeper], () => void Object.assign(ExpirySweeper.prototype, { start() {} })));
    await clusterScenario({ shards, seeds: [1] }, body)(t);
  });
}

testWithoutSweeper('one of several writers gets the unique value of an expired key', 4, async (t, s) => {
  await s.start();
  const { raw } = s.client;
  const application = await connectApplication(s);
  for (const [name, settings] of Object.entries(kinds)) {
    await s.manage({ op: 'createBucket', name, ...settings });
    await s.wait(createUniqueIndex(transactionFixtureOf(s, raw), name));
    await s.wait(raw.put(name, 'first', user('a'), { ttlMs: 2000 }));
    t.is(await outcomeOf(s, raw.put(name, 'early', user('a'))), 'NOT_UNIQUE');
    await s.runFor(2000);
    const writes = [
      raw.put(name, 'b', user('a')),
      application.put(name, 'c', user('a')),
      application.transact(name, { do: [{ op: 'put', key: 'd', value: user('a') }] }),
    ];
    const outcomes = [];
    for (const write of writes.map((each) =>
      each.then(
        () => 'ok',
        ({ code }) => code,
      ),
    ))
      outcomes.push(await s.wait(write));
    t.deepEqual(outcomes.toSorted(), ['NOT_UNIQUE', 'NOT_UNIQUE', 'ok'], name);
    t.is(await outcomeOf(s, raw.put(name, 'first', user('a'))), 'NOT_UNIQUE');
    t.is(await s.wait(raw.count(name)), 1);
  }
});

testWithoutSweeper('keys that had expired before an index was made unique cause no duplicate', 4, async (t, s) => {
  await s.start();
  const { raw } = s.client;
  for (const key of 'abcde') await s.wait(raw.put('default', key, user('a'), { ttlMs: 100 }));
  await s.wait(raw.put('default', 'live', user('a')));
  await s.wait(createUniqueIndex(transactionFixtureOf(s, raw)));
  for (const key of ['a', 'new']) t.is(await outcomeOf(s, raw.put('default', key, user('a'))), 'NOT_UNIQUE', key);
  await s.wait(raw.delete('default', 'live'));
  t.is(await outcomeOf(s, raw.put('default', 'new', user('a'))), 'ok');
});

testWithoutSweeper('a write gets the quota of expired keys, and not that of live ones', 1, async (t, s) => {
  await s.start();
  const { raw } = s.client;
  const value = 'x'.repeat(1000);
  for (const [name, settings] of Object.entries(kinds)) {
    await s.manage({ op: 'createBucket', name, maxBytes: 3500, ...settings });
    await s.wait(raw.put(name, 'a', value, { ttlMs: 2000 }));
    await s.wait(raw.put(name, 'b', value, { ttlMs: 6000 }));
    await s.wait(raw.put(name, 'c', value));
    for (const [key, waitMs] of [
      ['d', 2000],
      ['e', 4000],
    ] as const) {
      const put = () => raw.transact(name, { do: [{ op: 'put', key, value }] });
      t.is(await outcomeOf(s, raw.put(name, key, value)), 'BUCKET_FULL', name);
      await s.runFor(waitMs);
      t.is(await outcomeOf(s, key === 'd' ? raw.put(name, key, value) : put()), 'ok', name);
    }
    t.is(await outcomeOf(s, raw.put(name, 'f', value)), 'BUCKET_FULL', name);
  }
});

testWithoutSweeper('a write that cannot fit is refused although keys expire all the time', 1, async (t, s) => {
  await s.start();
  const { raw } = s.client;
  await s.manage({ op: 'createBucket', name: 'quota', maxBytes: 20_000 });
  await s.wait(
    Promise.all(Array.from({ length: 4000 }, (_, at) => raw.put('quota', `${at}`, '', { ttlMs: 2000 + at }))),
  );
  await s.runFor(3000);
  t.is(await outcomeOf(s, raw.put('quota', 'large', 'x'.repeat(20_000), { timeoutMs: 1500 })), 'BUCKET_FULL');
});
