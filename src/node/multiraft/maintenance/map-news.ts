/**
 * What the cluster map says and the state of a shard has to follow is told to the shard through its log. Nodes hear of a new map at different
 * times, and what a command finds must be the same on every replica: so the log says from which entry on it is so.
 *
 * Told again, as by the next leader, it is as if nothing was said.
 */
import { type Clock, systemShardId } from '../../../base/index.js';
import type { Command } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import type { LocalMap } from '../map/local-map.js';

const usualEveryMs = 1000;
/** Some shards were told just now: others may not have taken it. */
const soonMs = 100;

export type MapNewsParts = { readonly clock: Clock; readonly maps: LocalMap; readonly groups: RaftGroups };

export abstract class MapNews {
  private dueMs = 0;
  /** The entries that tell, while they are on their way. */
  private readonly proposed = new WeakMap<Group, { readonly term: number; readonly index: number }>();

  constructor(
    private readonly told: MapNewsParts,
    private readonly everyMs = usualEveryMs,
  ) {}

  /** Whether any shard may have to be told. */
  protected abstract get mayHaveNews(): boolean;
  /** What the shard does not know yet. */
  protected abstract newsFor(group: Group): Command[];

  /** Another one is in force. */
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
      this.dueMs = nowMs + Math.min(soonMs, this.everyMs);
    }
  }

  /** Tells a group that is led here; whether there was anything. */
  private tell(group: Group): boolean {
    const { raft } = group;
    const last = this.proposed.get(group);
    if (last?.term === raft.currentTerm && raft.appliedIndex < last.index) return false;
    const commands = this.newsFor(group);
    const proposed = commands.length === 0 ? undefined : proposeOwn(this.told, group, commands);
    if (proposed === undefined) return false;
    this.proposed.set(group, proposed);
    return true;
  }
}
