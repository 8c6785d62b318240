/**
 * Transfers leadership from a node whose space monitor reports a full disk to replicas that have free space. If none
 * has, the node stays leader to serve reads and deletes, and refuses all other writes.
 */

import type { NodeId, ReplicaId } from '../../../base/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import { TakeoverCandidates } from '../groups/takeover-candidates.js';
import { rankTransferTargets } from '../groups/transfer-targets.js';
import type { DiskSpaceMonitor } from './disk-space-monitor.js';

export type FullDiskHandlerDeps = {
  /** If absent, the disk never counts as full. */
  readonly diskSpace?: Pick<DiskSpaceMonitor, 'isFull'>;
  readonly groups: RaftGroups;
  readonly options: Pick<HostOptions, 'raft'>;
};

export class FullDiskHandler {
  /** Whether another node reports that its disk is full. */
  isDiskFullOn: (node: NodeId) => boolean = () => false;
  private wasFull = false;

  constructor(private readonly deps: FullDiskHandlerDeps) {}

  /** Whether this node's disk is full. The node then declines leadership transfers. */
  get isFull(): boolean {
    return this.deps.diskSpace?.isFull === true;
  }

  onTick(nowMs: number): void {
    const { isFull } = this;
    if (!isFull && !this.wasFull) return;
    this.wasFull = isFull;
    for (const group of this.deps.groups) {
      if (!isFull) this.resumeWrites(group);
      else if (group.raft.isLeader) this.transferLeadership(group, nowMs);
    }
  }

  private resumeWrites(group: RaftGroup): void {
    group.fullDiskPolicy = 'taken';
    group.freeSpaceCandidates = new TakeoverCandidates();
  }

  private transferLeadership(group: RaftGroup, nowMs: number): void {
    const { raft, freeSpaceCandidates, nodes } = group;
    if (freeSpaceCandidates.resetIfNewTerm(raft.currentTerm)) group.fullDiskPolicy = 'elsewhere';
    if (!freeSpaceCandidates.isTransferDue(nowMs)) return;
    const hasSpace = (id: ReplicaId): boolean => !this.isDiskFullOn(nodes.get(id) as NodeId);
    const voters = freeSpaceCandidates.untriedVoters(group).filter(hasSpace);
    const [target] = rankTransferTargets(group, voters, { readiness: 'responsive', prefersSuccessorNode: true });
    if (target === undefined) {
      group.fullDiskPolicy = voters.length > 0 ? 'elsewhere' : 'refused';
      freeSpaceCandidates.scheduleRecheck(nowMs);
      return;
    }
    group.fullDiskPolicy = 'elsewhere';
    raft.transferLeadership(target, nowMs);
    freeSpaceCandidates.recordTransfer(target, nowMs + this.deps.options.raft.electionTimeoutMs);
    this.deps.groups.markForTurn(group);
  }
}
