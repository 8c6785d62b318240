/**
 * Goal: leaders that ask each other for transaction decisions never deadlock. Otherwise two transactions, each locking
 * the other's primary key, would keep their readers waiting in a cycle.
 */
import test from '#ava';
import { emptyBytes } from '../../../../../../src/base/index.js';
import type { PendingNodeOperation } from '../../../../../../src/node/multiraft/groups/pending.js';
import type { ReadBatch } from '../../../../../../src/node/multiraft/operations/reads/read-barrier.js';
import { ShardReads, type ShardReadsDeps } from '../../../../../../src/node/multiraft/operations/reads/shard-reads.js';
import { Branch, OperationKind, type OperationResult } from '../../../../../../src/protocol/wire/index.js';
import { TransactionTable } from '../../../../../../src/storage/state-machine/shards/transaction-table.js';
import { setGetter } from '../../../../../support/patching.js';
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
    responder: { respond: (_: unknown, result: OperationResult) => void responses.push(result) },
    lockResolver: { resolveOutcomes: () => t.fail('the request waits for the lock') },
  };
  setGetter(table, 'hasLocks', () => true);
  table.lockOf = () => ({ attempt: Buffer.from('attempt3'), thenPlan: {} }) as never;
  const shardReads = new ShardReads(deps as unknown as ShardReadsDeps);
  const reads = [attempt, Buffer.from('attempt2')].map((value) => ({
    operation: { ...home, kind: OperationKind.Decision, requestId: 1, value, expectedValue: emptyBytes },
  }));
  shardReads.onPassed({ group: {}, policy: { role: 'leader' }, reads } as unknown as ReadBatch<PendingNodeOperation>);
  shardReads.flush();
  t.deepEqual(
    responses.map(({ found, number }) => [found, number]),
    [
      [true, Branch.Then],
      [false, 0],
    ],
  );
});
