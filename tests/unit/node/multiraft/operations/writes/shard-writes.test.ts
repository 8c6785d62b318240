/**
 * Goal: a client that is told that a write did not happen can rely on it, even if the write arrived twice. Method:
 * writes to a group with a fake Raft core.
 */
import test from '#ava';
import {
  AssertionError,
  newestFeatureLevel,
  nodeId,
  replicaId,
  seededRandom,
  shardId,
  systemClock,
} from '../../../../../../src/base/index.js';
import { RaftGroup } from '../../../../../../src/node/multiraft/groups/group.js';
import { FailoverStamper } from '../../../../../../src/node/multiraft/groups/span-opener.js';
import { OperationResponder } from '../../../../../../src/node/multiraft/operations/operation-responder.js';
import { ShardWrites } from '../../../../../../src/node/multiraft/operations/writes/shard-writes.js';
import { initHash } from '../../../../../../src/protocol/ring/index.js';
import {
  codeNumber,
  normalizeBucket,
  type OperationBatch,
  OperationKind,
  type OperationResult,
} from '../../../../../../src/protocol/wire/index.js';
import type { AppliedEntry } from '../../../../../../src/storage/state-machine/index.js';
import { putOperation } from '../../../../../support/builders/put-operation.js';
import { fakeHostContext } from '../../../../../support/fakes/contexts.js';

test.before(initHash);

const [ok, busy, notLeader] = [0, codeNumber('BUSY'), codeNumber('NOT_LEADER')];

function fixture() {
  const state = { term: 3, lastIndex: 0, refusal: undefined as string | undefined };
  const raft = {
    configuration: { voters: [replicaId(1)] },
    leader: replicaId(2),
    unappliedEntries: [],
    propose: () => state.refusal ?? { index: ++state.lastIndex, term: state.term },
  };
  const spans = new FailoverStamper({ random: seededRandom(1), clock: { wallMs: () => 0 } });
  const group = new RaftGroup(shardId(1), replicaId(1), nodeId('n1'), raft as never, 1000, spans);
  group.leaderTerm = state.term;
  const answered: OperationResult[] = [];
  const outbox = { add: (_: string, result: OperationResult) => answered.push(result) };
  const answers = new OperationResponder({
    outbox: outbox as never,
    options: { nodeId: nodeId('n1') },
    operationMetrics: { record: () => {}, flush: () => {} },
  });
  const context = fakeHostContext({
    clock: systemClock,
    store: {
      prefetch: () => {},
      oldValueBudget: { estimateBytes: () => 0 },
      isKnownToHaveSucceeded: () => false,
    },
    groups: [] as never,
    options: { limits: { maxValueBytes: 100 } },
    bus: { maxPayloadBytes: 2 ** 20 },
    localMap: { featureLevel: newestFeatureLevel, current: {} },
  });
  const writes = new ShardWrites({ ...context, responder: answers });
  const take = (requestId: number): void => {
    const operation = { ...putOperation(), requestId, sequence: requestId };
    const batch: OperationBatch = { clientId: '12345678', ackedBelow: 0, mapEpoch: 1, operations: [operation] };
    writes.enqueue(group, { operation, replyTo: 'me', receivedAt: 0, steps: undefined }, batch, undefined, 0);
  };
  const apply = (index: number, term: number): void => {
    const outcomes = [{ code: ok, revision: index, found: false }];
    writes.onApplied(group, [{ entry: { index, term }, outcomes }] as unknown as AppliedEntry[]);
  };
  /** For each response since the last call: the request, the code, and whether it may have happened. */
  const received = (): readonly unknown[] =>
    answered.splice(0).map(({ requestId, code, maybeHappened }) => [requestId, code, maybeHappened]);
  return { state, group, answers, writes, take, apply, received };
}

test('when a leadership ends, proposed writes may still happen, and writes not yet proposed will not', (t) => {
  const { group, answers, writes, take, received } = fixture();
  take(1);
  writes.propose(group);
  take(2);
  group.leaderTerm = 0;
  writes.onRole(group);
  t.deepEqual(received(), [
    [1, notLeader, true],
    [2, notLeader, false],
  ]);
  t.is(answers.inflightCount, 0);
});

test("a write whose log index holds another leader's entry did not happen", (t) => {
  const { group, writes, take, apply, received } = fixture();
  take(1);
  writes.propose(group);
  apply(1, 4);
  t.deepEqual(received(), [[1, notLeader, false]]);
});

test('the refusal of a duplicate write is not definite: the other copy may take effect', (t) => {
  const { state, group, answers, writes, take, apply, received } = fixture();
  take(1);
  writes.propose(group);
  state.refusal = 'busy';
  take(1);
  take(2);
  writes.propose(group);
  t.deepEqual(received(), [[2, busy, false]]);
  t.is(answers.inflightCount, 1);
  apply(1, state.term);
  t.deepEqual(received(), [[1, ok, false]]);
  t.is(answers.inflightCount, 0);
});

test('a duplicate is not refused while the other copy waits for a lock', (t) => {
  const { state, group, writes, take, received } = fixture();
  const pendingOp = { operation: putOperation({ requestId: 1 }), replyTo: 'me' };
  group.lockedWrites.push({ pendingOp } as never);
  state.refusal = 'busy';
  take(1);
  take(2);
  writes.propose(group);
  t.deepEqual(received(), [[2, busy, false]]);
});

test('a put with a request id that exceeds the limit of its bucket leaves no bytes in flight', (t) => {
  const { state, group, answers, writes, apply } = fixture();
  const operation = putOperation({ clientId: Buffer.from('request1'), value: Buffer.alloc(500) });
  const batch = { clientId: '12345678', ackedBelow: 0, mapEpoch: 1, operations: [operation] };
  const bucket = normalizeBucket({ id: 1 as never, name: 'small', maxValueBytes: 10 });
  writes.enqueue(group, { operation, replyTo: 'me', receivedAt: 0, steps: undefined }, batch, bucket, 0);
  writes.propose(group);
  apply(1, state.term);
  t.deepEqual(
    [operation.kind, answers.inflightCount, answers.bytesAheadOf(putOperation())],
    [OperationKind.Refuse, 0, 0],
  );
});

test('a write is never answered with the outcome of another entry', (t) => {
  const { group, writes, take, apply, received } = fixture();
  take(1);
  writes.propose(group);
  t.throws(() => apply(2, 3), { instanceOf: AssertionError });
  t.deepEqual(received(), []);
});
