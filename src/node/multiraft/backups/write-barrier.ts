/**
 * Gives a backup a consistent cut across shards. Writes to the shards led here are paused (`hold`), then each log gets
 * a barrier entry and writes resume (`cut`). The backup client sends `hold` to all nodes before it sends `cut`
 * (docs/internals/protocol.md, "Backups").
 *
 * Invariants:
 * 1. Between the start of a hold and its barrier, nothing that changes data is proposed to the shard. This includes
 *    client writes, transaction outcomes and the leader's own entries.
 * 2. A barrier is appended in the term of its hold, or not at all.
 * 3. No write is held for longer than `maxHoldMs`, even if the backup fails.
 */
import {
  type Clock,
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
  ownCommand,
} from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import type { LocalMap } from '../map/local-map.js';

const maxHoldMs = 1000;

type CutRequest = Extract<BackupRequest, { readonly op: 'cut' }>;

export type WriteBarrierParts = {
  readonly clock: Clock;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly options: { readonly nodeId: NodeId };
};

/** The name under which snapshot scans hold shards (`ScanPauses`). A backup's hold replaces theirs. */
export const scansCut = 'scans';

export const isHeldForBackup = (group: Group): boolean => group.isHeld && group.hold?.cut !== scansCut;

/** Whether the group is the leader of a shard that has keys, and can hold its writes. */
export function leadsData(groups: RaftGroups, { shardId, raft, leaderTerm, isRemoved, installing }: Group): boolean {
  const isInOffice = raft.isLeader && leaderTerm === raft.currentTerm;
  return shardId !== systemShardId && isInOffice && !isRemoved && !installing && !groups.isParting;
}

export function releaseHolds(groups: RaftGroups, cut: string): void {
  for (const group of groups) {
    if (group.hold?.cut !== cut) continue;
    group.hold = undefined;
    groups.mark(group);
  }
}

export class WriteBarrier {
  readonly counters = { shardsHeld: 0, shardsCut: 0 };

  constructor(private readonly parts: WriteBarrierParts) {}

  private leads(group: Group): boolean {
    return leadsData(this.parts.groups, group);
  }

  /** Pauses writes to the shards led here and returns those shards. Throws BUSY while another backup holds them. */
  hold(cut: string, forMs: number): readonly HeldShard[] {
    const led = [...this.parts.groups].filter((group) => this.leads(group));
    if (led.some((group) => isHeldForBackup(group) && group.hold?.cut !== cut)) {
      throw new RingraftError('BUSY', 'another backup is starting; retry shortly');
    }
    for (const group of led) group.hold = { cut, term: group.raft.currentTerm };
    this.counters.shardsHeld += led.length;
    this.parts.clock.after(Math.min(forMs, maxHoldMs), () => this.release(cut));
    return led.map(({ shardId, raft }) => ({ shardId, term: raft.currentTerm }));
  }

  /** Appends the barriers and returns the shards that got one. Writes resume on all held shards. */
  cut({ cut, shards, over }: CutRequest): readonly CutShard[] {
    const done: CutShard[] = [];
    for (const { shardId, term, nodeId } of shards) {
      const group = this.parts.groups.get(shardId as Group['shardId']);
      if (group === undefined || !this.isHeldFor(group, cut, term)) continue;
      group.hold = undefined;
      const barrier = this.propose(
        group,
        { cut, ...(over === undefined ? {} : { over }) },
        nodeId as NodeId | undefined,
      );
      if (barrier !== undefined) done.push(barrier);
      this.parts.groups.mark(group);
    }
    this.release(cut);
    this.counters.shardsCut += done.length;
    return done;
  }

  private isHeldFor(group: Group, cut: string, term: number): boolean {
    return group.hold?.cut === cut && group.hold.term === term && group.isHeld && this.leads(group);
  }

  private propose(group: Group, about: Omit<Barrier, 'replicaId'>, node: NodeId | undefined): CutShard | undefined {
    const { shardId, raft, nodes } = group;
    const wanted = node === undefined ? noReplica : group.voterOn(node);
    const replicaId = wanted !== noReplica && raft.isResponsive(wanted) ? wanted : group.replicaId;
    const value = encodeBarrier({ ...about, replicaId });
    const proposed = proposeOwn(this.parts, group, [
      ownCommand(CommandKind.Barrier, systemBucketId, emptyBytes, { value }),
    ]);
    const nodeId = nodes.get(replicaId) ?? this.parts.options.nodeId;
    return proposed === undefined ? undefined : { shardId, ...proposed, nodeId };
  }

  private release(cut: string): void {
    releaseHolds(this.parts.groups, cut);
  }
}
