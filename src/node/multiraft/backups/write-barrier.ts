/**
 * Gives a backup a consistent cut across shards. Writes to the shards led here are paused (`hold`), then each log gets
 * a barrier entry and writes resume (`cut`). The backup client sends `hold` to all nodes before it sends `cut`
 * (docs/internals/protocol.md, "Backups").
 *
 * Invariants:
 * 1. Between the start of a hold and its barrier, nothing that changes data is proposed to the shard. This includes
 *    client writes, transaction outcomes and the leader's own entries.
 * 2. A barrier is appended in the term of its hold, or not at all.
 * 3. No write is held for longer than `maxWritePauseMs`, even if the backup fails.
 */
import {
  emptyBytes,
  type NodeId,
  noReplica,
  RingraftError,
  systemBucketId,
  systemShardId,
} from '../../../base/index.js';
import {
  type BackupRequest,
  type Barrier,
  CommandKind,
  type CutShard,
  encodeBarrier,
  type HeldShard,
  internalCommand,
} from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeInternal } from '../groups/internal-proposals.js';

const maxWritePauseMs = 1000;

type CutRequest = Extract<BackupRequest, { readonly op: 'cut' }>;

/** The name under which snapshot scans hold shards (`ScanWritePauses`). A backup's hold replaces theirs. */
export const scanHoldId = 'scans';

export const isPausedForBackup = (group: RaftGroup): boolean =>
  group.areWritesPaused && group.writePause?.cut !== scanHoldId;

/** Whether the group is the leader of a shard that has keys, and can hold its writes. */
export function leadsDataShard(
  groups: RaftGroups,
  { shardId, raft, leaderTerm, isRemoved, isInstallingSnapshot }: RaftGroup,
): boolean {
  const isEstablishedLeader = raft.isLeader && leaderTerm === raft.currentTerm;
  return (
    shardId !== systemShardId && isEstablishedLeader && !isRemoved && !isInstallingSnapshot && !groups.isShuttingDown
  );
}

export function resumePausedWrites(groups: RaftGroups, cut: string): void {
  for (const group of groups) {
    if (group.writePause?.cut !== cut) continue;
    group.writePause = undefined;
    groups.markForTurn(group);
  }
}

export class WriteBarrier {
  readonly counters = { shardsHeld: 0, shardsCut: 0 };

  constructor(private readonly deps: HostContext) {}

  private leads(group: RaftGroup): boolean {
    return leadsDataShard(this.deps.groups, group);
  }

  /** Pauses writes to the shards led here and returns those shards. Throws BUSY while another backup holds them. */
  hold(cut: string, durationMs: number): readonly HeldShard[] {
    const ledGroups = [...this.deps.groups].filter((group) => this.leads(group));
    if (ledGroups.some((group) => isPausedForBackup(group) && group.writePause?.cut !== cut)) {
      throw new RingraftError('BUSY', 'another backup is starting; retry shortly');
    }
    for (const group of ledGroups) group.writePause = { cut, term: group.raft.currentTerm };
    this.counters.shardsHeld += ledGroups.length;
    this.deps.clock.after(Math.min(durationMs, maxWritePauseMs), () => this.release(cut));
    return ledGroups.map(({ shardId, raft }) => ({ shardId, term: raft.currentTerm }));
  }

  /** Appends the barriers and returns the shards that got one. Writes resume on all held shards. */
  appendBarriers({ cut, shards, over }: CutRequest): readonly CutShard[] {
    const cutShards: CutShard[] = [];
    for (const { shardId, term, nodeId } of shards) {
      const group = this.deps.groups.get(shardId as RaftGroup['shardId']);
      if (group === undefined || !this.isPausedFor(group, cut, term)) continue;
      group.writePause = undefined;
      const barrier = this.proposeBarrier(
        group,
        { cut, ...(over === undefined ? {} : { over }) },
        nodeId as NodeId | undefined,
      );
      if (barrier !== undefined) cutShards.push(barrier);
      this.deps.groups.markForTurn(group);
    }
    this.release(cut);
    this.counters.shardsCut += cutShards.length;
    return cutShards;
  }

  private isPausedFor(group: RaftGroup, cut: string, term: number): boolean {
    return (
      group.writePause?.cut === cut && group.writePause.term === term && group.areWritesPaused && this.leads(group)
    );
  }

  private proposeBarrier(
    group: RaftGroup,
    barrierFields: Omit<Barrier, 'replicaId'>,
    node: NodeId | undefined,
  ): CutShard | undefined {
    const { shardId, raft, nodes } = group;
    const preferredReplicaId = node === undefined ? noReplica : group.voterOn(node);
    const replicaId =
      preferredReplicaId !== noReplica && raft.isResponsive(preferredReplicaId) ? preferredReplicaId : group.replicaId;
    const value = encodeBarrier({ ...barrierFields, replicaId });
    const position = proposeInternal(this.deps, group, [
      internalCommand(CommandKind.Barrier, systemBucketId, emptyBytes, { value }),
    ]);
    const nodeId = nodes.get(replicaId) ?? this.deps.options.nodeId;
    return position === undefined ? undefined : { shardId, ...position, nodeId };
  }

  private release(cut: string): void {
    resumePausedWrites(this.deps.groups, cut);
  }
}
