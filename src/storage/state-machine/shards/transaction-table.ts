/**
 * A shard's two-phase commit state: the keys that transactions have locked, and the decisions that it has made as a
 * primary shard. All of it is in memory. Only what still exists when the shard is flushed is written to the engine
 * (`transaction-records.ts`); nearly all transactions have finished by then.
 *
 * Invariant: a record that is in the engine, or in a batch being written, is marked as such, and is deleted from the
 * engine when it ends.
 */
import { areBytesEqual, assert, bytesToMapKey, systemBucketId } from '../../../base/index.js';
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
import { decisionKey, lockKey, transactionKeyRingPosition } from '../records/transaction-records.js';

export type LockedKey = KeyName & { readonly lock: KeyLock };
export type AttemptDecision = Decision & { readonly attempt: Buffer };

/**
 * An attempt that was aborted at its primary shard, which must never commit it. `key` is the engine key of its record.
 */
export type AbortedAttempt = { readonly key: Buffer; readonly abortedAtMs: number };

/** An attempt id is a key of no bucket. */
const noBucket = systemBucketId;

export class TransactionTable {
  private readonly lockedKeys = new KeyMap<LockedKey & { readonly isInEngine: boolean }>();
  /**
   * The locked keys by attempt. Built on demand, and invalidated by the next lock. It may list keys that were unlocked
   * since.
   */
  private byAttempt: Map<string, KeyName[]> | undefined;
  private readonly decisionsByAttempt = new KeyMap<AttemptDecision & { readonly isInEngine: boolean }>();
  /** The engine keys to delete with the next batch. */
  private keysToDelete: Buffer[] = [];

  /** Aborted attempts. They are remembered because messages about them may still be in flight. */
  private abortedAttempts = new Map<string, AbortedAttempt>();
  /** The latest time in `abortedAttempts`, and whether that map is in time order. Startup loads it in key order. */
  private lastAbortedMs = 0;
  private isAbortedInOrder = true;

  /** Whether no transaction is in flight. */
  get isEmpty(): boolean {
    return this.lockedKeys.isEmpty && this.decisionsByAttempt.isEmpty;
  }

  get hasLocks(): boolean {
    return !this.lockedKeys.isEmpty;
  }

  lockOf({ bucketId, key }: KeyName): KeyLock | undefined {
    return this.lockedKeys.get(bucketId, key)?.lock;
  }

  /**
   * Locks a key exclusively until `unlock`. The bytes may be views of a log entry until the lock is written to the
   * engine.
   */
  lock({ bucketId, key }: KeyName, lock: KeyLock): void {
    const heldLock = this.lockedKeys.get(bucketId, key);
    assert(
      heldLock === undefined || areBytesEqual(heldLock.lock.attempt, lock.attempt),
      'a key must be locked by only one attempt',
    );
    assert(heldLock?.isInEngine !== true, 'a lock that is in the engine must not be replaced');
    this.byAttempt = undefined;
    this.lockedKeys.set(bucketId, key, { bucketId, key, lock, isInEngine: false });
  }

  unlock(name: KeyName): void {
    if (this.lockedKeys.delete(name.bucketId, name.key)?.isInEngine === true) this.keysToDelete.push(lockKey(name));
    if (this.lockedKeys.isEmpty) this.byAttempt = undefined;
  }

  get locks(): IterableIterator<LockedKey> {
    return this.lockedKeys.values();
  }

  /**
   * The keys that this attempt has locked. They are grouped for all attempts in one pass over the locks, because a dead
   * client may have left many attempts.
   */
  keysLockedBy(attempt: Buffer): readonly KeyName[] {
    if (this.byAttempt === undefined) {
      this.byAttempt = new Map();
      for (const lockedKey of this.locks) {
        const name = bytesToMapKey(lockedKey.lock.attempt);
        if (this.byAttempt.get(name)?.push(lockedKey) === undefined) this.byAttempt.set(name, [lockedKey]);
      }
    }
    return (this.byAttempt.get(bytesToMapKey(attempt)) ?? []).filter((name) => this.lockOf(name) !== undefined);
  }

  decisionFor(attempt: Buffer): AttemptDecision | undefined {
    return this.decisionsByAttempt.get(noBucket, attempt);
  }

  /** As with `lock`, bytes may be views. */
  decide(decision: AttemptDecision): void {
    assert(!this.isAborted(decision.attempt), 'an aborted attempt must never commit');
    this.setDecision(decision.attempt, decision, false);
  }

  private setDecision(attempt: Buffer, { branch, atMs, keys, home }: Decision, isInEngine: boolean): void {
    this.decisionsByAttempt.set(noBucket, attempt, { attempt, branch, atMs, keys, home, isInEngine });
  }

  forgetDecision(attempt: Buffer): void {
    const decision = this.decisionsByAttempt.delete(noBucket, attempt);
    if (decision?.isInEngine === true) this.keysToDelete.push(decisionKey(decision.home, attempt));
  }

  /** Adds a lock from its engine record. */
  loadLock({ bucketId, key }: KeyName, record: Buffer): void {
    this.byAttempt = undefined;
    this.lockedKeys.set(bucketId, key, { bucketId, key, lock: decodeKeyLock(record), isInEngine: true });
  }

  /** Adds a decision from its engine record. */
  loadDecision(attempt: Buffer, record: Buffer): void {
    this.setDecision(attempt, decodeDecision(record), true);
  }

  /**
   * Writes the current state to the batch. Remaining locks and decisions are copied, so that they no longer keep log
   * entries alive.
   */
  writeTo(batch: EngineBatch): void {
    for (const key of this.keysToDelete) batch.delete(key);
    this.keysToDelete = [];
    for (const { bucketId, key, lock, isInEngine } of this.lockedKeys.values()) {
      if (isInEngine) continue;
      const record = encodeKeyLock(lock);
      const copiedName = { bucketId, key: Buffer.from(key) };
      batch.put(lockKey(copiedName), record);
      this.loadLock(copiedName, record);
    }
    for (const decision of this.decisionsByAttempt.values()) {
      if (decision.isInEngine) continue;
      const record = encodeDecision(decision);
      batch.put(decisionKey(decision.home, decision.attempt), record);
      this.loadDecision(Buffer.from(decision.attempt), record);
    }
  }

  /**
   * Forgets everything on the arc, which a split has moved to another shard. All of it must be in the engine, where it
   * stays.
   */
  splitOff(arc: Arc): void {
    assert(this.keysToDelete.length === 0, 'a shard must be flushed before it is split');
    for (const { bucketId, key, isInEngine } of [...this.lockedKeys.values()]) {
      assert(isInEngine, 'a shard must be flushed before it is split');
      if (isOnArc(ringHash(key), arc)) this.lockedKeys.delete(bucketId, key);
    }
    for (const { attempt, home, isInEngine } of [...this.decisionsByAttempt.values()]) {
      assert(isInEngine, 'a shard must be flushed before it is split');
      if (isOnArc(ringHash(home.key), arc)) this.decisionsByAttempt.delete(noBucket, attempt);
    }
    for (const [name, { key }] of this.abortedAttempts)
      if (isOnArc(transactionKeyRingPosition(key), arc)) this.abortedAttempts.delete(name);
  }

  isAborted(attempt: Buffer): boolean {
    return this.abortedAttempts.size > 0 && this.abortedAttempts.has(bytesToMapKey(attempt));
  }

  markAborted(attempt: Buffer, record: AbortedAttempt): void {
    this.abortedAttempts.set(bytesToMapKey(attempt), record);
    if (record.abortedAtMs < this.lastAbortedMs) this.isAbortedInOrder = false;
    else this.lastAbortedMs = record.abortedAtMs;
  }

  /** Forgets the attempts that were aborted before `beforeMs`, and returns the keys of their records. */
  expireAborted(beforeMs: number): readonly Buffer[] {
    if (!this.isAbortedInOrder)
      this.abortedAttempts = new Map([...this.abortedAttempts].sort(([, a], [, b]) => a.abortedAtMs - b.abortedAtMs));
    this.isAbortedInOrder = true;
    const keys: Buffer[] = [];
    for (const [attempt, { key, abortedAtMs }] of this.abortedAttempts) {
      if (abortedAtMs >= beforeMs) break;
      this.abortedAttempts.delete(attempt);
      keys.push(key);
    }
    return keys;
  }

  get decisions(): IterableIterator<AttemptDecision> {
    return this.decisionsByAttempt.values();
  }
}
