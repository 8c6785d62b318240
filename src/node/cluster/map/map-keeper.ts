/**
 * The authoritative cluster map, on the leader of the system shard. It is read once per term, and changes are applied
 * one at a time.
 *
 * Invariants:
 * 1. A change is announced only when it is durable on a majority.
 * 2. The changes of one keeper have consecutive epochs. After a write fails with an unknown outcome, the keeper accepts
 *    no more changes.
 */

import { RingraftError, type Runtime } from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import { type ClusterMap, generationOf, type MapChange, type MapRecovery } from '../../../protocol/wire/index.js';
import type { SystemShard } from '../../multiraft/index.js';
import { withFormerReplicas } from '../placement/planning.js';
import { generateIdentities } from './identities.js';
import { applyChange, assertMapInvariants } from './map-changes.js';
import {
  foundingRecords,
  historyOfRecords,
  mapOfRecords,
  maxHistoryLength,
  recordsOfChange,
  recoveryRecords,
} from './map-records.js';

/** The maximum number of shard records in one log entry. */
export const maxShardsPerChange = 256;

export type ChangeDraft = Omit<MapChange, 'epoch' | 'atMs'>;

export type MapKeeperDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly system: SystemShard;
  readonly term: number;
  /** The node's own copy of the map. */
  readonly ownMap?: () => ClusterMap;
  /** Called when a change is committed. `map` is the map after it. */
  readonly onChange: (change: MapChange, map: ClusterMap) => void;
};

export class MapKeeper {
  private pendingWork: Promise<unknown> = Promise.resolve();
  private failure: unknown;
  /** Whether this keeper has added its `MapBranch` to the map: a random mark that identifies the maps of this term. */
  private hasAddedBranchMark = false;

  private constructor(
    private readonly deps: MapKeeperDeps,
    private map: ClusterMap,
    private readonly changes: MapChange[],
  ) {}

  /**
   * Reads the map. If there is none, bootstraps the cluster with the map from `awaitFoundingMap`, which resolves with undefined
   * if this node may not do so in this term. Rejects with NOT_LEADER if the term ends.
   */
  static async open(deps: MapKeeperDeps, awaitFoundingMap: () => Promise<ClusterMap | undefined>): Promise<MapKeeper> {
    const { system, term, clock } = deps;
    const records = await system.read(term);
    const storedMap = mapOfRecords(records);
    const ownMap = deps.ownMap?.();
    if (ownMap !== undefined && generationOf(ownMap) > generationOf(storedMap ?? {}))
      return MapKeeper.openFromRecoveredMap(deps, ownMap, records);
    if (storedMap !== undefined) {
      assertMapInvariants(storedMap);
      return new MapKeeper(deps, storedMap, historyOfRecords(records).slice(-maxHistoryLength));
    }
    const foundingMap = await awaitFoundingMap();
    if (foundingMap === undefined) throw new RingraftError('NOT_FOUND', 'the system shard holds no cluster map');
    const { nodes, shards, replication } = foundingMap;
    const summary = `${pluralize(shards.length, 'shard')} of ${pluralize(replication, 'replica')} on ${nodes.map(({ id }) => id).join(', ')}`;
    const change: MapChange = { epoch: 1, atMs: clock.wallMs(), kind: 'founded', summary };
    const keeper = new MapKeeper(deps, { ...foundingMap, foundedAtMs: Math.floor(change.atMs) }, [change]);
    const { map } = keeper.completed(change);
    const batches = foundingRecords(map, change, maxShardsPerChange, [...records.keys()]);
    for (const batch of batches) await system.write(batch, term);
    keeper.map = map;
    keeper.hasAddedBranchMark = true;
    deps.onChange(change, map);
    return keeper;
  }

  /**
   * Writes a recovered map to the system shard. A forced recovery gives its map to the nodes and leaves that shard
   * unchanged. The record with the generation is written last.
   */
  private static async openFromRecoveredMap(
    deps: MapKeeperDeps,
    map: ClusterMap,
    records: ReadonlyMap<string, string>,
  ): Promise<MapKeeper> {
    const { generation, atMs, fromEpoch, survivors } = map.recovery as MapRecovery;
    const summary = `generation ${generation}: recovered by force on ${survivors.join(', ')}`;
    const change: MapChange = { epoch: map.epoch, atMs, kind: 'recovered', summary };
    const earlierChanges = historyOfRecords(records)
      .filter(({ epoch }) => epoch <= fromEpoch)
      .slice(1 - maxHistoryLength);
    for (const batch of recoveryRecords(map, change, maxShardsPerChange, records, earlierChanges))
      await deps.system.write(batch, deps.term);
    deps.onChange(change, map);
    return new MapKeeper(deps, map, [...earlierChanges, change]);
  }

  get current(): ClusterMap {
    return this.map;
  }

  /** Returns the changes before epoch `beforeEpoch`, newest first. */
  history(limit: number, beforeEpoch = Number.POSITIVE_INFINITY): readonly MapChange[] {
    return this.changes
      .filter(({ epoch }) => epoch < beforeEpoch)
      .reverse()
      .slice(0, limit);
  }

  /** Returns the change that the admin command with this id made, if it is still in the history. */
  findChangeByCommandId(orderId: string): MapChange | undefined {
    return this.changes.find((change) => change.orderId === orderId);
  }

  /**
   * Queues a change. `draft` is called with the current map when its turn comes, and returns undefined for no change.
   * Resolves with the resulting epoch once the change is committed.
   */
  change(draft: (map: ClusterMap) => ChangeDraft | undefined): Promise<number> {
    const step = this.pendingWork.then(async () => {
      if (this.failure !== undefined) throw this.failure;
      const draftedChange = draft(this.map);
      if (draftedChange === undefined) return this.map.epoch;
      return await this.commit(draftedChange);
    });
    this.pendingWork = step.catch(() => {});
    return step;
  }

  /**
   * Like `change`, for an admin command. A refusal, or a command that changes nothing, goes through no log. So it counts
   * only once the keeper has confirmed its leadership: a successor may have changed the map. Rejects with NOT_LEADER otherwise.
   */
  async command(draft: (map: ClusterMap) => ChangeDraft | undefined): Promise<number> {
    let draftedChange: ChangeDraft | undefined;
    try {
      return await this.change((map) => {
        draftedChange = draft(map);
        return draftedChange;
      });
    } finally {
      if (draftedChange === undefined) await this.deps.system.confirmLeadership(this.deps.term);
    }
  }

  /** Adds the identities that the map would lack after the change, and this keeper's branch mark. */
  private completed(draftedChange: MapChange): { readonly change: MapChange; readonly map: ClusterMap } {
    const { random } = this.deps;
    const draftedMap = applyChange(this.map, draftedChange);
    const identities = generateIdentities(draftedMap, random);
    if (identities === undefined && this.hasAddedBranchMark) return { change: draftedChange, map: draftedMap };
    const change = {
      ...draftedChange,
      ...(identities && { identities }),
      ...(!this.hasAddedBranchMark && { branchMark: random.nextU32() || 1 }),
    };
    return { change, map: applyChange(this.map, change) };
  }

  private async commit(draft: ChangeDraft): Promise<number> {
    const { clock, system, term, onChange } = this.deps;
    const epoch = this.map.epoch + 1;
    // A change of leadership only reorders replicas. Moves in flight and leaderless replicas would take a new epoch for
    // a new placement.
    const shards =
      draft.leadership !== undefined
        ? draft.shards
        : draft.shards?.map((shard) => ({ ...withFormerReplicas(this.map, shard), epoch }));
    const { change, map } = this.completed({
      ...draft,
      ...(shards === undefined ? {} : { shards }),
      epoch,
      atMs: clock.wallMs(),
    });
    try {
      await system.write(recordsOfChange(map, change), term);
    } catch (error) {
      // BUSY means that nothing was written. After any other error the outcome is unknown until a later term.
      if (!(error instanceof RingraftError && error.code === 'BUSY')) this.failure = error;
      throw error;
    }
    this.map = map;
    this.hasAddedBranchMark = true;
    this.changes.push(change);
    if (this.changes.length > maxHistoryLength) this.changes.shift();
    onChange(change, map);
    return epoch;
  }
}
