/**
 * Goal: a lease that is renewed in time stays, despite leader changes and node pauses. An unrenewed lease expires with
 * all its keys.
 * Method: a lease keeper over a real state machine. The test decides when its proposed entries commit.
 */
import test from '#ava';
import { newestFeatureLevel, nodeId, replicaId, seededRandom } from '../../../../../src/base/index.js';
import { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { FailoverStamper } from '../../../../../src/node/multiraft/groups/span-opener.js';
import { LeaseKeeper } from '../../../../../src/node/multiraft/leases/lease-keeper.js';
import { OperationResponder } from '../../../../../src/node/multiraft/operations/operation-responder.js';
import {
  CommandKind,
  ConditionKind,
  decodeLeaseDetails,
  encodeRestoredKey,
  errorCodeOf,
  KeyChange,
  OperationKind,
  type OperationResult,
} from '../../../../../src/protocol/wire/index.js';
import { EntryType } from '../../../../../src/raft/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import { putOperation } from '../../../../support/builders/put-operation.js';
import { fakeHostContext } from '../../../../support/fakes/contexts.js';
import { type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const name = '{jobs}/w1';

async function started(history = 0) {
  const clock = new VirtualClock();
  const fixture = await StoreFixture.start();
  const proposed: Buffer[] = [];
  const raft = {
    configuration: { voters: [replicaId(1)] },
    leader: replicaId(2),
    isLeader: true,
    currentTerm: 3,
    isBusy: false,
    propose(data: Buffer) {
      if (this.isBusy) return 'busy';
      proposed.push(data);
      return { index: fixture.nextIndex + proposed.length - 1, term: this.currentTerm };
    },
  };
  const spans = new FailoverStamper({ random: seededRandom(1), clock: { wallMs: () => 0 } });
  const group = new RaftGroup(testShard, replicaId(1), nodeId('n1'), raft as never, 1000, spans);
  group.leaderTerm = raft.currentTerm;
  const answered: OperationResult[] = [];
  const outbox = { add: (_: string, result: OperationResult) => answered.push(result) };
  const responses = new OperationResponder({
    outbox: outbox as never,
    options: { nodeId: nodeId('n1') },
    operationMetrics: { record: () => {}, flush: () => {} },
  });
  const groups = { isShuttingDown: false, markForTurn: () => {}, [Symbol.iterator]: () => [group][Symbol.iterator]() };
  const buckets = [
    { id: 1, ttlMs: 2000, replaces: [3], history },
    { id: 2, ttlMs: 0 },
  ];
  const bucket = (wanted: number) => buckets.find(({ id }) => id === wanted);
  const maps = { featureLevel: newestFeatureLevel, bucket, current: { buckets, level: newestFeatureLevel as number } };
  const keeper = new LeaseKeeper({
    ...fakeHostContext({ clock, localMap: maps as never, groups }),
    // A restart of the fixture replaces its store.
    get store() {
      return fixture.store;
    },
    responder: responses,
  });
  const sendRequest = (kind: OperationKind, revision = 0): void => {
    const condition = revision > 0 ? ConditionKind.Revision : ConditionKind.None;
    const fields = { kind, key: Buffer.from(name), expectedRevision: revision, condition };
    responses.inflightCount++;
    keeper.serve(group, { operation: putOperation(fields), replyTo: 'me', receivedAt: 0, steps: undefined });
  };
  return {
    clock,
    fixture,
    raft,
    group,
    keeper,
    proposed,
    maps,
    renew: () => sendRequest(OperationKind.RenewLease),
    end: (revision = 0) => sendRequest(OperationKind.EndLease, revision),
    show: () => sendRequest(OperationKind.ShowLease),
    received: () =>
      answered.splice(0).map(({ code, found, maybeHappened }) => [errorCodeOf(code) ?? 'ok', found || maybeHappened]),
    facts: () => decodeLeaseDetails((answered.splice(0)[0] as OperationResult).value),
    apply: (...commands: readonly CommandSpec[]) => fixture.apply({ featureLevel: newestFeatureLevel, commands }),
    /** Commits all proposed entries and returns their number. */
    async commit(): Promise<number> {
      let entries = 0;
      for (let data = proposed.shift(); data !== undefined; data = proposed.shift()) {
        const index = fixture.nextIndex++;
        keeper.onApplied(group, await fixture.applyEntries([{ index, term: 3, type: EntryType.Normal, data }]));
        entries++;
      }
      return entries;
    },
    async pass(ms: number, stepMs = 10): Promise<void> {
      for (let left = ms; left > 0; left -= stepMs) {
        await clock.advance(stepMs);
        keeper.onTick(clock.nowMs());
      }
    },
    elect(term: number): void {
      raft.currentTerm = term;
      group.leaderTerm = term;
      keeper.onRole(group);
    },
  };
}

const grant = (key = name, ttlMs = 5000): CommandSpec => ({
  kind: CommandKind.GrantLease,
  key,
  expiresAtMs: 1000 + ttlMs,
});
const put = (key: string, revision = 0): CommandSpec => ({ key, value: 'x', lease: [name, revision] });

test('a lease that is not renewed for its TTL expires, and its keys are deleted', async (t) => {
  const { apply, pass, renew, received, commit, proposed, fixture } = await started();
  await apply(grant(), put('{jobs}/a'));
  await pass(4900);
  renew();
  t.deepEqual(received(), [['ok', true]]);
  await pass(4900);
  t.is(proposed.length, 0);
  await pass(300);
  t.is(proposed.length, 1);
  renew();
  t.deepEqual(received(), [['BUSY', false]], 'its end is on its way');
  await commit();
  renew();
  t.deepEqual(received(), [['LEASE_OVER', false]]);
  t.is(await fixture.readText('{jobs}/a'), undefined);
  t.is(fixture.store.leasesOf(testShard).size, 0);
});

test('a new leader counts the TTL from its election, and a pause of the node does not count', async (t) => {
  const { apply, pass, elect, clock, keeper, proposed } = await started();
  await apply(grant());
  await pass(4900);
  elect(4);
  await pass(4900);
  t.is(proposed.length, 0);
  clock.skip(60_000);
  keeper.onTick(clock.nowMs());
  clock.suspendedMs = 1e9;
  keeper.onTick(clock.nowMs());
  t.is(proposed.length, 0);
  await pass(700);
  t.is(proposed.length, 1);
});

test('a leader that cannot propose the expiry yet still accepts renewals', async (t) => {
  const { apply, pass, raft, renew, received, proposed } = await started();
  await apply(grant());
  raft.isBusy = true;
  await pass(6000);
  renew();
  t.deepEqual(received(), [['ok', true]]);
  raft.isBusy = false;
  await pass(4900);
  t.is(proposed.length, 0);
});

test('many keys are deleted in several entries, and the revocation is answered after the last', async (t) => {
  const { apply, end, received, commit, fixture } = await started();
  await apply(grant(), ...Array.from({ length: 600 }, (_, at) => put(`{jobs}/${at}`)));
  end(1);
  end(7);
  t.deepEqual(received(), [['ok', false]], 'there is no such lease');
  t.is(await commit(), 3);
  t.deepEqual(received(), [['ok', true]]);
  t.is((await fixture.scan()).pairs.length, 0);
});

test('if the leadership ends before a revocation is known to commit, it may still happen', async (t) => {
  const { apply, end, received, elect, raft } = await started();
  await apply(grant());
  end();
  raft.isLeader = false;
  elect(0);
  t.deepEqual(received(), [['NOT_LEADER', true]]);
  end();
  t.deepEqual(received(), [['NOT_LEADER', false]]);
});

test('a lease reports its remaining time and its keys', async (t) => {
  const { apply, pass, show, facts, received, renew } = await started();
  show();
  t.deepEqual(received(), [['ok', false]]);
  await apply(grant(), put('{jobs}/a'), put('{jobs}/b'));
  renew();
  received();
  await pass(1000);
  show();
  const { keys, ...rest } = facts();
  t.deepEqual(rest, { ttlMs: 5000, leftMs: 4000, keyCount: 2 });
  t.deepEqual(keys.map(String), ['{jobs}/a', '{jobs}/b']);
});

test('a revocation ends no lease of another name or bucket that has its revision', async (t) => {
  const { apply, end, received, proposed } = await started();
  await apply(grant('{jobs}/other'), { ...grant(), bucketId: 2 });
  end(1);
  end(2);
  t.deepEqual(received(), [
    ['ok', false],
    ['ok', false],
  ]);
  t.is(proposed.length, 0);
});

test('the lease of a replaced bucket is not renewed, and ends by expiry or revocation', async (t) => {
  const { apply, end, renew, received, commit, pass, fixture } = await started();
  await apply(...[grant(), put('{jobs}/a'), grant('{jobs}/w2')].map((one) => ({ ...one, bucketId: 3 })));
  await apply({ drop: true, key: '', value: 'keeps leases', bucketId: 3 });
  const leases = fixture.store.leasesOf(testShard);
  t.deepEqual([leases.size, leases.keyCount], [2, 0]);
  renew();
  end(1);
  await commit();
  t.deepEqual(received(), [
    ['LEASE_OVER', false],
    ['ok', true],
  ]);
  t.is(leases.size, 1);
  await pass(5200);
  await commit();
  t.is(leases.size, 0);
});

const oldFormat = formatFor('leaseRecords') - 1;

/** Each leased key as `bucket key lease revision`. */
const attached = ({ store }: StoreFixture): readonly string[] =>
  [...store.leasesOf(testShard)]
    .flatMap((lease) =>
      [...lease.keys].map(({ bucketId, key, revision }) => `${bucketId} ${key} ${lease.name} ${revision}`),
    )
    .sort();

function restored(key: string, lease: string, revision: number): CommandSpec {
  const versions = [{ revision, writtenAtMs: 0, kind: KeyChange.Put, value: Buffer.from('x') }];
  const value = encodeRestoredKey({ versions, expiresAtMs: 0 }).toString('latin1');
  return { kind: CommandKind.Restore, bucketId: 2, key, value, lease: [lease, 0] };
}

test("the migration removes a bucket's expiry from leased keys, once the cluster serves", async (t) => {
  const { fixture, maps, pass, commit, clock } = await started();
  const expiresAtMs = clock.wallMs() + 2000;
  const expiring = (key: string) => ({ ...put(key), expiresAtMs, maxVersions: 3 });
  const many = Array.from({ length: 300 }, (_, at) => expiring(`{jobs}/${at}`));
  const own = [grant(), expiring('{jobs}/own')].map((one) => ({ ...one, bucketId: 2 }));
  const plain = { key: '{jobs}/plain', value: 'x', expiresAtMs };
  await fixture.apply({ featureLevel: oldFormat, commands: [grant(), ...many, ...own, plain] });
  const before = attached(fixture);
  maps.current.level = oldFormat;
  await pass(100);
  t.is(await commit(), 0);
  maps.current.level = newestFeatureLevel;
  await pass(100);
  t.true((await commit()) > 1, 'it takes several entries');
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(attached(fixture), before, 'the keys have their revisions and leases');
  const { unmigrated } = fixture.store.leasesOf(testShard);
  t.is(unmigrated.keys.size + unmigrated.leases.size, 0);
  t.is((await fixture.scan({ nowMs: expiresAtMs })).pairs.length, many.length, 'the key without a lease has expired');
  t.is(fixture.expiryHints, 2, 'that key, and the one in a bucket without a TTL, keep their expiry');
});

test('the migration attaches keys whose record a restore overwrote, alike on replicas that knew different records', async (t) => {
  const [leader, follower] = [await started(), await StoreFixture.start()];
  const lock = '{jobs}/lock/1f';
  const commands: readonly CommandSpec[] = [
    grant(),
    put('{jobs}/a'),
    grant(lock),
    { key: lock, value: '{}', lease: [lock, 0] as const },
    ...[grant(), grant(lock)].map((one) => ({ ...one, bucketId: 2 })),
    restored('{jobs}/a', name, 2),
    restored(lock, lock, 4),
    { key: lock, bucketId: 2 },
  ];
  for (const replica of [leader.fixture, follower]) await replica.apply({ featureLevel: oldFormat, commands });
  for (const replica of [leader.fixture, follower]) await replica.sync();
  await leader.fixture.restart();
  t.deepEqual(attached(leader.fixture), [`2 {jobs}/a ${name} 2`], 'the live keys have lost their records');
  await leader.pass(100);
  const entries = leader.proposed.map((data, at) => ({ index: 2 + at, term: 3, type: EntryType.Normal, data }));
  t.is(await leader.commit(), 1);
  await follower.applyEntries(entries);
  for (const replica of [leader.fixture, follower]) {
    await replica.sync();
    await replica.restart();
    t.deepEqual(attached(replica), [`1 {jobs}/a ${name} 2`, `1 ${lock} ${lock} 4`, `2 {jobs}/a ${name} 2`]);
  }
  t.deepEqual(leader.fixture.dump(), follower.dump());
});

test('restored keys with the revisions of other leased keys leave those on their leases', async (t) => {
  const { fixture, apply } = await started();
  await apply(grant(), put('{jobs}/a'), { ...grant(), bucketId: 2 });
  await apply(restored('{jobs}/a', name, 2), restored('{jobs}/b', name, 2), restored('{jobs}/c', name, 2));
  await apply({ key: '{jobs}/c', bucketId: 2 });
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(attached(fixture), [`1 {jobs}/a ${name} 2`, `2 {jobs}/a ${name} 2`, `2 {jobs}/b ${name} 2`]);
});

test('the keys of a lease are deleted in several entries when their values become versions', async (t) => {
  const { apply, pass, commit, fixture } = await started(3);
  const keys = Array.from({ length: 40 }, (_, at) => `key-${at}`);
  await apply(grant(), ...keys.map((key) => ({ ...put(key), value: 'x'.repeat(500_000) })));
  await pass(5200);
  t.is(await commit(), 2);
  t.is(fixture.store.leasesOf(testShard).keyCount, 0);
});
