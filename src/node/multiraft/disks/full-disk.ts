/**
 * Transfers leadership from a node whose disk is full to replicas that have free space. If none has, the node stays
 * leader to serve reads and deletes, and refuses all other writes.
 */

import type { NodeId, ReplicaId } from '../../../base/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import { TakeoverCandidates } from '../groups/takeover-candidates.js';
import { heirFirst } from '../replicas/balance.js';
import type { DiskSpaceMonitor } from './disk-space-monitor.js';

export type FullDiskParts = {
  /** If absent, the disk never counts as full. */
  readonly diskSpace?: Pick<DiskSpaceMonitor, 'isFull'>;
  readonly groups: RaftGroups;
  readonly options: Pick<HostOptions, 'raft'>;
};

export class FullDisk {
  /** Whether another node reports that its disk is full. */
  isFullOn: (node: NodeId) => boolean = () => false;
  private wasFull = false;

  constructor(private readonly parts: FullDiskParts) {}

  /** Whether this node's disk is full. The node then declines leadership transfers. */
  get isFull(): boolean {
    return this.parts.diskSpace?.isFull === true;
  }

  check(nowMs: number): void {
    const { isFull } = this;
    if (!isFull && !this.wasFull) return;
    this.wasFull = isFull;
    for (const group of this.parts.groups) {
      if (!isFull) this.welcome(group);
      else if (group.raft.isLeader) this.relieve(group, nowMs);
    }
  }

  private welcome(group: Group): void {
    group.whileFull = 'taken';
    group.roomier = new TakeoverCandidates();
  }

  private relieve(group: Group, nowMs: number): void {
    const { raft, roomier, nodes } = group;
    if (roomier.isNew(raft.currentTerm)) group.whileFull = 'elsewhere';
    if (!roomier.isDue(nowMs)) return;
    const hasSpace = (id: ReplicaId): boolean => !this.isFullOn(nodes.get(id) as NodeId);
    const next = heirFirst(group, roomier.candidates(group)).find(hasSpace);
    if (next === undefined) {
      group.whileFull = roomier.expected(group).some(hasSpace) ? 'elsewhere' : 'refused';
      roomier.lookAgain(nowMs);
      return;
    }
    group.whileFull = 'elsewhere';
    raft.transferLeadership(next, nowMs);
    roomier.noteAsked(next, nowMs + this.parts.options.raft.electionTimeoutMs);
    this.parts.groups.mark(group);
  }
}
