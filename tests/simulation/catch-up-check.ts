/**
 * Checks that repair converges: a replica that has installed a snapshot catches up without another one from the same leader. It
 * watches only the followers, and knows nothing of how a leader keeps its log.
 */
import type { Group } from '../../src/node/multiraft/groups/group.js';
import type { DiskSpaceMonitor, Host } from '../../src/node/multiraft/index.js';
import { probationMs } from '../../src/node/multiraft/snapshots/log-retention.js';
import { type Checks, Violation } from './checks.js';

/** A leader that is low on space may release its log. This is longer than any transfer of a random run. */
const lowSpaceExcuseMs = 20_000;

type Installation = { readonly index: number; readonly term: number; readonly atMs: number };

export class CatchUpCheck {
  /** The last installation of each replica that has not caught up since. */
  private readonly pending = new WeakMap<Group, Installation>();
  private lowOnSpaceMs = Number.NEGATIVE_INFINITY;

  observe(node: string, host: Host, diskSpace: DiskSpaceMonitor | undefined, checks: Checks, nowMs: number): void {
    if (diskSpace?.state !== 'roomy') this.lowOnSpaceMs = nowMs;
    for (const group of host.replicas()) {
      const { raft, shardId } = group;
      if (raft.isRestoring) this.noteInstallation(node, group, nowMs);
      else if (this.pending.has(group) && raft.lastIndex >= checks.committedIndex(shardId)) this.pending.delete(group);
    }
  }

  private noteInstallation(node: string, group: Group, atMs: number): void {
    const { firstIndex, currentTerm: term } = group.raft;
    const index = firstIndex - 1;
    const earlier = this.pending.get(group);
    if (earlier?.index === index) return;
    this.pending.set(group, { index, term, atMs });
    // The leader's clock may run fast, so only half of its shortest time limit counts.
    if (earlier?.term !== term || atMs - earlier.atMs > probationMs / 2) return;
    if (atMs - this.lowOnSpaceMs < lowSpaceExcuseMs) return;
    throw new Violation(
      'catch-up',
      `${node} shard ${group.shardId}: the snapshot at ${earlier.index} is followed by one at ${index}, both in term ${term}`,
    );
  }
}
