/**
 * Goal: monotonic reads at every consistency level: a response names an index that covers its value. If a linearizable
 * read named the index applied at its confirmation but showed a later value, a following single-replica read could go
 * back. Method: a store that fetches while the replica applies more entries.
 */
import test from '#ava';
import { emptyBytes, replicaId, shardId } from '../../../../src/base/index.js';
import type { Group } from '../../../../src/node/multiraft/groups/group.js';
import type { PendingOperation } from '../../../../src/node/multiraft/groups/pending.js';
import { LeaderReads, type LeaderReadsParts } from '../../../../src/node/multiraft/operations/leader-reads.js';
import { ShardReads, type ShardReadsParts } from '../../../../src/node/multiraft/operations/reads.js';
import { LocalReplicaReads } from '../../../../src/node/multiraft/operations/replica-reads.js';
import { LargeResponses } from '../../../../src/protocol/transport/index.js';
import {
  ConsistencyLevel,
  codeOf,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../../src/protocol/wire/index.js';
import type { ReadValue } from '../../../../src/storage/state-machine/index.js';
import { TransactionTable } from '../../../../src/storage/state-machine/shards/transaction-table.js';
import { groupsOf } from '../../../support/groups.js';
import { LocalBus } from '../../../support/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const value = { value: Buffer.from('v'), revision: 5, expiresAtMs: 0 } as unknown as ReadValue;

function aRead(level: ConsistencyLevel): PendingOperation {
  const operation = {
    requestId: 1,
    kind: OperationKind.Get,
    bucketId: 1,
    key: Buffer.from('k'),
    level,
    atLeastIndex: 0,
  };
  return {
    operation: { ...operation, value: emptyBytes, maxStalenessMs: 0 } as unknown as Operation,
    replyTo: 'me',
    takenAt: 0,
    steps: undefined,
  };
}

/** A group that has applied index 10, and a store that responds after index 12 is applied. */
function surroundings() {
  const clock = new VirtualClock();
  const raft = {
    appliedIndex: 10,
    isRestoring: false,
    unapplied: [],
    configuration: { voters: [replicaId(1)], outgoing: [] },
    dataAgeMs: () => undefined,
  };
  const group = { raft, isReadable: true, replicaId: replicaId(1), shardId: shardId(1), waitingReads: [] };
  const store = {
    places: { hasLost: () => false },
    getNow: () => undefined,
    transactionsIn: () => new TransactionTable(),
    getMany: (
      _keys: unknown,
      _nowMs: number,
      done: (error: undefined, values: readonly ReadValue[], damaged: ReadonlyMap<number, Error>) => void,
    ) => {
      raft.appliedIndex = 12;
      done(undefined, [value], new Map());
    },
  };
  return { clock, raft, group: group as unknown as Group, store: store as unknown as ShardReadsParts['store'] };
}

for (const level of [ConsistencyLevel.One, ConsistencyLevel.Quorum]) {
  test(`level ${level}: the value includes all that was applied when the read began, and maybe more`, (t) => {
    const { clock, group, store } = surroundings();
    const answers: OperationResult[] = [];
    const bus = new LocalBus(clock);
    const reads = new LocalReplicaReads({
      bus,
      clock,
      store,
      groups: groupsOf(),
      largeAnswers: new LargeResponses(bus, clock),
      answers: { answer: (_, result) => answers.push(result) },
    });
    t.true(reads.serve(group, aRead(level)));
    t.like(answers[0], { appliedIndex: 10, shownIndex: 12, revision: 5 });
  });
}

test('a linearizable read names what was applied when it was served, not when it was confirmed', (t) => {
  const { clock, group, store } = surroundings();
  const answers: OperationResult[] = [];
  const parts = {
    bus: new LocalBus(clock),
    clock,
    store,
    answers: { answer: (_: PendingOperation, result: OperationResult) => answers.push(result) },
    groups: groupsOf(),
  };
  const served = new ShardReads(parts as unknown as ShardReadsParts);
  const reads = [aRead(ConsistencyLevel.Linearizable)];
  group.waitingReads.push({ index: 9, level: ConsistencyLevel.Linearizable, reads, confirmations: [] });
  served.serveWaiting(group);
  served.flush();
  t.like(answers[0], { appliedIndex: 12, revision: 5 });
});

for (const change of [{ isReadable: false }, { installations: 1 }]) {
  test(`exists does not call a key absent that a snapshot cleared between its look-ups: ${Object.keys(change)}`, (t) => {
    const { clock, group, store } = surroundings();
    const getHeads: typeof store.reader.getHeads = (_keys, _nowMs, done) => {
      Object.assign(group, change);
      done(undefined, [undefined], new Map());
    };
    Object.assign(store, { reader: { getHeadNow: () => undefined, getHeads } });
    const results: OperationResult[] = [];
    const answers = { answer: (_: PendingOperation, result: OperationResult) => results.push(result) };
    const bus = new LocalBus(clock);
    const parts = { bus, clock, store, answers, groups: groupsOf(), largeAnswers: new LargeResponses(bus, clock) };
    const read = aRead(ConsistencyLevel.One);
    const pending = { ...read, operation: { ...read.operation, kind: OperationKind.Exists } };
    Object.assign(group, { isReadable: true, installations: 0 });
    new LocalReplicaReads(parts).serve(group, pending);
    Object.assign(group, { isReadable: true, installations: 0 });
    const leaderReads = new LeaderReads({
      ...parts,
      ...answers,
      waitsForTransaction: () => false,
    } as unknown as LeaderReadsParts);
    leaderReads.add({ pending, level: ConsistencyLevel.Linearizable, group });
    leaderReads.serve();
    t.deepEqual(
      results.map(({ code }) => codeOf(code)),
      ['BUSY', 'BUSY'],
    );
  });
}
