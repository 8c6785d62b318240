/**
 * A shard's two-phase commit state: the keys that transactions have locked, and the decisions that it has made as a
 * primary shard. All of it is in memory. Only what still exists when the shard is flushed is written to the engine
 * (`transaction-records.ts`); nearly all transactions have finished by then.
 *
 * Invariant: a record that is in the engine, or in a batch being written, is marked as such, and is deleted from the
 * engine when it ends.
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

/**
 * An attempt that was aborted at its primary shard, which must never commit it. `key` is the engine key of its record.
 */
export type GivenUp = { readonly key: Buffer; readonly atMs: number };

export class TransactionTable {
  private readonly locked = new KeyMap<LockedKey & { readonly isInEngine: boolean }>();
  /**
   * The locked keys by attempt. Built on demand, and invalidated by the next lock. It may list keys that were unlocked
   * since.
   */
  private byAttempt: Map<string, KeyName[]> | undefined;
  private readonly decided = new Map<string, KnownDecision>();
  /** The decisions that are not in the engine yet. */
  private readonly newDecisions = new Set<string>();
  /** The engine keys to delete with the next batch. */
  private over: Buffer[] = [];

  /** Aborted attempts. They are remembered because messages about them may still be in flight. */
  private givenUp = new Map<string, GivenUp>();
  /** The latest time in `givenUp`, and whether that map is in time order. Startup loads it in key order. */
  private lastGivenUpMs = 0;
  private isGivenUpInOrder = true;

  /** Whether no transaction is in flight. */
  get isEmpty(): boolean {
    return this.locked.isEmpty && this.decided.size === 0;
  }

  get hasLocks(): boolean {
    return !this.locked.isEmpty;
  }

  lockOf({ bucketId, key }: KeyName): KeyLock | undefined {
    return this.locked.get(bucketId, key)?.lock;
  }

  /**
   * Locks a key exclusively until `unlock`. The bytes may be views of a log entry until the lock is written to the
   * engine.
   */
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

  /**
   * The keys that this attempt has locked. They are grouped for all attempts in one pass over the locks, because a dead
   * client may have left many attempts.
   */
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

  /** Adds a lock from its engine record. */
  loadLock({ bucketId, key }: KeyName, record: Buffer): void {
    this.byAttempt = undefined;
    this.locked.set(bucketId, key, { bucketId, key, lock: decodeKeyLock(record), isInEngine: true });
  }

  /** Adds a decision from its engine record. */
  loadDecision(attempt: Buffer, record: Buffer): void {
    this.decided.set(mapKey(attempt), { ...decodeDecision(record), attempt });
  }

  /**
   * Writes the current state to the batch. Remaining locks and decisions are copied, so that they no longer keep log
   * entries alive.
   */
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

  /**
   * Forgets everything on the arc, which a split has moved to another shard. All of it must be in the engine, where it
   * stays.
   */
  giveAway(arc: Arc): void {
    assert(this.newDecisions.size === 0 && this.over.length === 0, 'a shard must be flushed before it is split');
    for (const { bucketId, key, isInEngine } of [...this.locked.values()]) {
      assert(isInEngine, 'a shard must be flushed before it is split');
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

  /** Forgets the attempts that were aborted before `beforeMs`, and returns the keys of their records. */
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
