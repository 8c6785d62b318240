/**
 * Goal: monotonic reads at every consistency level: a response names an index that covers its value. If a linearizable
 * read named the index applied at its confirmation but showed a later value, a following single-replica read could go
 * back. Method: a store that fetches while the replica applies more entries.
 */
import test from '#ava';
import { emptyBytes, replicaId, shardId } from '../../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../../src/node/multiraft/groups/group.js';
import type { PendingNodeOperation } from '../../../../../../src/node/multiraft/groups/pending.js';
import type { ReadBatch } from '../../../../../../src/node/multiraft/operations/reads/read-barrier.js';
import { LocalReplicaReads } from '../../../../../../src/node/multiraft/operations/reads/replica-reads.js';
import { ShardReads, type ShardReadsDeps } from '../../../../../../src/node/multiraft/operations/reads/shard-reads.js';
import { LargeResponsePacer } from '../../../../../../src/protocol/transport/index.js';
import {
  ConsistencyLevel,
  errorCodeOf,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../../../../src/protocol/wire/index.js';
import type { PointReadResult } from '../../../../../../src/storage/state-machine/index.js';
import { TransactionTable } from '../../../../../../src/storage/state-machine/shards/transaction-table.js';
import { groupsOf } from '../../../../../support/builders/groups.js';
import { fakeHostContext } from '../../../../../support/fakes/contexts.js';
import { LocalBus } from '../../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

const value = { value: Buffer.from('v'), revision: 5, expiresAtMs: 0 } as unknown as PointReadResult;

function aRead(level: ConsistencyLevel): PendingNodeOperation {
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
    receivedAt: 0,
    steps: undefined,
  };
}

/** A group that has applied index 10, and a store that responds after index 12 is applied. */
function surroundings() {
  const clock = new VirtualClock();
  const raft = {
    appliedIndex: 10,
    isInstallingSnapshot: false,
    unappliedEntries: [],
    configuration: { voters: [replicaId(1)], outgoing: [] },
    maxStalenessMs: () => undefined,
  };
  const group = {
    raft,
    isReadable: true,
    hasWholeState: true,
    installCount: 0,
    replicaId: replicaId(1),
    shardId: shardId(1),
  };
  const store = {
    hasMovedKey: () => false,
    getCached: () => undefined,
    transactionsIn: () => new TransactionTable(),
    getMany: (
      _keys: unknown,
      _nowMs: number,
      done: (error: undefined, values: readonly PointReadResult[], damaged: ReadonlyMap<number, Error>) => void,
    ) => {
      raft.appliedIndex = 12;
      done(undefined, [value], new Map());
    },
  };
  return { clock, raft, group: group as unknown as RaftGroup, store: store as unknown as ShardReadsDeps['store'] };
}

/** Serves a read that has passed the barrier on the leader. */
function serveAsLeader(deps: unknown, group: RaftGroup, pendingOp: PendingNodeOperation): void {
  const reads = new ShardReads(deps as ShardReadsDeps);
  const batch = { group, policy: { role: 'leader' }, reads: [pendingOp], index: 9, installCount: 0 };
  reads.onPassed(batch as ReadBatch<PendingNodeOperation>);
  reads.flush();
}

for (const level of [ConsistencyLevel.One, ConsistencyLevel.Quorum]) {
  test(`level ${level}: the value includes all that was applied when the read began, and maybe more`, (t) => {
    const { clock, group, store } = surroundings();
    const responses: OperationResult[] = [];
    const bus = new LocalBus(clock);
    const reads = new LocalReplicaReads({
      ...fakeHostContext({ bus, clock, store, groups: groupsOf() }),
      largeResponses: new LargeResponsePacer(bus, clock),
      responder: { respond: (_, result) => responses.push(result) },
    });
    t.true(reads.serve(group, aRead(level)));
    t.like(responses[0], { appliedIndex: 10, shownIndex: 12, revision: 5 });
  });
}

test('a linearizable read names what was applied when it was served, not when it was confirmed', (t) => {
  const { clock, group, store } = surroundings();
  const responses: OperationResult[] = [];
  const deps = {
    bus: new LocalBus(clock),
    clock,
    store,
    responder: { respond: (_: PendingNodeOperation, result: OperationResult) => responses.push(result) },
    groups: groupsOf(),
  };
  serveAsLeader(deps, group, aRead(ConsistencyLevel.Linearizable));
  t.like(responses[0], { appliedIndex: 12, revision: 5 });
});

for (const kind of ['Exists', 'Get'] as const) {
  for (const change of [{ hasWholeState: false }, { installCount: 1 }]) {
    test(`${kind} does not call a key absent that a snapshot cleared before its look-up: ${Object.keys(change)}`, (t) => {
      const { clock, group, store } = surroundings();
      const lookUp: typeof store.valueReader.getHeads = (_keys, _nowMs, done) => {
        Object.assign(group, change);
        done(undefined, [undefined], new Map());
      };
      Object.assign(store, { getMany: lookUp, valueReader: { getCachedHead: () => undefined, getHeads: lookUp } });
      const results: OperationResult[] = [];
      const bus = new LocalBus(clock);
      const deps = {
        ...fakeHostContext({ bus, clock, store, groups: groupsOf() }),
        responder: { respond: (_: PendingNodeOperation, result: OperationResult) => results.push(result) },
        largeResponses: new LargeResponsePacer(bus, clock),
      };
      const read = aRead(ConsistencyLevel.One);
      const pendingOp = { ...read, operation: { ...read.operation, kind: OperationKind[kind] } };
      new LocalReplicaReads(deps).serve(group, pendingOp);
      Object.assign(group, { hasWholeState: true, installCount: 0 });
      serveAsLeader(deps, group, pendingOp);
      t.deepEqual(
        results.map(({ code }) => errorCodeOf(code)),
        ['BUSY', 'BUSY'],
      );
    });
  }
}
