/**
 * Lease expiry, renewal, revocation and inspection for the shards led here.
 *
 * Invariants:
 * 1. Only a log entry ends a lease. The leader tracks the remaining TTL on a monotonic clock, and then proposes that
 *    entry.
 * 2. The TTL counts from the last renewal, or from when the leader first saw the lease in its term. Time during which
 *    this node was paused does not count, since no client could renew then. So neither an election nor a pause ends a
 *    lease that is renewed in time.
 * 3. A renewal succeeds only if the leader still led after the request arrived (ReadIndex) and had not proposed to end
 *    the lease.
 * 4. The leader proposes to delete the keys of an ended lease until none is left: one entry at a time, with at most
 *    `maxCommands`.
 */
import { type BucketId, type Clock, supports, systemShardId, userKeyOf } from '../../../base/index.js';
import {
  areLocksHeld,
  type Command,
  CommandKind,
  ConditionKind,
  encodeLeaseFacts,
  type LeasePosition,
  type ListedLeases,
  type Operation,
  OperationKind,
  OrderRefusal,
  ownCommand,
} from '../../../protocol/wire/index.js';
import type { AppliedEntry, Lease, LeaseTable, StateMachine } from '../../../storage/state-machine/index.js';
import type { AppliedFollower, RoleFollower } from '../event-loop/subscribers.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import { type PendingOperation, writerOf } from '../groups/pending.js';
import { keptVersions } from '../map/kept-versions.js';
import type { LocalMap } from '../map/local-map.js';
import type { Answers } from '../operations/answers.js';
import { isSingleUse, lineOf } from '../operations/lock-keys.js';
import { elsewhereResult, errorResult, locksHeldResult, okResult, orderRefusalResult } from '../operations/results.js';
import { leasePage } from './lease-list.js';
import { migrationOf } from './lease-migration.js';
import { LedLeases } from './led-leases.js';

const everyMs = 50;
/**
 * The maximum time counted between two checks. A longer gap means that the node was paused, or too busy to receive
 * renewals.
 */
const maxStepMs = 100;
/** The maximum number of commands in one entry. */
const maxCommands = 256;
/** The maximum total size of the keys listed in a response. */
const maxShownBytes = 64 * 1024;

export type LeaseKeeperParts = {
  readonly clock: Clock;
  readonly store: Pick<StateMachine, 'oldValues' | 'leasesOf' | 'places' | 'calls'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly answers: Answers;
};

export class LeaseKeeper implements AppliedFollower, RoleFollower {
  private readonly led = new Map<Group, LedLeases>();
  /** The clock on which lease TTLs run: the time for which this node has been running, excluding process pauses. */
  private awakeMs = 0;
  private lookedMs: number | undefined;
  private nextMs = Number.NEGATIVE_INFINITY;
  readonly counters = { leasesRenewed: 0, leasesEnded: 0 };

  constructor(private readonly parts: LeaseKeeperParts) {}

  private now(nowMs = this.parts.clock.nowMs()): number {
    this.awakeMs += Math.min(maxStepMs, Math.max(0, nowMs - (this.lookedMs ?? nowMs)));
    this.lookedMs = nowMs;
    return this.awakeMs;
  }

  check(nowMs: number): void {
    const awakeMs = this.now(nowMs);
    if (awakeMs < this.nextMs) return;
    this.nextMs = awakeMs + everyMs;
    const { maps, groups } = this.parts;
    if (!supports(maps.featureLevel, 'leases')) return;
    for (const group of groups) if (group.shardId !== systemShardId && this.leads(group)) this.look(group);
  }

  private leads({ raft, leaderTerm, isRemoved, installing }: Group): boolean {
    const isInOffice = raft.isLeader && leaderTerm === raft.currentTerm;
    return isInOffice && !isRemoved && !installing && !this.parts.groups.isParting;
  }

  private ledOf(group: Group): LedLeases {
    const known = this.led.get(group);
    if (known?.term === group.leaderTerm) return known;
    const led = new LedLeases(group.leaderTerm);
    this.led.set(group, led);
    return led;
  }

  /** Answers completed revocations, and proposes the end of the leases that are due. */
  private look(group: Group): void {
    const leases = this.parts.store.leasesOf(group.shardId);
    if (leases.size === 0 && !this.led.has(group)) return;
    const led = this.ledOf(group);
    for (const { pending, revision } of led.takeEnded(leases)) {
      this.parts.answers.answer(pending, okResult(pending.operation.requestId, revision, true));
    }
    if (led.proposedAt !== undefined) return;
    const due = led.due(leases, this.now(), maxCommands);
    if (due.length > 0) this.propose(group, led, due);
    else this.migrate(group, led, leases);
  }

  private migrate(group: Group, led: LedLeases, leases: LeaseTable): void {
    const { maps } = this.parts;
    const { legacy } = leases;
    if (!supports(maps.featureLevel, 'leaseRecords') || legacy.keys.size + legacy.leases.size === 0) return;
    const commands = migrationOf(leases, maps.current.buckets, maxCommands);
    if (commands.length > 0) this.proposeCommands(group, led, commands);
  }

  private proposeCommands(group: Group, led: LedLeases, commands: Command[]): boolean {
    const proposed = proposeOwn(this.parts, group, commands);
    if (proposed === undefined) return false;
    led.proposedAt = proposed.index;
    group.proposals.push({ index: proposed.index, term: proposed.term, operations: [] });
    this.parts.groups.mark(group);
    return true;
  }

  private propose(group: Group, led: LedLeases, due: readonly Lease[]): void {
    const { maps, store } = this.parts;
    const commands: Command[] = [];
    const ending: Lease[] = [];
    for (const lease of due) {
      if (commands.length >= maxCommands) break;
      const { bucketId, name, revision: expectedRevision } = lease;
      if (!lease.isOver) {
        ending.push(lease);
        commands.push(ownCommand(CommandKind.EndLease, bucketId, name, { expectedRevision }));
      }
      const bucket = maps.bucket(bucketId);
      for (const { key, revision } of lease.keys) {
        if (commands.length >= maxCommands) break;
        // Single-use keys keep no version history. Otherwise every acquisition of a lock would leave versions behind,
        // and fill the bucket's quota.
        const kept = keptVersions(isSingleUse(key, name) ? undefined : bucket);
        commands.push(ownCommand(CommandKind.ExpireLeased, bucketId, key, { ...kept, expectedRevision: revision }));
      }
    }
    // Commands that do not fit into this entry are found again by the next check.
    const [entry = []] = store.oldValues.divide(group.shardId, commands);
    ending.length = entry.filter(({ kind }) => kind === CommandKind.EndLease).length;
    // If the proposal is refused, the next check retries. The lease may still be renewed before then.
    if (!this.proposeCommands(group, led, entry)) return;
    for (const lease of ending) led.end(lease);
    this.counters.leasesEnded += ending.length;
  }

  onApplied(group: Group, applied: readonly AppliedEntry[]): void {
    if (this.led.size === 0) return;
    const led = this.led.get(group);
    const own = led?.proposedAt === undefined ? undefined : applied.find(({ entry }) => entry.index === led.proposedAt);
    if (led === undefined || own === undefined) return;
    led.proposedAt = undefined;
    // If the entry changed nothing, its keys are blocked. They are retried at the next periodic check instead of at
    // once.
    const isStuck = own.outcomes.every(({ found }) => !found);
    if (this.leads(group) && !isStuck) this.look(group);
  }

  /**
   * A new leadership restarts all TTLs. Pending revocations fail with an unknown outcome, since they may have been
   * proposed.
   */
  onRole(group: Group): void {
    const led = this.led.get(group);
    if (led === undefined || led.term === group.leaderTerm) return;
    this.led.delete(group);
    this.giveUp(group, led);
  }

  /**
   * Resets the shard's lease tracking after a split. Leases that moved to the other half must not be reported as ended.
   */
  onCut(group: Group): void {
    this.onRemoved(group);
  }

  onRemoved(group: Group): void {
    const led = this.led.get(group);
    this.led.delete(group);
    if (led !== undefined) this.giveUp(group, led);
  }

  private giveUp(group: Group, { waiting }: LedLeases): void {
    const { answers } = this.parts;
    for (const { pending } of waiting) {
      answers.answer(pending, answers.notLeader(pending.operation.requestId, group.leaderNode, true));
    }
  }

  /** Serves a lease operation whose read index has been applied. */
  serve(group: Group, pending: PendingOperation): void {
    const { answers, store, maps, clock } = this.parts;
    const { requestId, kind, bucketId, key, condition, expectedRevision, callSequence } = pending.operation;
    if (!this.leads(group)) {
      answers.answer(pending, answers.notLeader(requestId, group.leaderNode, false));
      return;
    }
    if (store.places.hasLost(group.shardId, key)) {
      answers.answer(pending, elsewhereResult(requestId));
      return;
    }
    // A revocation that was given up must not end a later lease of the same name.
    const isOrdered = kind === OperationKind.EndLease && callSequence;
    if (isOrdered && store.calls.isFenced(group.shardId, pending.operation, writerOf(pending), callSequence)) {
      answers.answer(pending, orderRefusalResult(requestId, OrderRefusal.Fenced));
      return;
    }
    const wanted = condition === ConditionKind.Revision ? expectedRevision : 0;
    const leases = store.leasesOf(group.shardId);
    const lease = leases.find(bucketId, key, wanted);
    const led = this.ledOf(group);
    if (kind === OperationKind.EndLease) {
      this.end(group, led, pending, lease ?? this.formerLease(leases, pending.operation, wanted));
    } else if (lease === undefined) {
      const isShown = kind === OperationKind.ShowLease;
      const over = errorResult(requestId, 'LEASE_OVER', 'the lease has ended or was never granted; grant a new one');
      answers.answer(pending, isShown ? okResult(requestId, 0, false) : over);
    } else if (kind === OperationKind.ShowLease) {
      this.show(led, pending, lease);
    } else if (areLocksHeld(maps.current, clock.wallMs()) && lineOf(key) !== undefined) {
      // No lock is granted for a while after a forced recovery. A client that was already waiting renews its lease
      // before it takes the lock, so refusing the renewal stops it.
      answers.answer(pending, locksHeldResult(requestId));
    } else if (led.isEnding(lease)) {
      answers.answer(
        pending,
        errorResult(requestId, 'BUSY', 'the lease is expiring or being revoked; retry to learn whether it has ended'),
      );
    } else {
      led.renew(lease, this.now());
      this.counters.leasesRenewed++;
      answers.answer(pending, okResult(requestId, lease.revision, true));
    }
  }

  /**
   * Finds a lease of this name that has ended but still has keys, or one left over from a bucket that this bucket
   * replaced.
   */
  private formerLease(leases: LeaseTable, { bucketId, key }: Operation, revision: number): Lease | undefined {
    const over = leases.get(revision);
    if (over?.bucketId === bucketId && over.name.equals(key)) return over;
    const replaced = this.parts.maps.bucket(bucketId)?.replaces ?? [];
    return replaced.map((id) => leases.find(id, key, revision)).find((orphan) => orphan !== undefined);
  }

  private end(group: Group, led: LedLeases, pending: PendingOperation, lease: Lease | undefined): void {
    if (lease === undefined) {
      this.parts.answers.answer(pending, okResult(pending.operation.requestId, 0, false));
      return;
    }
    led.end(lease);
    led.waiting.push({ pending, revision: lease.revision });
    // If an entry is in flight, the next check runs when it is applied.
    if (led.proposedAt === undefined) this.look(group);
  }

  /** One page of a bucket's leases in the shards that this node leads. */
  list(bucketId: BucketId, after?: LeasePosition): ListedLeases {
    const { groups, store } = this.parts;
    const shards = [...groups]
      .filter((group) => group.shardId !== systemShardId && this.leads(group))
      .map((group) => ({
        shardId: group.shardId,
        leases: store.leasesOf(group.shardId),
        leftMs: (lease: Lease) => this.ledOf(group).leftMs(lease, this.now()),
      }));
    return leasePage(shards, bucketId, after);
  }

  private show(led: LedLeases, pending: PendingOperation, lease: Lease): void {
    const keys: Buffer[] = [];
    let bytes = 0;
    for (const { key } of lease.keys) {
      bytes += key.length;
      if (bytes > maxShownBytes) break;
      keys.push(userKeyOf(key));
    }
    const leftMs = led.leftMs(lease, this.now());
    const value = encodeLeaseFacts({ ttlMs: lease.ttlMs, leftMs, keys, keyCount: lease.keys.size });
    this.parts.answers.answer(pending, okResult(pending.operation.requestId, lease.revision, true, value));
  }
}
