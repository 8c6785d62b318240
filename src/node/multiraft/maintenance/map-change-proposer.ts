/**
 * The base class for propagating a cluster map change into each shard's log. Nodes learn of a new map at different
 * times, but a command must have the same effect on every replica. A log entry therefore fixes the point from which the
 * change applies.
 *
 * These entries are idempotent, because the next leader may propose them again.
 */
import { type Clock, systemShardId } from '../../../base/index.js';
import type { Command } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import type { LocalMap } from '../map/local-map.js';

const defaultIntervalMs = 1000;
/** The delay after a round that proposed entries, since other shards may have refused theirs. */
const soonMs = 100;

export type MapChangeProposerParts = { readonly clock: Clock; readonly maps: LocalMap; readonly groups: RaftGroups };

/** `epoch` is that of the map for which the entry was proposed. */
type ProposedEntry = { readonly term: number; readonly index: number; readonly epoch: number };

export abstract class MapChangeProposer {
  private dueMs = 0;
  /** The last entry proposed to each group. No other is proposed while it is in flight. */
  private readonly proposed = new WeakMap<Group, ProposedEntry>();

  constructor(
    private readonly told: MapChangeProposerParts,
    private readonly everyMs = defaultIntervalMs,
  ) {}

  /** Whether any shard may need an entry. */
  protected abstract get mayHaveNews(): boolean;
  /** The commands for the changes that the shard has not applied yet. */
  protected abstract newsFor(group: Group): Command[];

  /** Makes the next check run at once, because the map has changed. */
  onMap(): void {
    this.dueMs = 0;
  }

  check(nowMs: number): void {
    const { groups } = this.told;
    if (!this.mayHaveNews || nowMs < this.dueMs || groups.isParting) return;
    this.dueMs = nowMs + this.everyMs;
    for (const group of groups) {
      if (group.shardId === systemShardId || !group.raft.isLeader || !this.tell(group)) continue;
      groups.mark(group);
      this.dueMs = Math.min(this.dueMs, nowMs + soonMs);
    }
  }

  /** Proposes the missing changes to a group led here. Returns whether it proposed an entry. */
  private tell(group: Group): boolean {
    const { raft } = group;
    const last = this.proposed.get(group);
    const { epoch } = this.told.maps.current;
    if (last?.term === raft.currentTerm && raft.appliedIndex < last.index) {
      // The changes of a newer map follow as soon as this entry is applied, not after a whole interval.
      if (last.epoch < epoch) this.dueMs = 0;
      return false;
    }
    const commands = this.newsFor(group);
    const proposed = commands.length === 0 ? undefined : proposeOwn(this.told, group, commands);
    if (proposed === undefined) return false;
    this.proposed.set(group, { term: proposed.term, index: proposed.index, epoch });
    return true;
  }
}
