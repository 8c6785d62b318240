/**
 * The base class for propagating a cluster map change into each shard's log. Nodes learn of a new map at different
 * times, but a command must have the same effect on every replica. A log entry therefore fixes the point from which the
 * change applies.
 *
 * These entries are idempotent, because the next leader may propose them again.
 */
import { systemShardId } from '../../../base/index.js';
import type { LogCommand } from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { proposeInternal } from '../groups/internal-proposals.js';

const defaultIntervalMs = 1000;
/** The delay after a round that proposed entries, since other shards may have refused theirs. */
const retryDelayMs = 100;

/** `epoch` is that of the map for which the entry was proposed. */
type ProposedEntry = { readonly term: number; readonly index: number; readonly epoch: number };

export abstract class MapChangeProposer {
  private dueMs = 0;
  /** The last entry proposed to each group. No other is proposed while it is in flight. */
  private readonly lastProposals = new WeakMap<RaftGroup, ProposedEntry>();

  constructor(
    protected readonly deps: HostContext,
    private readonly intervalMs = defaultIntervalMs,
  ) {}

  /** Whether any shard may need an entry. */
  protected abstract get mayHaveChanges(): boolean;
  /** The commands for the changes that the shard has not applied yet. */
  protected abstract commandsFor(group: RaftGroup): LogCommand[];

  /** Makes the next check run at once, because the map has changed. */
  onMap(): void {
    this.dueMs = 0;
  }

  onTick(nowMs: number): void {
    const { groups } = this.deps;
    if (!this.mayHaveChanges || nowMs < this.dueMs || groups.isShuttingDown) return;
    this.dueMs = nowMs + this.intervalMs;
    for (const group of groups) {
      if (group.shardId === systemShardId || !group.raft.isLeader || !this.proposeChanges(group)) continue;
      groups.markForTurn(group);
      this.dueMs = Math.min(this.dueMs, nowMs + retryDelayMs);
    }
  }

  /** Proposes the missing changes to a group led here. Returns whether it proposed an entry. */
  private proposeChanges(group: RaftGroup): boolean {
    const { raft } = group;
    const lastProposal = this.lastProposals.get(group);
    const { epoch } = this.deps.localMap.current;
    if (lastProposal?.term === raft.currentTerm && raft.appliedIndex < lastProposal.index) {
      // The changes of a newer map follow as soon as this entry is applied, not after a whole interval.
      if (lastProposal.epoch < epoch) this.dueMs = 0;
      return false;
    }
    const commands = this.commandsFor(group);
    const position = commands.length === 0 ? undefined : proposeInternal(this.deps, group, commands);
    if (position === undefined) return false;
    this.lastProposals.set(group, { term: position.term, index: position.index, epoch });
    return true;
  }
}
