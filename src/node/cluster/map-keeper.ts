/**
 * The authoritative cluster map, on the leader of the system shard. It is read once per term, and changes are applied
 * one at a time.
 *
 * Invariants:
 * 1. A change is announced only when it is durable on a majority.
 * 2. The changes of one keeper have consecutive epochs. After a write fails with an unknown outcome, the keeper accepts
 *    no more changes.
 */

import { type Clock, type Random, RingraftError, supports } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { type ClusterMap, generationOf, levelOf, type MapChange, type MapRecovery } from '../../protocol/wire/index.js';
import type { SystemShard } from '../multiraft/index.js';
import { drawIdentities } from './identities.js';
import { applyChange, checkMap } from './map-changes.js';
import {
  foundingRecords,
  historyOfRecords,
  keptChanges,
  mapOfRecords,
  recordsOfChange,
  recoveryRecords,
} from './map-records.js';

/** The maximum number of shard records in one log entry. */
export const shardsPerChange = 256;

export type ChangeDraft = Omit<MapChange, 'epoch' | 'atMs'>;

export type MapKeeperParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly system: SystemShard;
  readonly term: number;
  /** The node's own copy of the map. */
  readonly ownMap?: () => ClusterMap;
  /** Called when a change is committed. `map` is the map after it. */
  readonly onChange: (change: MapChange, map: ClusterMap) => void;
};

export class MapKeeper {
  private work: Promise<unknown> = Promise.resolve();
  private failure: unknown;
  /** Whether this keeper has added its `MapBranch` to the map: a random mark that identifies the maps of this term. */
  private hasBranch = false;

  private constructor(
    private readonly parts: MapKeeperParts,
    private map: ClusterMap,
    private readonly changes: MapChange[],
  ) {}

  /**
   * Reads the map. If there is none, bootstraps the cluster with the map from `mayFound`, which resolves with undefined
   * if this node may not do so in this term. Rejects with NOT_LEADER if the term ends.
   */
  static async open(parts: MapKeeperParts, mayFound: () => Promise<ClusterMap | undefined>): Promise<MapKeeper> {
    const { system, term, clock } = parts;
    const records = await system.read(term);
    const known = mapOfRecords(records);
    const own = parts.ownMap?.();
    if (own !== undefined && generationOf(own) > generationOf(known ?? {}))
      return MapKeeper.recover(parts, own, records);
    if (known !== undefined) {
      checkMap(known);
      return new MapKeeper(parts, known, historyOfRecords(records).slice(-keptChanges));
    }
    const founding = await mayFound();
    if (founding === undefined) throw new RingraftError('NOT_FOUND', 'the system shard holds no cluster map');
    const founded = founding.foundingId === undefined ? {} : { foundedAtMs: Math.floor(clock.wallMs()) };
    const map: ClusterMap = { ...founding, ...founded, epoch: 1 };
    checkMap(map);
    const { nodes, shards } = map;
    const summary = `${counted(shards.length, 'shard')} of ${counted(map.replication, 'replica')} on ${nodes.map(({ id }) => id).join(', ')}`;
    const change: MapChange = { epoch: 1, atMs: clock.wallMs(), kind: 'founded', summary };
    const portions = foundingRecords(map, change, shardsPerChange, [...records.keys()]);
    for (const portion of portions) await system.write(portion, term);
    parts.onChange(change, map);
    return new MapKeeper(parts, map, [change]);
  }

  /**
   * Writes a recovered map to the system shard. A forced recovery gives its map to the nodes and leaves that shard
   * unchanged. The record with the generation is written last.
   */
  private static async recover(
    parts: MapKeeperParts,
    map: ClusterMap,
    records: ReadonlyMap<string, string>,
  ): Promise<MapKeeper> {
    const { generation, atMs, fromEpoch, survivors } = map.recovery as MapRecovery;
    const summary = `generation ${generation}: recovered by force on ${survivors.join(', ')}`;
    const change: MapChange = { epoch: map.epoch, atMs, kind: 'recovered', summary };
    const before = historyOfRecords(records)
      .filter(({ epoch }) => epoch <= fromEpoch)
      .slice(1 - keptChanges);
    for (const portion of recoveryRecords(map, change, shardsPerChange, records, before))
      await parts.system.write(portion, parts.term);
    parts.onChange(change, map);
    return new MapKeeper(parts, map, [...before, change]);
  }

  get current(): ClusterMap {
    return this.map;
  }

  /** Returns the changes before epoch `before`, newest first. */
  history(limit: number, before = Number.POSITIVE_INFINITY): readonly MapChange[] {
    return this.changes
      .filter(({ epoch }) => epoch < before)
      .reverse()
      .slice(0, limit);
  }

  /** Returns the change that the admin command with this id made, if it is still in the history. */
  changeOf(orderId: string): MapChange | undefined {
    return this.changes.find((change) => change.orderId === orderId);
  }

  /**
   * Queues a change. `draft` is called with the current map when its turn comes, and returns undefined for no change.
   * Resolves with the resulting epoch once the change is committed.
   */
  change(draft: (map: ClusterMap) => ChangeDraft | undefined): Promise<number> {
    const step = this.work.then(async () => {
      if (this.failure !== undefined) throw this.failure;
      const drafted = draft(this.map);
      if (drafted === undefined) return this.map.epoch;
      return await this.commit(drafted);
    });
    this.work = step.catch(() => {});
    return step;
  }

  private async commit(draft: ChangeDraft): Promise<number> {
    const { clock, random, system, term, onChange } = this.parts;
    const epoch = this.map.epoch + 1;
    // A change of leadership only reorders replicas. Moves in flight and leaderless replicas would take a new epoch for
    // a new placement.
    const shards = draft.leadership !== undefined ? draft.shards : draft.shards?.map((shard) => ({ ...shard, epoch }));
    const drafted: MapChange = { ...draft, ...(shards === undefined ? {} : { shards }), epoch, atMs: clock.wallMs() };
    const draftedMap = applyChange(this.map, drafted);
    const identities = drawIdentities(draftedMap, random);
    const identified = identities === undefined ? drafted : { ...drafted, identities };
    const beginsBranch = !this.hasBranch && supports(levelOf(draftedMap), 'lineage');
    const change = beginsBranch ? { ...identified, branchMark: random.nextU32() || 1 } : identified;
    const map = change === drafted ? draftedMap : applyChange(this.map, change);
    // Below the level of `orderIds`, the command id is kept only in this manager's memory.
    const { orderId: _, ...anonymous } = change;
    const stored = supports(levelOf(map), 'orderIds') ? change : anonymous;
    try {
      await system.write(recordsOfChange(map, stored), term);
    } catch (error) {
      // BUSY means that nothing was written. After any other error the outcome is unknown until a later term.
      if (!(error instanceof RingraftError && error.code === 'BUSY')) this.failure = error;
      throw error;
    }
    this.map = map;
    this.hasBranch ||= beginsBranch;
    this.changes.push(change);
    if (this.changes.length > keptChanges) this.changes.shift();
    onChange(stored, map);
    return epoch;
  }
}
