/**
 * Goal: at each step of a single-shard transaction or a two-phase commit, a shard acts atomically, once, and never on a
 * key that another transaction has locked. Method: entries are applied to one state machine, with restarts.
 */
import test from '#ava';
import { emptyBytes, levelFor, replicaId } from '../../../../../src/base/index.js';
import {
  Branch,
  CommandKind,
  ComparedPart,
  ComparisonOperator,
  codeNumber,
  decodeLease,
  decodeTransactionResponse,
  encodeBarrier,
  encodeTransactionStep,
  OperationKind,
  type ScanPair,
  StepKind,
  TransactionStatus,
  type TransactionStep,
} from '../../../../../src/protocol/wire/index.js';
import { lockedOutcome, type Outcome } from '../../../../../src/storage/state-machine/index.js';
import { bucket, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const level = 7;
const name = (key: string) => ({ bucketId: bucket, key: Buffer.from(key) });

const operation = (kind: OperationKind, key: string, value = '', place = 0) => ({
  ...name(key),
  kind,
  value: Buffer.from(value),
  place,
  ttlMs: 0,
  maxValueBytes: 100,
  maxVersions: 0,
});

const revisionIs = (key: string, revision: number) => ({
  ...name(key),
  part: ComparedPart.Revision,
  operator: ComparisonOperator.Equal,
  revision,
  value: emptyBytes,
});

/** Attempt ids and request ids have eight characters. */
const attempt = (id: string): Buffer => Buffer.from(id.padEnd(8, '-'));

class Shard {
  constructor(readonly fixture: StoreFixture) {}

  static async start(): Promise<Shard> {
    const shard = new Shard(await StoreFixture.start());
    await shard.fixture.apply({
      featureLevel: level,
      commands: [
        { key: 'a', value: '5' },
        { key: 'b', value: 'text' },
      ],
    });
    return shard;
  }

  async step(client: string, key: string, step: Partial<TransactionStep>, timeMs = 1000): Promise<Outcome> {
    const value = encodeTransactionStep(step).toString('latin1');
    const spec = { kind: CommandKind.Transaction, key, value, sequence: 1, maxOldValueBytes: 1000 };
    const [outcome] = await this.fixture.apply({
      featureLevel: level,
      timeMs,
      client: client.padEnd(8, '-'),
      ackedBelow: 0,
      commands: [spec],
    });
    return outcome as Outcome;
  }

  async respond(...asked: Parameters<Shard['step']>) {
    const { code, oldValue = emptyBytes } = await this.step(...asked);
    return code === 0 ? decodeTransactionResponse(oldValue) : { code };
  }

  async put(key: string, value: string): Promise<Outcome> {
    const [outcome] = await this.fixture.apply({ featureLevel: level, commands: [{ key, value }] });
    return outcome as Outcome;
  }

  prepare(id: string, key: string, value: string) {
    return this.respond(id, key, {
      kind: StepKind.Prepare,
      attempt: attempt(id),
      home: name('home'),
      thenDo: [operation(OperationKind.Put, key, value)],
    });
  }

  finish(id: string, key: string, branch: Branch) {
    return this.step(`f${id}`, key, { kind: StepKind.Finish, attempt: attempt(id), keys: [name(key)], branch });
  }
}

test('one step compares, then executes all of one branch or all of the other', async (t) => {
  const shard = await Shard.start();
  const { fixture } = shard;
  const step = {
    kind: StepKind.Transact,
    comparisons: [revisionIs('a', 1)],
    thenDo: [operation(OperationKind.Increment, 'a', '2'), operation(OperationKind.Put, 'c', 'new', 1)],
    elseDo: [operation(OperationKind.Get, 'a'), operation(OperationKind.Delete, 'b', '', 1)],
  };
  const first = await shard.respond('first', 'a', step);
  t.like(first, { status: TransactionStatus.Done, branch: Branch.Then });
  t.deepEqual([await fixture.readText('a'), await fixture.readText('c')], ['7', 'new']);
  t.like(await shard.respond('first', 'a', step), { branch: Branch.Then }, 'asked for again it is the same');
  t.is(await fixture.readText('a'), '7');
  const second = await shard.respond('second', 'a', step);
  t.like(second, { branch: Branch.Else });
  t.is('outcomes' in second ? second.outcomes[0]?.value.toString() : undefined, '7');
  t.deepEqual([await fixture.readText('a'), await fixture.readText('b')], ['7', undefined]);
});

test('if one operation is impossible none is executed, and the response names it', async (t) => {
  const shard = await Shard.start();
  const thenDo = [operation(OperationKind.Put, 'a', 'x'), operation(OperationKind.Increment, 'b', '1', 1)];
  const response = await shard.respond('request', 'a', { kind: StepKind.Transact, thenDo });
  t.like(response, { status: TransactionStatus.Impossible });
  t.like('outcomes' in response ? response.outcomes[0] : undefined, { place: 1, code: codeNumber('BAD_REQUEST') });
  t.is(await shard.fixture.readText('a'), '5');
});

test('only the decision changes a locked key, also after a restart, and a late duplicate locks nothing', async (t) => {
  const shard = await Shard.start();
  const { fixture } = shard;
  t.like(await shard.prepare('one', 'a', 'decided'), { status: TransactionStatus.Prepared, holds: true });
  t.is(await fixture.readText('a'), '5');
  t.is(await shard.put('a', 'plain'), lockedOutcome);
  t.like(await shard.prepare('two', 'a', 'other'), { status: TransactionStatus.Blocked });
  const transact = { kind: StepKind.Transact, thenDo: [operation(OperationKind.Put, 'a', 'x')] };
  t.is(await shard.step('three', 'a', transact), lockedOutcome);
  await fixture.sync();
  await fixture.restart();
  t.is(await shard.put('a', 'plain'), lockedOutcome);
  await shard.finish('two', 'a', Branch.Then);
  t.is(await fixture.readText('a'), '5', 'of an attempt that does not have the key nothing comes');
  await shard.finish('one', 'a', Branch.Then);
  t.is(await fixture.readText('a'), 'decided');
  t.like(await shard.prepare('one', 'a', 'decided'), { status: TransactionStatus.Prepared }, 'remembered');
  t.is((await shard.put('a', 'plain')).code, 0);
  t.like(
    await shard.respond('three', 'a', transact),
    { status: TransactionStatus.Done },
    'it was not remembered as refused',
  );
  t.true(fixture.store.transactionsIn(testShard).isEmpty);
});

test('the primary shard decides once per attempt, and once per request', async (t) => {
  const shard = await Shard.start();
  const { fixture } = shard;
  const decide = (id: string, request: string) =>
    shard.respond(id, 'a', {
      kind: StepKind.Decide,
      attempt: attempt(id),
      requestClient: attempt(request),
      requestSequence: 1,
      notAfterMs: 5000,
      othersHold: true,
      keys: [name('far')],
      thenDo: [operation(OperationKind.Increment, 'a', '1')],
    });
  const abort = (id: string) => shard.respond(id, 'a', { kind: StepKind.Abort, attempt: attempt(id) });
  t.like(await abort('given up'), { status: TransactionStatus.Aborted });
  t.like(await decide('given up', 'r0'), { status: TransactionStatus.Aborted });
  t.is(await fixture.readText('a'), '5');
  t.like(await decide('one', 'r1'), { status: TransactionStatus.Done, branch: Branch.Then });
  const again = await decide('two', 'r1');
  t.deepEqual('attempt' in again ? again.attempt : undefined, attempt('one'), 'the answer is that of the first');
  t.like(await abort('one'), { status: TransactionStatus.Done, branch: Branch.Then });
  t.is(await fixture.readText('a'), '6');
  await fixture.sync();
  await fixture.restart();
  const table = fixture.store.transactionsIn(testShard);
  t.like(table.decisionFor(attempt('one')), { branch: Branch.Then, keys: [name('far')] });
  t.is(table.decisionFor(attempt('two')), undefined);
  await shard.step('forget', 'a', { kind: StepKind.Forget, attempts: [attempt('one')] });
  t.true(table.isEmpty);
});

test('the primary shard makes no decision once a key read on another shard may have expired', async (t) => {
  const shard = await Shard.start();
  const step = { kind: StepKind.Decide, attempt: attempt('late'), requestClient: attempt('r'), requestSequence: 1 };
  const thenDo = [operation(OperationKind.Put, 'a', 'late')];
  const response = await shard.respond('late', 'a', { ...step, notAfterMs: 2000, othersHold: true, thenDo }, 2001);
  t.like(response, { status: TransactionStatus.Aborted });
  t.is(await shard.fixture.readText('a'), '5');
});

test('an aborted attempt is never decided, though the clock jumped ahead by hours and back in between', async (t) => {
  const shard = await Shard.start();
  const abort = (id: string, timeMs: number) =>
    shard.respond(`a${id}`, 'a', { kind: StepKind.Abort, attempt: attempt(id) }, timeMs);
  t.like(await abort('late', 1000), { status: TransactionStatus.Aborted });
  // Each abort also drops the records of old ones.
  t.like(await abort('other', 24 * 3_600_000), { status: TransactionStatus.Aborted });
  const decide = (id: string) =>
    shard.respond(id, 'a', {
      kind: StepKind.Decide,
      attempt: attempt(id),
      requestClient: attempt(`r${id}`),
      requestSequence: 1,
      notAfterMs: 5000,
      othersHold: true,
      thenDo: [operation(OperationKind.Put, 'a', id)],
    });
  t.like(await decide('late'), { status: TransactionStatus.Aborted });
  t.is(await shard.fixture.readText('a'), '5');
  t.like(await decide('fresh'), { status: TransactionStatus.Done }, 'the deadline has not passed');
});

test('a backup and a snapshot show the lease that a decided write keeps, before it is applied', async (t) => {
  const shard = new Shard(await StoreFixture.start());
  const { fixture } = shard;
  const { checkpoints, bucketViews } = fixture.store;
  t.teardown(() => fixture.store.close());
  const featureLevel = levelFor('keptLifetimes');
  const keys = ['{job}/kept', '{job}/replaced'] as const;
  await fixture.apply({
    featureLevel,
    commands: [{ key: '{job}', kind: CommandKind.GrantLease, expiresAtMs: 11_000 }],
  });
  await fixture.apply({ featureLevel, commands: keys.map((key) => ({ key, value: 'old', lease: ['{job}', 0] })) });
  const thenDo = [
    { ...operation(OperationKind.Put, keys[0], 'new'), keepsLifetime: true },
    operation(OperationKind.Put, keys[1], 'new', 1),
  ];
  const prepare = { kind: StepKind.Prepare, attempt: attempt('one'), home: name('home'), thenDo };
  t.like(await shard.respond('one', keys[0], prepare), { status: TransactionStatus.Prepared });
  const decided = [[attempt('one').toString('base64'), Branch.Then] as const];

  checkpoints.localReplicaId = () => replicaId(2);
  const barrier = encodeBarrier({ cut: 'cut', replicaId: 2 }).toString('latin1');
  await fixture.apply({ featureLevel, commands: [{ key: '', kind: CommandKind.Barrier, value: barrier }] });
  await fixture.sync();
  const linesOf = async (part: 'settled' | 'leases') => {
    const chunk = await checkpoints.read('cut', testShard, { part, after: undefined, decided }, 10_000);
    const lines = `${chunk?.lines}`.trimEnd().split('\n');
    return lines.map((line) => JSON.parse(line)).map(({ key, value, lease }) => [key, value, lease]);
  };
  const [kept, replaced] = [
    [keys[0], 'new', '{job}'],
    [keys[1], 'new', undefined],
  ];
  t.deepEqual(await linesOf('settled'), [replaced]);
  t.deepEqual(await linesOf('leases'), [[undefined, undefined, '{job}'], kept]);

  await bucketViews.flush([testShard]);
  const view = bucketViews.open(bucket, [testShard]);
  view.applyDecidedTransactions(decided);
  for (const keysOnly of [false, true]) {
    const range = { gte: emptyBytes, lt: undefined, reverse: false, accept: () => true, share: 1 };
    const pairs = await new Promise<readonly ScanPair[]>((resolve, reject) =>
      view.scan({ ...range, keysOnly, limit: 10, maxBytes: 10_000, nowMs: 1000 }, (error, page) =>
        error ? reject(error) : resolve(page.pairs),
      ),
    );
    t.deepEqual(
      pairs.map(({ key, value, lease }) => [
        `${key}`,
        `${value}`,
        lease ? decodeLease(lease)?.name.toString() : undefined,
      ]),
      [kept, replaced].map(([key, value, lease]) => [key, keysOnly ? '' : value, lease]),
    );
  }
  await view.close();
});
