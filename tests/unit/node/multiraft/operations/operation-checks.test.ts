/**
 * Goal: an operation that the state machine could not apply never reaches the log, where it would stop every replica.
 * Method: an operation server over an in-memory bus; its shards fail the test if anything reaches them.
 */
import test from '#ava';
import { levelFor, lowestServedLevel, nodeId } from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { OperationResponder } from '../../../../../src/node/multiraft/operations/operation-responder.js';
import {
  OperationServer,
  type OperationServerDeps,
} from '../../../../../src/node/multiraft/operations/operation-server.js';
import { ShardReads } from '../../../../../src/node/multiraft/operations/reads/shard-reads.js';
import { ResultOutbox } from '../../../../../src/node/multiraft/operations/result-outbox.js';
import { OperationValidator } from '../../../../../src/node/multiraft/operations/validation/operation-validator.js';
import { ShardWrites } from '../../../../../src/node/multiraft/operations/writes/shard-writes.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { LargeResponsePacer } from '../../../../../src/protocol/transport/index.js';
import {
  codeNumber,
  decodeResultBatch,
  encodeOperationBatch,
  nodeOperationsSubject,
  type Operation,
  OperationKind,
  OrderRefusal,
} from '../../../../../src/protocol/wire/index.js';
import type { StateMachine } from '../../../../../src/storage/state-machine/index.js';
import { putOperation } from '../../../../support/builders/put-operation.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock, wallStartMs } from '../../../../support/virtual-clock.js';

type Circumstances = {
  readonly featureLevel?: number;
  readonly whileFull?: RaftGroup['fullDiskPolicy'];
  readonly fullSinceMs?: number;
  readonly notAfterMs?: number;
  /** The settings of a leaderless bucket. */
  readonly merging?: object;
};

/** The code of the response to the operation, or what reached the shards. */
async function outcomeOf(
  fields: object,
  {
    whileFull: fullDiskPolicy = 'taken',
    fullSinceMs,
    notAfterMs = 0,
    merging,
    featureLevel = lowestServedLevel,
  }: Circumstances = {},
): Promise<number | 'accepted'> {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const largeResponses = new LargeResponsePacer(bus, clock);
  const outbox = new ResultOutbox(
    bus,
    () => 1,
    largeResponses,
    { scheduleTurn: () => {} },
    () => 0,
  );
  let accepted = false;
  const limits = { maxKeyBytes: 100, maxValueBytes: 100, maxInflightOperations: 10, maxPendingWriteBytes: 1000 };
  const calls: Pick<StateMachine, 'isKnownToHaveSucceeded' | 'lookUpRequestOutcome'> = {
    isKnownToHaveSucceeded: () => false,
    lookUpRequestOutcome: (_shard, _write, done) => done(false),
  };
  const deps = {
    bus,
    clock,
    largeResponses,
    options: { cluster: 'test', nodeId: nodeId('n1'), limits },
    store: { pendingWriteBytes: 0, isDropped: () => false, oldValueBudget: { estimateBytes: () => 0 }, ...calls },
    localMap: {
      current: { level: featureLevel },
      bucket: () => ({ id: 1, name: 'default', maxValueBytes: 0, merging }),
      shardAt: () => 1,
      hasNode: () => true,
      isFounded: true,
      featureLevel,
    },
    wal: { fullSinceMs },
    readBarrier: { wait: () => {} },
    leaderless: () => ({
      coordinate: () => {
        accepted = true;
      },
    }),
    groups: {
      get: () => ({
        raft: { isLeader: true, unappliedEntries: [] },
        commandBuilder: { add: () => true, forEach: () => {} },
        fullDiskPolicy,
        proposals: [],
        lockedWrites: [],
      }),
      markForTurn: () => {
        accepted = true;
      },
      scheduleTurn: () => outbox.flush(),
    },
  };
  const answers = new OperationResponder({
    outbox,
    options: deps.options,
    operationMetrics: { record: () => {}, flush: () => {} },
  });
  const rest = { ...deps, responder: answers } as never;
  const rooms = {
    responder: answers,
    validator: new OperationValidator(rest),
    writes: new ShardWrites(rest),
    reads: new ShardReads(rest),
  };
  new OperationServer({ ...deps, ...rooms } as unknown as OperationServerDeps).start();
  const batch = {
    clientId: '12345678',
    ackedBelow: 0,
    mapEpoch: 1,
    notAfterMs,
    operations: [{ ...putOperation(), ...fields } as Operation],
  };
  const codes: number[] = [];
  bus.subscribe('client', 'answers', ({ payload }) => {
    for (const { code } of decodeResultBatch(payload).results) codes.push(code);
  });
  bus.publish('client', nodeOperationsSubject('test', nodeId('n1')), encodeOperationBatch(batch), {
    replyTo: 'answers',
  });
  await clock.advance(10);
  return accepted ? 'accepted' : (codes[0] ?? -1);
}

test.before(initHash);

test('a condition of an unknown kind is refused before it reaches the log', async (t) => {
  t.is(await outcomeOf({}), 'accepted');
  for (const condition of [4, 5, 1000, -1])
    t.is(await outcomeOf({ condition }), codeNumber('BAD_REQUEST'), `${condition}`);
  for (const condition of [0, 1, 2, 3]) t.is(await outcomeOf({ condition }), 'accepted', `${condition}`);
});

test('on a full disk writes are refused as not done, and deletes accepted, while the log has space', async (t) => {
  const full = { whileFull: 'refused' } as const;
  const remove = { kind: OperationKind.Delete };
  t.is(await outcomeOf({}, full), codeNumber('DISK_FULL'));
  t.is(await outcomeOf({ kind: OperationKind.Append }, full), codeNumber('DISK_FULL'));
  t.is(await outcomeOf(remove, full), 'accepted');
  t.is(await outcomeOf({ kind: OperationKind.Get }, full), 'accepted');
  t.is(await outcomeOf(remove, { ...full, fullSinceMs: 1 }), codeNumber('DISK_FULL'), 'the log has none');
  const telling = { ...remove, clientId: Buffer.alloc(8, 1), maxOldValueBytes: 10 };
  t.is(await outcomeOf(telling, full), codeNumber('DISK_FULL'), 'what it tells stays on disk');
  t.is(await outcomeOf(telling, { whileFull: 'taken' }), 'accepted');
  t.is(await outcomeOf({}, { whileFull: 'elsewhere' }), codeNumber('NOT_LEADER'), 'another node is to take it');
  t.is(await outcomeOf({}, { whileFull: 'taken' }), 'accepted');
});

test('numbers that cannot be stored are refused', async (t) => {
  for (const fields of [
    { expectedRevision: 2 ** 60 },
    { sequence: 2 ** 48 },
    { ttlMs: 2 ** 52 },
    { kind: 99 },
    { kind: OperationKind.Increment, value: Buffer.from('1e3') },
    { clientId: Buffer.alloc(9) },
  ]) {
    t.is(await outcomeOf(fields), codeNumber('BAD_REQUEST'), JSON.stringify(fields));
  }
});

test('a leaderless write that arrives after its deadline is refused, and may be resent', async (t) => {
  const now = wallStartMs;
  const leaderless = { merging: { kind: 'siblings' } };
  t.is(await outcomeOf({}, { ...leaderless, notAfterMs: now - 1 }), codeNumber('BUSY'));
  t.is(await outcomeOf({}, { ...leaderless, notAfterMs: now + 1000 }), 'accepted');
  t.is(await outcomeOf({}, leaderless), 'accepted', 'nobody said when');
  t.is(await outcomeOf({ kind: OperationKind.Get }, { ...leaderless, notAfterMs: now - 1 }), 'accepted');
  t.is(await outcomeOf({}, { notAfterMs: now - 1 }), 'accepted', 'where a leader knows it again it may come late');
});

const keyFence = { kind: OperationKind.FenceKey, callSequence: 2 };

test('an invalid call order is refused', async (t) => {
  const invalid = [
    { callSequence: 2 ** 48 },
    { callSequence: 1, writer: 2 ** 48 },
    { callSequence: 1, predecessor: 1 },
    { callSequence: 1, sequence: 0 },
    { predecessor: 1 },
    { kind: OperationKind.LoggedGet },
    { kind: OperationKind.Get, callSequence: 2, predecessor: 1 },
    { ...keyFence, predecessor: 1 },
  ];
  for (const fields of invalid) t.is(await outcomeOf(fields), codeNumber('BAD_REQUEST'), JSON.stringify(fields));
  t.is(await outcomeOf(keyFence, { merging: {} }), codeNumber('BAD_REQUEST'));
  t.is(await outcomeOf(keyFence), 'accepted');
  t.is(await outcomeOf({ callSequence: 1 }, { merging: {} }), 'accepted');
});

test('a full disk takes a key fence, and has a logged read sent alone', async (t) => {
  const full = { whileFull: 'refused' } as const;
  t.is(await outcomeOf(keyFence, full), 'accepted');
  t.is(await outcomeOf({ kind: OperationKind.LoggedGet, callSequence: 1 }, full), OrderRefusal.ReadTooLarge);
});

test("a put that keeps the key's lifetime waits for its feature level", async (t) => {
  const featureLevel = levelFor('keptLifetimes');
  t.is(await outcomeOf({ keepsLifetime: true }, { featureLevel: featureLevel - 1 }), codeNumber('BUSY'));
  t.is(await outcomeOf({ keepsLifetime: true }, { featureLevel }), 'accepted');
});

test("the node's own client learns of a new feature level before its next write", (t) => {
  const server = new OperationServer({ options: {} } as OperationServerDeps);
  const levels: unknown[] = [];
  server.localChannel.followBuckets?.(({ level }) => levels.push(level));
  const buckets: never[] = [];
  for (const level of [18, 18, 19]) server.onMap({ buckets, level } as never);
  t.deepEqual(levels, [18, 19]);
});
