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
 *    `maxCommandsPerEntry`.
 */
import { type BucketId, isServedLevel, systemShardId, userKeyOf } from '../../../base/index.js';
import {
  areLocksSuspended,
  CommandKind,
  ConditionKind,
  encodeLeaseDetails,
  featureLevelOf,
  internalCommand,
  type LeasePosition,
  type ListedLeases,
  type LogCommand,
  type Operation,
  OperationKind,
  OrderRefusal,
} from '../../../protocol/wire/index.js';
import type { AppliedEntry, LeaseTable, ShardLease } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { AppliedListener, RoleListener } from '../event-loop/subscribers.js';
import type { RaftGroup } from '../groups/group.js';
import { proposeInternal } from '../groups/internal-proposals.js';
import { type PendingNodeOperation, writerOf } from '../groups/pending.js';
import { versionRetentionOf } from '../map/version-retention.js';
import { isSingleUseKey, lockQueuePrefixOf } from '../operations/lock-keys.js';
import type { OperationResponder } from '../operations/operation-responder.js';
import {
  errorResult,
  keyMovedResult,
  locksSuspendedResult,
  okResult,
  orderRefusalResult,
} from '../operations/results.js';
import { migrationCommands } from './format-14-migration.js';
import { leasePage } from './lease-list.js';
import { LeaseTtlTracker } from './led-leases.js';

const checkIntervalMs = 50;
/**
 * The maximum time counted between two checks. A longer gap means that the node was paused, or too busy to receive
 * renewals.
 */
const maxClockStepMs = 100;
/** The maximum number of commands in one entry. */
const maxCommandsPerEntry = 256;
/** The maximum total size of the keys listed in a response. */
const maxListedKeyBytes = 64 * 1024;

export type LeaseKeeperDeps = HostContext & {
  readonly responder: OperationResponder;
};

export class LeaseKeeper implements AppliedListener, RoleListener {
  private readonly leasesByGroup = new Map<RaftGroup, LeaseTtlTracker>();
  /** The clock on which lease TTLs run: the time for which this node has been running, excluding process pauses. */
  private awakeClockMs = 0;
  private lastClockReadMs: number | undefined;
  private nextCheckMs = Number.NEGATIVE_INFINITY;
  readonly counters = { leasesRenewed: 0, leasesEnded: 0 };

  constructor(private readonly deps: LeaseKeeperDeps) {}

  private advanceAwakeClock(nowMs = this.deps.clock.nowMs()): number {
    this.awakeClockMs += Math.min(maxClockStepMs, Math.max(0, nowMs - (this.lastClockReadMs ?? nowMs)));
    this.lastClockReadMs = nowMs;
    return this.awakeClockMs;
  }

  onTick(nowMs: number): void {
    const awakeClockMs = this.advanceAwakeClock(nowMs);
    if (awakeClockMs < this.nextCheckMs) return;
    this.nextCheckMs = awakeClockMs + checkIntervalMs;
    const { localMap, groups } = this.deps;
    // Until the cluster serves, no client can renew a lease, and this node's map may lack buckets that a migration needs.
    if (!isServedLevel(featureLevelOf(localMap.current))) return;
    for (const group of groups) if (group.shardId !== systemShardId && this.leads(group)) this.expireDueLeases(group);
  }

  private leads({ raft, leaderTerm, isRemoved, isInstallingSnapshot }: RaftGroup): boolean {
    const isEstablishedLeader = raft.isLeader && leaderTerm === raft.currentTerm;
    return isEstablishedLeader && !isRemoved && !isInstallingSnapshot && !this.deps.groups.isShuttingDown;
  }

  private ledLeasesOf(group: RaftGroup): LeaseTtlTracker {
    const existing = this.leasesByGroup.get(group);
    if (existing?.term === group.leaderTerm) return existing;
    const ledLeases = new LeaseTtlTracker(group.leaderTerm);
    this.leasesByGroup.set(group, ledLeases);
    return ledLeases;
  }

  /** Answers completed revocations, and proposes the end of the leases that are due. */
  private expireDueLeases(group: RaftGroup): void {
    const leases = this.deps.store.leasesOf(group.shardId);
    if (leases.size === 0 && !this.leasesByGroup.has(group)) return;
    const ledLeases = this.ledLeasesOf(group);
    for (const { pendingOp, revision } of ledLeases.takeCompletedRevocations(leases)) {
      this.deps.responder.respond(pendingOp, okResult(pendingOp.operation.requestId, revision, true));
    }
    if (ledLeases.proposedIndex !== undefined) return;
    const dueLeases = ledLeases.collectDue(leases, this.advanceAwakeClock(), maxCommandsPerEntry);
    if (dueLeases.length > 0) this.proposeExpiry(group, ledLeases, dueLeases);
    else this.migrateFormat14Leases(group, ledLeases, leases);
  }

  private migrateFormat14Leases(group: RaftGroup, ledLeases: LeaseTtlTracker, leases: LeaseTable): void {
    const { unmigrated } = leases;
    if (unmigrated.keys.size + unmigrated.leases.size === 0) return;
    const commands = migrationCommands(leases, this.deps.localMap.current.buckets, maxCommandsPerEntry);
    if (commands.length > 0) this.proposeCommands(group, ledLeases, commands);
  }

  private proposeCommands(group: RaftGroup, ledLeases: LeaseTtlTracker, commands: LogCommand[]): boolean {
    const position = proposeInternal(this.deps, group, commands);
    if (position === undefined) return false;
    ledLeases.proposedIndex = position.index;
    group.proposals.push({ index: position.index, term: position.term, operations: [] });
    this.deps.groups.markForTurn(group);
    return true;
  }

  private proposeExpiry(group: RaftGroup, ledLeases: LeaseTtlTracker, dueLeases: readonly ShardLease[]): void {
    const { localMap, store } = this.deps;
    const commands: LogCommand[] = [];
    const endingLeases: ShardLease[] = [];
    for (const lease of dueLeases) {
      if (commands.length >= maxCommandsPerEntry) break;
      const { bucketId, name, revision: expectedRevision } = lease;
      if (!lease.isEnded) {
        endingLeases.push(lease);
        commands.push(internalCommand(CommandKind.EndLease, bucketId, name, { expectedRevision }));
      }
      const bucket = localMap.bucket(bucketId);
      for (const { key, revision } of lease.keys) {
        if (commands.length >= maxCommandsPerEntry) break;
        // Single-use keys keep no version history. Otherwise every acquisition of a lock would leave versions behind,
        // and fill the bucket's quota.
        const versionRetention = versionRetentionOf(isSingleUseKey(key, name) ? undefined : bucket);
        commands.push(
          internalCommand(CommandKind.ExpireLeased, bucketId, key, { ...versionRetention, expectedRevision: revision }),
        );
      }
    }
    // Commands that do not fit into this entry are found again by the next check.
    const [entryCommands = []] = store.oldValueBudget.splitIntoEntries(group.shardId, commands);
    endingLeases.length = entryCommands.filter(({ kind }) => kind === CommandKind.EndLease).length;
    // If the proposal is refused, the next check retries. The lease may still be renewed before then.
    if (!this.proposeCommands(group, ledLeases, entryCommands)) return;
    for (const lease of endingLeases) ledLeases.markEnding(lease);
    this.counters.leasesEnded += endingLeases.length;
  }

  onApplied(group: RaftGroup, appliedEntries: readonly AppliedEntry[]): void {
    if (this.leasesByGroup.size === 0) return;
    const ledLeases = this.leasesByGroup.get(group);
    const ownEntry =
      ledLeases?.proposedIndex === undefined
        ? undefined
        : appliedEntries.find(({ entry: raftEntry }) => raftEntry.index === ledLeases.proposedIndex);
    if (ledLeases === undefined || ownEntry === undefined) return;
    ledLeases.proposedIndex = undefined;
    // If the entry changed nothing, its keys are blocked. They are retried at the next periodic check instead of at
    // once.
    const hadNoEffect = ownEntry.outcomes.every(({ found }) => !found);
    if (this.leads(group) && !hadNoEffect) this.expireDueLeases(group);
  }

  /**
   * A new leadership restarts all TTLs. Pending revocations fail with an unknown outcome, since they may have been
   * proposed.
   */
  onRole(group: RaftGroup): void {
    const ledLeases = this.leasesByGroup.get(group);
    if (ledLeases === undefined || ledLeases.term === group.leaderTerm) return;
    this.leasesByGroup.delete(group);
    this.failPendingRevocations(group, ledLeases);
  }

  /**
   * Resets the shard's lease tracking after a split. Leases that moved to the other half must not be reported as ended.
   */
  onSplit(group: RaftGroup): void {
    this.onRemoved(group);
  }

  onRemoved(group: RaftGroup): void {
    const ledLeases = this.leasesByGroup.get(group);
    this.leasesByGroup.delete(group);
    if (ledLeases !== undefined) this.failPendingRevocations(group, ledLeases);
  }

  private failPendingRevocations(group: RaftGroup, { pendingRevocations }: LeaseTtlTracker): void {
    const { responder } = this.deps;
    for (const { pendingOp } of pendingRevocations) {
      responder.respond(pendingOp, responder.notLeaderResult(pendingOp.operation.requestId, group.leaderNode, true));
    }
  }

  /** Serves a lease operation whose read index has been applied. */
  serve(group: RaftGroup, pendingOp: PendingNodeOperation): void {
    const { responder, store, localMap, clock } = this.deps;
    const { requestId, kind, bucketId, key, condition, expectedRevision, callSequence } = pendingOp.operation;
    if (!this.leads(group)) {
      responder.respond(pendingOp, responder.notLeaderResult(requestId, group.leaderNode, false));
      return;
    }
    if (store.hasMovedKey(group.shardId, key)) {
      responder.respond(pendingOp, keyMovedResult(requestId));
      return;
    }
    // A revocation that was given up must not end a later lease of the same name.
    const isOrdered = kind === OperationKind.EndLease && callSequence;
    if (isOrdered && store.isFenced(group.shardId, pendingOp.operation, writerOf(pendingOp), callSequence)) {
      responder.respond(pendingOp, orderRefusalResult(requestId, OrderRefusal.Fenced));
      return;
    }
    const requestedRevision = condition === ConditionKind.Revision ? expectedRevision : 0;
    const leases = store.leasesOf(group.shardId);
    const lease = leases.find(bucketId, key, requestedRevision);
    const ledLeases = this.ledLeasesOf(group);
    if (kind === OperationKind.EndLease) {
      this.revoke(
        group,
        ledLeases,
        pendingOp,
        lease ?? this.findFormerLease(leases, pendingOp.operation, requestedRevision),
      );
    } else if (lease === undefined) {
      const isShowRequest = kind === OperationKind.ShowLease;
      const leaseEndedResult = errorResult(
        requestId,
        'LEASE_OVER',
        'the lease has ended or was never granted; grant a new one',
      );
      responder.respond(pendingOp, isShowRequest ? okResult(requestId, 0, false) : leaseEndedResult);
    } else if (kind === OperationKind.ShowLease) {
      this.respondWithLeaseInfo(ledLeases, pendingOp, lease);
    } else if (areLocksSuspended(localMap.current, clock.wallMs()) && lockQueuePrefixOf(key) !== undefined) {
      // No lock is granted for a while after a forced recovery. A client that was already waiting renews its lease
      // before it takes the lock, so refusing the renewal stops it.
      responder.respond(pendingOp, locksSuspendedResult(requestId));
    } else if (ledLeases.isEnding(lease)) {
      responder.respond(
        pendingOp,
        errorResult(requestId, 'BUSY', 'the lease is expiring or being revoked; retry to learn whether it has ended'),
      );
    } else {
      ledLeases.renew(lease, this.advanceAwakeClock());
      this.counters.leasesRenewed++;
      responder.respond(pendingOp, okResult(requestId, lease.revision, true));
    }
  }

  /**
   * Finds a lease of this name that has ended but still has keys, or one left over from a bucket that this bucket
   * replaced.
   */
  private findFormerLease(leases: LeaseTable, { bucketId, key }: Operation, revision: number): ShardLease | undefined {
    const endedLease = leases.get(revision);
    if (endedLease?.bucketId === bucketId && endedLease.name.equals(key)) return endedLease;
    const replacedBucketIds = this.deps.localMap.bucket(bucketId)?.replaces ?? [];
    return replacedBucketIds.map((id) => leases.find(id, key, revision)).find((orphan) => orphan !== undefined);
  }

  private revoke(
    group: RaftGroup,
    ledLeases: LeaseTtlTracker,
    pendingOp: PendingNodeOperation,
    lease: ShardLease | undefined,
  ): void {
    if (lease === undefined) {
      this.deps.responder.respond(pendingOp, okResult(pendingOp.operation.requestId, 0, false));
      return;
    }
    ledLeases.markEnding(lease);
    ledLeases.pendingRevocations.push({ pendingOp, revision: lease.revision });
    // If an entry is in flight, the next check runs when it is applied.
    if (ledLeases.proposedIndex === undefined) this.expireDueLeases(group);
  }

  /** One page of a bucket's leases in the shards that this node leads. */
  list(bucketId: BucketId, after?: LeasePosition): ListedLeases {
    const { groups, store } = this.deps;
    const shards = [...groups]
      .filter((group) => group.shardId !== systemShardId && this.leads(group))
      .map((group) => ({
        shardId: group.shardId,
        leases: store.leasesOf(group.shardId),
        leftMs: (lease: ShardLease) => this.ledLeasesOf(group).remainingMs(lease, this.advanceAwakeClock()),
      }));
    return leasePage(shards, bucketId, after);
  }

  private respondWithLeaseInfo(ledLeases: LeaseTtlTracker, pendingOp: PendingNodeOperation, lease: ShardLease): void {
    const keys: Buffer[] = [];
    let bytes = 0;
    for (const { key } of lease.keys) {
      bytes += key.length;
      if (bytes > maxListedKeyBytes) break;
      keys.push(userKeyOf(key));
    }
    const remainingMs = ledLeases.remainingMs(lease, this.advanceAwakeClock());
    const value = encodeLeaseDetails({ ttlMs: lease.ttlMs, leftMs: remainingMs, keys, keyCount: lease.keys.size });
    this.deps.responder.respond(pendingOp, okResult(pendingOp.operation.requestId, lease.revision, true, value));
  }
}
