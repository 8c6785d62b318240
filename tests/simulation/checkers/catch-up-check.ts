/**
 * Checks that repair converges: a replica that has installed a snapshot catches up without another one from the same leader. It
 * watches only the followers, and knows nothing of how a leader keeps its log.
 */
import type { RaftGroup } from '../../../src/node/multiraft/groups/group.js';
import type { DiskSpaceMonitor, Host } from '../../../src/node/multiraft/index.js';
import { minCaughtUpMs } from '../../../src/node/multiraft/snapshots/log-retention.js';
import { type RaftChecks, Violation } from './raft-checks.js';

/** A leader that is low on space may release its log. This is longer than any transfer of a random run. */
const lowSpaceGraceMs = 20_000;

type Installation = { readonly index: number; readonly term: number; readonly atMs: number };

export class CatchUpCheck {
  /** The last installation of each replica that has not caught up since. */
  private readonly lastInstallations = new WeakMap<RaftGroup, Installation>();
  private lastLowSpaceMs = Number.NEGATIVE_INFINITY;

  observe(node: string, host: Host, diskSpace: DiskSpaceMonitor | undefined, checks: RaftChecks, nowMs: number): void {
    if (diskSpace?.state !== 'roomy') this.lastLowSpaceMs = nowMs;
    for (const group of host.replicas()) {
      const { raft, shardId } = group;
      if (raft.isInstallingSnapshot) this.recordInstallation(node, group, nowMs);
      else if (this.lastInstallations.has(group) && raft.lastIndex >= checks.committedIndex(shardId))
        this.lastInstallations.delete(group);
    }
  }

  private recordInstallation(node: string, group: RaftGroup, atMs: number): void {
    const { firstIndex, currentTerm: term } = group.raft;
    const index = firstIndex - 1;
    const previous = this.lastInstallations.get(group);
    if (previous?.index === index) return;
    this.lastInstallations.set(group, { index, term, atMs });
    // The leader's clock may run fast, so only half of its shortest time limit counts.
    if (previous?.term !== term || atMs - previous.atMs > minCaughtUpMs / 2) return;
    if (atMs - this.lastLowSpaceMs < lowSpaceGraceMs) return;
    throw new Violation(
      'catch-up',
      `${node} shard ${group.shardId}: the snapshot at ${previous.index} is followed by one at ${index}, both in term ${term}`,
    );
  }
}
