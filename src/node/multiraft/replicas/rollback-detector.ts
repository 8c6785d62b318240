/**
 * Detects that this node runs on a rolled-back disk, such as a restored VM snapshot. Its replicas may have lost entries
 * and votes, so they are condemned: discarded and rebuilt.
 *
 * There are two kinds of proof. A shard's leader names an entry that the local replica acknowledged and no longer has
 * (`RollbackAudit`). Or a peer has received a greater log mark from this node than the disk has. The log mark is a counter that
 * grows with every synced log write, and every envelope carries it. Nodes keep each other's marks only in memory, so a
 * rollback of the whole cluster is not detected.
 *
 * Invariants:
 * 1. One proof condemns every replica whose id the node had at start. The halves of a split have the id of their
 *    parent.
 * 2. An envelope's marks are checked before its messages, so a peer that has a proof gets no vote from a condemned
 *    replica.
 * 3. After a proof, the log mark jumps past all earlier ones. The jump becomes durable only after the condemned
 *    replicas' tombstones, so a crash in between repeats the proof.
 * 4. A replica without which its shard has no majority is kept, because no leader could add its replacement.
 * 5. A node without data reports no rollback. A new directory takes its incarnation and its log mark from the wall
 *    clock, so after a wipe the peers may remember greater ones. Empty replicas are still condemned, because they may be
 *    copies of replicas that have voted since.
 */
import { assertNever, type NodeId, type ReplicaId } from '../../../base/index.js';
import type { LogCounters } from '../../../protocol/wire/index.js';
import { type Configuration, type Contradiction, membersOf, type RaftMessage } from '../../../raft/index.js';
import { firstLogMarkOf, logMarksPerIncarnation } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RollbackPort } from '../event-loop/group-inbox.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { RaftGroup } from '../groups/group.js';
import type { Replicas } from './replicas.js';
import { SupersededError } from './superseded-error.js';

export type RollbackDetectorDeps = HostContext & {
  readonly peers: Pick<RaftPeers, 'haveAllReportedLogMarks'>;
  readonly replicas: Pick<Replicas, 'replicaIds' | 'discardAndRebuild'>;
  /** Called when the local leaderless replicas may lack writes that they acknowledged. */
  readonly onRollback: () => void;
  /** See `HostDeps`. */
  readonly restart?: () => void;
};

const olderDiskMessage = 'this node runs on an older copy of its disk';

function isReplaceable({ raft, replicaId }: RaftGroup): boolean {
  const { voters, outgoing } = raft.configuration;
  return [voters, outgoing].every(
    (voterSet) => !voterSet.includes(replicaId) || 2 * (voterSet.length - 1) > voterSet.length,
  );
}

const isEmpty = ({ raft }: RaftGroup): boolean => raft.lastIndex === 0 && raft.configuration.voters.length === 0;

export class RollbackDetector implements RollbackPort {
  readonly counters = { rollbacksFound: 0 };
  private logMarkBase = 0;
  private readonly logBatchAtStart: number;
  /** The ids of the replicas that were on disk at start. Cleared once they are condemned. */
  private replicaIdsAtStart: ReadonlySet<ReplicaId> = new Set();
  /** The replicas kept by invariant 4, each with the configuration that it had on the rolled-back disk. */
  private readonly irreplaceableGroups = new Map<RaftGroup, Configuration>();
  private votesBlockedUntilMs = Number.NEGATIVE_INFINITY;
  private isRestarting = false;

  constructor(private readonly deps: RollbackDetectorDeps) {
    this.logBatchAtStart = deps.wal.lastDurableBatchNumber;
  }

  /** Must be called after the replicas are open, and before any envelope is sent. */
  async open(): Promise<void> {
    this.logMarkBase = await this.deps.nodeMetadata.logMarkBase();
    this.replicaIdsAtStart = this.deps.replicas.replicaIds;
  }

  start(): void {
    const { clock, options } = this.deps;
    if (this.logBatchAtStart > 0) this.votesBlockedUntilMs = clock.nowMs() + options.raft.electionTimeoutMs;
  }

  get logMark(): number {
    return this.logMarkBase + this.deps.wal.lastDurableBatchNumber;
  }

  onLogMarks(from: NodeId, { heardLogMark, earlierLogMark }: LogCounters): void {
    const isFromEarlierStart = earlierLogMark > this.logMarkBase + this.logBatchAtStart;
    if ((!isFromEarlierStart && heardLogMark <= this.logMark) || this.deps.groups.hasNodeEnded) return;
    // If the greater mark is from this very incarnation, the machine may have been resumed with its memory, and every
    // replica is suspect.
    const replicaIds = isFromEarlierStart ? this.replicaIdsAtStart : this.deps.replicas.replicaIds;
    this.handleRollback(
      replicaIds,
      `${from} has seen writes that are missing from the log of this node`,
      Math.max(heardLogMark, earlierLogMark),
    );
  }

  onHigherIncarnation(from: NodeId, incarnation: number): void {
    const { logger, nodeMetadata, groups, options, replicas, restart } = this.deps;
    if (this.isRestarting || groups.hasNodeEnded || restart === undefined) return;
    this.isRestarting = true;
    const fields = { from, known: incarnation, own: options.incarnation };
    if (this.hasData(replicas.replicaIds)) {
      logger.warn(
        fields,
        'another node has seen a later start of this node than its disk records, so the disk may be an older copy: restarting with a higher incarnation number. Keep the other nodes running until this one is ready',
      );
    } else {
      logger.info(
        fields,
        'this node has no data, and another node remembers a higher incarnation number of it: restarting with the next number',
      );
    }
    nodeMetadata.saveIncarnation(incarnation).then(restart, (error: unknown) => groups.fail(error));
  }

  onSuperseded(from: NodeId): void {
    const { groups, options } = this.deps;
    groups.fail(
      new SupersededError(options.nodeId, `another process with the same name, which ${from} is in contact with`),
    );
  }

  /** Hot path. */
  admitsMessage(group: RaftGroup, { type, from }: RaftMessage, nowMs: number): boolean {
    // After a start, elections wait until all peers have reported the log mark that they last received from this node,
    // because any of them may prove that its disk was rolled back.
    if (type === 'VoteRequest' || type === 'VoteResponse') {
      return nowMs >= this.votesBlockedUntilMs || this.deps.peers.haveAllReportedLogMarks;
    }
    if (this.irreplaceableGroups.size === 0 || (type !== 'AppendRequest' && type !== 'HeartbeatRequest')) return true;
    const { configuration } = group.raft;
    if (this.irreplaceableGroups.get(group) !== configuration || membersOf(configuration).includes(from)) return true;
    // The shard has gained replicas since the disk was copied, and one of them leads, so the kept replica can be
    // rebuilt.
    this.irreplaceableGroups.delete(group);
    this.rebuildReplicas((id) => id === group.replicaId, [group], olderDiskMessage);
    return false;
  }

  onContradiction(group: RaftGroup, { type, detail }: Contradiction): void {
    const { logger, groups, replicas } = this.deps;
    const { shardId, replicaId, raft } = group;
    switch (type) {
      case 'forgotten':
        if (!this.irreplaceableGroups.has(group) || isReplaceable(group)) {
          this.handleRollback(
            this.replicaIdsAtStart.has(replicaId) ? this.replicaIdsAtStart : replicas.replicaIds,
            `shard ${shardId}: ${detail}`,
            0,
          );
        }
        // A replica that had to be kept forces a new election. With two voters, the other one has every committed entry
        // and is elected again.
        if (!group.isRemoved) raft.resumeInLaterTerm();
        break;
      case 'twoLeaders':
        logger.error(
          { shardId, detail },
          'a member has voted twice, probably after starting from an older copy of its disk: forcing a new election. See docs/backup.md#an-older-copy-of-a-disk',
        );
        raft.resumeInLaterTerm();
        break;
      case 'leaderLacksCommitted':
        this.quarantine(group, detail);
        return;
      default:
        assertNever(type);
    }
    groups.markForTurn(group);
  }

  /**
   * Marks the replica as damaged, so that other replicas serve in its place. It may have the last copy of acknowledged
   * writes, so only an operator may have it rebuilt.
   */
  private quarantine(group: RaftGroup, detail: string): void {
    const { logger, options } = this.deps;
    const { shardId } = group;
    group.hasHealthyReplacement = true;
    if (group.damage !== undefined) return;
    const advice = `\`kvctl shard rebuild ${shardId} --node ${options.nodeId}\` discards them`;
    group.damage = `it has writes that the other replicas lost: ${detail}. ${advice}`;
    const message =
      'the other replicas have lost committed writes, probably by starting from an older copy of a disk: this replica stops participating. It may have the only copy of those writes, so copy its data directory before you rebuild it';
    logger.error({ shardId, detail, advice }, message);
  }

  /** An id without an open group, such as that of a dormant replica, counts as having data. */
  private hasData(replicaIds: ReadonlySet<ReplicaId>): boolean {
    const openGroups = [...this.deps.groups].filter(({ replicaId }) => replicaIds.has(replicaId));
    return openGroups.length < replicaIds.size || !openGroups.every(isEmpty);
  }

  /** `peerSeenLogMark` is the greatest log mark of this node that a peer is known to have received. */
  private handleRollback(replicaIds: ReadonlySet<ReplicaId>, proof: string, peerSeenLogMark: number): void {
    const { logger, groups, options, onRollback } = this.deps;
    const suspectGroups = [...groups].filter(({ replicaId }) => replicaIds.has(replicaId));
    const irreplaceableGroups = suspectGroups.filter((group) => !isReplaceable(group));
    const replacedGroups = suspectGroups.filter(isReplaceable);
    this.replicaIdsAtStart = new Set();
    this.logMarkBase =
      Math.max(firstLogMarkOf(options.incarnation), peerSeenLogMark, this.logMark) + logMarksPerIncarnation;
    const hasData = this.hasData(replicaIds);
    if (hasData) {
      this.counters.rollbacksFound++;
      const shards = replacedGroups.map(({ shardId }) => shardId);
      logger.error(
        { proof, shards },
        `${olderDiskMessage}: its replicas are rebuilt from the other nodes. Keep those running until this node is ready`,
      );
    }
    // A node that started without replicas has none to rebuild. Only its log mark must advance.
    if (replicaIds.size > 0) onRollback();
    for (const group of irreplaceableGroups) {
      group.isFromRolledBackDisk = true;
      this.irreplaceableGroups.set(group, group.raft.configuration);
    }
    if (irreplaceableGroups.length > 0) {
      const shards = irreplaceableGroups.map(({ shardId }) => shardId);
      logger.error(
        { shards },
        'these shards have too few other replicas for a rebuild: they continue from the older copy of the disk, and may have lost writes (docs/backup.md#an-older-copy-of-a-disk)',
      );
    }
    this.rebuildReplicas(
      (id) => replicaIds.has(id) && !irreplaceableGroups.some(({ replicaId }) => replicaId === id),
      replacedGroups,
      hasData ? olderDiskMessage : undefined,
    );
  }

  private rebuildReplicas(
    isLostChildShard: (id: ReplicaId) => boolean,
    replacedGroups: readonly RaftGroup[],
    reason: string | undefined,
  ): void {
    const { replicas, nodeMetadata, groups } = this.deps;
    replicas
      .discardAndRebuild(replacedGroups, isLostChildShard, reason)
      .then(() => nodeMetadata.saveLogMarkBase(this.logMarkBase))
      .catch((error: unknown) => groups.fail(error));
  }
}
