/** Goal: after a flush the engine holds exactly the shard's current locks and decisions. */
import test from '#ava';
import { bytesToMapKey } from '../../../../../src/base/index.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { Branch } from '../../../../../src/protocol/wire/index.js';
import { decodeTransactionKey } from '../../../../../src/storage/state-machine/records/transaction-records.js';
import { TransactionTable } from '../../../../../src/storage/state-machine/shards/transaction-table.js';

test.before(() => initHash());

const name = (key: string) => ({ bucketId: 1 as never, key: Buffer.from(key) });
const attempt = Buffer.from('attempt1');
const home = name('home');
const plan = { isRemoved: false, value: Buffer.from('new'), expiresAtMs: 0, maxVersions: 0 };

class Shard {
  readonly table = new TransactionTable();
  private readonly records = new Map<string, Buffer>();

  lock(key: string): void {
    const lock = { attempt, home, sinceMs: 5, thenPlan: plan, elsePlan: null };
    this.table.lock(name(key), lock);
  }

  decide(): void {
    this.table.decide({ attempt, branch: Branch.Then, atMs: 5, keys: [name('a')], home });
  }

  /** Flushes the table and returns the number of mutations. */
  write(): number {
    let mutations = 0;
    const note = (change: () => void): void => {
      mutations++;
      change();
    };
    this.table.writeTo({
      put: (key: Buffer, value: Buffer) => note(() => this.records.set(bytesToMapKey(key), value)),
      delete: (key: Buffer) => note(() => this.records.delete(bytesToMapKey(key))),
    } as never);
    return mutations;
  }

  /** A new table, loaded from the engine. */
  loaded(): TransactionTable {
    const table = new TransactionTable();
    for (const [key, record] of this.records) {
      const about = decodeTransactionKey(Buffer.from(key, 'latin1'));
      if ('lock' in about) table.loadLock(about.lock, record);
      else table.loadDecision(about.attempt, record);
    }
    return table;
  }
}

test('a record that ends before the flush is not written', (t) => {
  const shard = new Shard();
  shard.lock('a');
  shard.decide();
  shard.table.unlock(name('a'));
  shard.table.forgetDecision(attempt);
  t.is(shard.write(), 0);
});

test('a live record is written once, and deleted when it ends', (t) => {
  const shard = new Shard();
  shard.lock('a');
  shard.decide();
  t.deepEqual([shard.write(), shard.write()], [2, 0]);
  const loaded = shard.loaded();
  t.is(loaded.lockOf(name('a'))?.thenPlan?.value.toString(), 'new');
  t.like(loaded.decisionFor(attempt), { branch: Branch.Then, atMs: 5 });
  shard.table.unlock(name('a'));
  shard.table.forgetDecision(attempt);
  t.deepEqual([shard.write(), shard.write()], [2, 0]);
  t.true(shard.loaded().isEmpty);
});

test('a key that is locked again meanwhile stays locked', (t) => {
  const shard = new Shard();
  shard.lock('a');
  shard.write();
  shard.table.unlock(name('a'));
  shard.lock('a');
  shard.write();
  t.not(shard.loaded().lockOf(name('a')), undefined);
});

const attemptNumber = (at: number): Buffer => Buffer.from(String(at).padStart(8, '0'));

test('settling many attempts passes over the locks once', (t) => {
  const table = new TransactionTable();
  let polls = 0;
  const lock = (key: string, at: number): void =>
    table.lock(name(key), {
      get attempt() {
        polls++;
        return attemptNumber(at);
      },
      home,
      sinceMs: 5,
      thenPlan: plan,
      elsePlan: null,
    });
  const keysOf = (at: number): string =>
    table
      .keysLockedBy(attemptNumber(at))
      .map(({ key }) => key.toString())
      .join();
  for (let at = 0; at < 100; at++) for (const key of [`a${at}`, `b${at}`]) lock(key, at);
  for (let at = 0; at < 100; at++) t.is(keysOf(at), `a${at},b${at}`);
  t.is(polls, 200);
  table.unlock(name('a7'));
  t.is(keysOf(7), 'b7');
  lock('a7', 8);
  t.deepEqual([keysOf(7), keysOf(8).split(',').sort()], ['b7', ['a7', 'a8', 'b8']]);
});

test('forgetting an old attempt does not pass over the younger ones, in whatever order they were loaded', (t) => {
  const table = new TransactionTable();
  let polls = 0;
  for (let at = 0; at < 100; at++) {
    const atMs = (at * 37) % 100;
    table.markAborted(attemptNumber(atMs), {
      key: attemptNumber(atMs),
      get abortedAtMs() {
        polls++;
        return atMs;
      },
    });
  }
  t.deepEqual(table.expireAborted(2), [attemptNumber(0), attemptNumber(1)]);
  polls = 0;
  t.deepEqual(table.expireAborted(3), [attemptNumber(2)]);
  t.is(polls, 2);
  t.deepEqual([table.isAborted(attemptNumber(2)), table.isAborted(attemptNumber(3))], [false, true]);
});
