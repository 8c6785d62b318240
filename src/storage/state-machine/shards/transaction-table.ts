/**
 * What a shard knows of transactions over several shards: keys that one of them has locked, and what was decided here for one. All of it
 * is in memory. The engine gets what is still there when the shard's state goes to it (`transaction-records.ts`): nearly all has come and
 * gone by then.
 *
 * Invariant: what is in the engine, or in a batch on its way there, is marked so, and is deleted there once it is over.
 */
import { assert, mapKey } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type Decision,
  decodeDecision,
  decodeKeyLock,
  encodeDecision,
  encodeKeyLock,
  type KeyLock,
  type KeyName,
} from '../../../protocol/wire/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { KeyMap } from '../records/key-map.js';
import { type Arc, isOnArc } from '../records/keys.js';
import { decisionKey, lockKey, ringOfTransactionKey } from '../records/transaction-records.js';

export type LockedKey = KeyName & { readonly lock: KeyLock };
export type KnownDecision = Decision & { readonly attempt: Buffer };

/** An attempt that home was told not to decide for any more, under its record's key. */
export type GivenUp = { readonly key: Buffer; readonly atMs: number };

export class TransactionTable {
  private readonly locked = new KeyMap<LockedKey & { readonly isInEngine: boolean }>();
  /** Made when it is asked for, and dropped by the next lock. It may name keys that were unlocked since. */
  private byAttempt: Map<string, KeyName[]> | undefined;
  private readonly decided = new Map<string, KnownDecision>();
  /** Of these, what the engine does not have. */
  private readonly newDecisions = new Set<string>();
  /** What it has, and is to have no more. */
  private over: Buffer[] = [];

  /** Messages about them may be on their way. */
  private givenUp = new Map<string, GivenUp>();
  /** The greatest time among them, and whether they stand in the order of their times. A start loads them in another order. */
  private lastGivenUpMs = 0;
  private isGivenUpInOrder = true;

  /** Whether nothing is under way. */
  get isEmpty(): boolean {
    return this.locked.isEmpty && this.decided.size === 0;
  }

  get hasLocks(): boolean {
    return !this.locked.isEmpty;
  }

  lockOf({ bucketId, key }: KeyName): KeyLock | undefined {
    return this.locked.get(bucketId, key)?.lock;
  }

  /** The one that has locked a key is the only one until it lets go. Bytes may be views of an entry, until the engine has the lock. */
  lock({ bucketId, key }: KeyName, lock: KeyLock): void {
    this.byAttempt = undefined;
    this.locked.set(bucketId, key, { bucketId, key, lock, isInEngine: false });
  }

  unlock(name: KeyName): void {
    if (this.locked.delete(name.bucketId, name.key)?.isInEngine === true) this.over.push(lockKey(name));
    if (this.locked.isEmpty) this.byAttempt = undefined;
  }

  get locks(): IterableIterator<LockedKey> {
    return this.locked.values();
  }

  /** One pass over the locks serves all attempts that a dead client has left. */
  keysLockedBy(attempt: Buffer): readonly KeyName[] {
    if (this.byAttempt === undefined) {
      this.byAttempt = new Map();
      for (const locked of this.locks) {
        const name = mapKey(locked.lock.attempt);
        if (this.byAttempt.get(name)?.push(locked) === undefined) this.byAttempt.set(name, [locked]);
      }
    }
    return (this.byAttempt.get(mapKey(attempt)) ?? []).filter((name) => this.lockOf(name) !== undefined);
  }

  decisionFor(attempt: Buffer): KnownDecision | undefined {
    return this.decided.get(mapKey(attempt));
  }

  /** As with `lock`, bytes may be views. */
  decide(decision: KnownDecision): void {
    const name = mapKey(decision.attempt);
    this.decided.set(name, decision);
    this.newDecisions.add(name);
  }

  forget(attempt: Buffer): void {
    const name = mapKey(attempt);
    const decision = this.decided.get(name);
    if (decision === undefined) return;
    this.decided.delete(name);
    if (!this.newDecisions.delete(name)) this.over.push(decisionKey(decision.home, attempt));
  }

  /** The engine had this record of a lock. */
  loadLock({ bucketId, key }: KeyName, record: Buffer): void {
    this.byAttempt = undefined;
    this.locked.set(bucketId, key, { bucketId, key, lock: decodeKeyLock(record), isInEngine: true });
  }

  /** The same of a decision. */
  loadDecision(attempt: Buffer, record: Buffer): void {
    this.decided.set(mapKey(attempt), { ...decodeDecision(record), attempt });
  }

  /** The shard's state goes to the engine as it is now. What stays here keeps no entry alive from then on. */
  writeTo(batch: EngineBatch): void {
    for (const key of this.over) batch.delete(key);
    this.over = [];
    for (const { bucketId, key, lock, isInEngine } of this.locked.values()) {
      if (isInEngine) continue;
      const record = encodeKeyLock(lock);
      const kept = { bucketId, key: Buffer.from(key) };
      batch.put(lockKey(kept), record);
      this.loadLock(kept, record);
    }
    for (const name of this.newDecisions) {
      const decision = this.decided.get(name) as KnownDecision;
      const record = encodeDecision(decision);
      batch.put(decisionKey(decision.home, decision.attempt), record);
      this.loadDecision(Buffer.from(decision.attempt), record);
    }
    this.newDecisions.clear();
  }

  /** The engine has all of it. What lies on the arc is another shard's from now on, and stays there. */
  giveAway(arc: Arc): void {
    assert(this.newDecisions.size === 0 && this.over.length === 0, 'a shard is written before it is split');
    for (const { bucketId, key, isInEngine } of [...this.locked.values()]) {
      assert(isInEngine, 'a shard is written before it is split');
      if (isOnArc(ringHash(key), arc)) this.locked.delete(bucketId, key);
    }
    for (const [name, { home }] of this.decided) if (isOnArc(ringHash(home.key), arc)) this.decided.delete(name);
    for (const [name, { key }] of this.givenUp) if (isOnArc(ringOfTransactionKey(key), arc)) this.givenUp.delete(name);
  }

  isGivenUp(attempt: Buffer): boolean {
    return this.givenUp.size > 0 && this.givenUp.has(mapKey(attempt));
  }

  giveUp(attempt: Buffer, record: GivenUp): void {
    this.givenUp.set(mapKey(attempt), record);
    if (record.atMs < this.lastGivenUpMs) this.isGivenUpInOrder = false;
    else this.lastGivenUpMs = record.atMs;
  }

  /** Forgets those that were given up before; gives the keys of their records. */
  forgetGivenUp(beforeMs: number): readonly Buffer[] {
    if (!this.isGivenUpInOrder)
      this.givenUp = new Map([...this.givenUp].sort(([, one], [, other]) => one.atMs - other.atMs));
    this.isGivenUpInOrder = true;
    const keys: Buffer[] = [];
    for (const [attempt, { key, atMs }] of this.givenUp) {
      if (atMs >= beforeMs) break;
      this.givenUp.delete(attempt);
      keys.push(key);
    }
    return keys;
  }

  get decisions(): IterableIterator<KnownDecision> {
    return this.decided.values();
  }
}
