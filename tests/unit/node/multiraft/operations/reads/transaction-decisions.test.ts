/**
 * Goal: leaders that ask each other for transaction decisions never deadlock. Otherwise two transactions, each locking
 * the other's primary key, would keep their readers waiting in a cycle.
 */
import test from '#ava';
import { emptyBytes } from '../../../../../../src/base/index.js';
import {
  LeaderReads,
  type LeaderReadsDeps,
  type ServableRead,
} from '../../../../../../src/node/multiraft/operations/reads/leader-reads.js';
import {
  Branch,
  ConsistencyLevel,
  OperationKind,
  type OperationResult,
} from '../../../../../../src/protocol/wire/index.js';
import { TransactionTable } from '../../../../../../src/storage/state-machine/shards/transaction-table.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

test('a decision is returned although a transaction has locked the key in the request', (t) => {
  const table = new TransactionTable();
  const attempt = Buffer.from('attempt1');
  const home = { bucketId: 1 as never, key: Buffer.from('home') };
  table.decide({ attempt, branch: Branch.Then, atMs: 1, keys: [home], home });
  const responses: OperationResult[] = [];
  const deps = {
    clock: new VirtualClock(),
    store: { transactionsIn: () => table, hasMovedKey: () => false },
    respond: (_: unknown, result: OperationResult) => void responses.push(result),
    deferIfLocked: () => true,
  };
  const reads = new LeaderReads(deps as unknown as LeaderReadsDeps);
  for (const value of [attempt, Buffer.from('attempt2')]) {
    const operation = { ...home, kind: OperationKind.Decision, requestId: 1, value, expectedValue: emptyBytes };
    reads.add({ pendingOp: { operation }, level: ConsistencyLevel.Linearizable, group: {} } as unknown as ServableRead);
  }
  reads.serve();
  t.deepEqual(
    responses.map(({ found, number }) => [found, number]),
    [
      [true, Branch.Then],
      [false, 0],
    ],
  );
});
