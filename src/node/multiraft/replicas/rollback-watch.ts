/**
 * Detects that this node runs on a rolled-back disk, such as a restored VM snapshot. Its replicas may have lost entries
 * and votes, so they are condemned: discarded and rebuilt.
 *
 * There are two kinds of proof. A shard's leader names an entry that the local replica acknowledged and no longer has
 * (`Audit`). Or a peer has received a greater log mark from this node than the disk has. The log mark is a counter that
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
 */
import { assertNever, type Clock, type Logger, type NodeId, type ReplicaId } from '../../../base/index.js';
import type { LogCounters } from '../../../protocol/wire/index.js';
import { type Configuration, type Contradiction, type Message, members } from '../../../raft/index.js';
import { firstLogMarkOf, logMarksPerIncarnation, type NodeMetadata } from '../../../storage/state-machine/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { RollbackPort } from '../event-loop/group-inbox.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { Replicas } from './replicas.js';
import { SupersededError } from './superseded-error.js';

export type RollbackWatchParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: HostOptions;
  readonly wal: Pick<Wal, 'durableBatch'>;
  readonly notebook: Pick<NodeMetadata, 'logMarkBase' | 'noteLogMarkBase' | 'noteIncarnation'>;
  readonly groups: RaftGroups;
  readonly peers: Pick<RaftPeers, 'haveAllTestified'>;
  readonly replicas: Pick<Replicas, 'ids' | 'condemn'>;
  /** Called when the local leaderless replicas may lack writes that they acknowledged. */
  readonly onRollback: () => void;
  /** See `HostParts`. */
  readonly restart?: () => void;
};

const olderDisk = 'this node runs on an older copy of its disk';

function isReplaceable({ raft, replicaId }: Group): boolean {
  const { voters, outgoing } = raft.configuration;
  return [voters, outgoing].every((half) => !half.includes(replicaId) || 2 * (half.length - 1) > half.length);
}

export class RollbackWatch implements RollbackPort {
  readonly counters = { rollbacksFound: 0 };
  private base = 0;
  private readonly startBatch: number;
  /** The ids of the replicas that were on disk at start. Cleared once they are condemned. */
  private startIds: ReadonlySet<ReplicaId> = new Set();
  /** The replicas kept by invariant 4, each with the configuration that it had on the rolled-back disk. */
  private readonly kept = new Map<Group, Configuration>();
  private waitsUntilMs = Number.NEGATIVE_INFINITY;
  private isRestarting = false;

  constructor(private readonly parts: RollbackWatchParts) {
    this.startBatch = parts.wal.durableBatch;
  }

  /** Must be called after the replicas are open, and before any envelope is sent. */
  async open(): Promise<void> {
    this.base = await this.parts.notebook.logMarkBase();
    this.startIds = this.parts.replicas.ids;
  }

  start(): void {
    const { clock, options } = this.parts;
    if (this.startBatch > 0) this.waitsUntilMs = clock.nowMs() + options.raft.electionTimeoutMs;
  }

  get logMark(): number {
    return this.base + this.parts.wal.durableBatch;
  }

  onMarks(from: NodeId, { heardLogMark, earlierLogMark }: LogCounters): void {
    const isOlderStart = earlierLogMark > this.base + this.startBatch;
    if ((!isOlderStart && heardLogMark <= this.logMark) || this.parts.groups.hasEnded) return;
    // If the greater mark is from this very incarnation, the machine may have been resumed with its memory, and every
    // replica is suspect.
    const ids = isOlderStart ? this.startIds : this.parts.replicas.ids;
    this.condemn(
      ids,
      `${from} has seen writes that are missing from the log of this node`,
      Math.max(heardLogMark, earlierLogMark),
    );
  }

  onHigherIncarnation(from: NodeId, incarnation: number): void {
    const { logger, notebook, groups, options, restart } = this.parts;
    if (this.isRestarting || groups.hasEnded || restart === undefined) return;
    this.isRestarting = true;
    const fields = { from, known: incarnation, own: options.incarnation };
    logger.warn(
      fields,
      'another node has seen a later start of this node than its disk records, so the disk may be an older copy: restarting with a higher incarnation number. Keep the other nodes running until this one is ready',
    );
    notebook.noteIncarnation(incarnation).then(restart, (error: unknown) => groups.fail(error));
  }

  onSuperseded(from: NodeId): void {
    const { groups, options } = this.parts;
    groups.fail(
      new SupersededError(options.nodeId, `another process with the same name, which ${from} is in contact with`),
    );
  }

  /** Hot path. */
  admits(group: Group, { type, from }: Message, nowMs: number): boolean {
    // After a start, elections wait until all peers have reported the log mark that they last received from this node,
    // because any of them may prove that its disk was rolled back.
    if (type === 'VoteRequest' || type === 'VoteResponse') {
      return nowMs >= this.waitsUntilMs || this.parts.peers.haveAllTestified;
    }
    if (this.kept.size === 0 || (type !== 'AppendRequest' && type !== 'HeartbeatRequest')) return true;
    const { configuration } = group.raft;
    if (this.kept.get(group) !== configuration || members(configuration).includes(from)) return true;
    // The shard has gained replicas since the disk was copied, and one of them leads, so the kept replica can be
    // rebuilt.
    this.kept.delete(group);
    this.giveUp((id) => id === group.replicaId, [group]);
    return false;
  }

  onContradiction(group: Group, { type, detail }: Contradiction): void {
    const { logger, groups, replicas } = this.parts;
    const { shardId, replicaId, raft } = group;
    switch (type) {
      case 'forgotten':
        if (!this.kept.has(group) || isReplaceable(group)) {
          this.condemn(this.startIds.has(replicaId) ? this.startIds : replicas.ids, `shard ${shardId}: ${detail}`, 0);
        }
        // A replica that had to be kept forces a new election. With two voters, the other one has every committed entry
        // and is elected again.
        if (!group.isRemoved) raft.leaveTerm();
        break;
      case 'twoLeaders':
        logger.error(
          { shardId, detail },
          'a member has voted twice, probably after starting from an older copy of its disk: forcing a new election. See docs/backup.md#an-older-copy-of-a-disk',
        );
        raft.leaveTerm();
        break;
      case 'leaderLacksCommitted':
        this.setAside(group, detail);
        return;
      default:
        assertNever(type);
    }
    groups.mark(group);
  }

  /**
   * Marks the replica as damaged, so that other replicas serve in its place. It may have the last copy of acknowledged
   * writes, so only an operator may have it rebuilt.
   */
  private setAside(group: Group, detail: string): void {
    const { logger, options } = this.parts;
    const { shardId } = group;
    group.hasStandIn = true;
    if (group.damage !== undefined) return;
    const advice = `\`kvctl shard rebuild ${shardId} --node ${options.nodeId}\` discards them`;
    group.damage = `it has writes that the other replicas lost: ${detail}. ${advice}`;
    const message =
      'the other replicas have lost committed writes, probably by starting from an older copy of a disk: this replica stops participating. It may have the only copy of those writes, so copy its data directory before you rebuild it';
    logger.error({ shardId, detail, advice }, message);
  }

  /** `seenMark` is the greatest log mark of this node that a peer is known to have received. */
  private condemn(ids: ReadonlySet<ReplicaId>, proof: string, seenMark: number): void {
    const { logger, groups, options, onRollback } = this.parts;
    const suspects = [...groups].filter(({ replicaId }) => ids.has(replicaId));
    const kept = suspects.filter((group) => !isReplaceable(group));
    const replaced = suspects.filter(isReplaceable);
    this.startIds = new Set();
    this.base = Math.max(firstLogMarkOf(options.incarnation), seenMark, this.logMark) + logMarksPerIncarnation;
    // A node that started without replicas has none to rebuild. Only its log mark must advance.
    if (ids.size > 0) {
      this.counters.rollbacksFound++;
      const shards = replaced.map(({ shardId }) => shardId);
      logger.error(
        { proof, shards },
        `${olderDisk}: its replicas are rebuilt from the other nodes. Keep those running until this node is ready`,
      );
      onRollback();
    }
    for (const group of kept) {
      group.isOfOlderDisk = true;
      this.kept.set(group, group.raft.configuration);
    }
    if (kept.length > 0) {
      const shards = kept.map(({ shardId }) => shardId);
      logger.error(
        { shards },
        'these shards have too few other replicas for a rebuild: they continue from the older copy of the disk, and may have lost writes (docs/backup.md#an-older-copy-of-a-disk)',
      );
    }
    this.giveUp((id) => ids.has(id) && !kept.some(({ replicaId }) => replicaId === id), replaced);
  }

  private giveUp(isLostHalf: (id: ReplicaId) => boolean, replaced: readonly Group[]): void {
    const { replicas, notebook, groups } = this.parts;
    replicas
      .condemn(replaced, isLostHalf, olderDisk)
      .then(() => notebook.noteLogMarkBase(this.base))
      .catch((error: unknown) => groups.fail(error));
  }
}
