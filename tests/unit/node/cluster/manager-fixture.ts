/** A manager on a virtual clock, with fake node liveness and a fake system shard. */

import { type NodeId, type ShardId, seededRandom } from '../../../../src/base/index.js';
import type { RaftLivenessView } from '../../../../src/node/cluster/leaders/leader-mode.js';
import { Manager } from '../../../../src/node/cluster/manager.js';
import { movesInFlight } from '../../../../src/node/cluster/placement/planning.js';
import { clusterView } from '../../../../src/node/cluster/views.js';
import {
  type ClusterMap,
  type ClusterView,
  isMoving,
  type MapChange,
  type MapNode,
  type MapShard,
} from '../../../../src/protocol/wire/index.js';
import { silentLogger } from '../../../support/silent-logger.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { aReport, FakeSystem, FakeWatch, n1 } from './fake-system.js';

/** The maximum interval between two steps. */
export const stepMs = 1000;

export class Fixture {
  readonly clock = new VirtualClock();
  readonly changes: MapChange[] = [];
  readonly fatal: unknown[] = [];
  readonly system = new FakeSystem();
  onStatusRequest: (node: NodeId, shardId: ShardId) => void = () => {};
  readonly raftSight: RaftLivenessView = {
    silenceMsOf: () => 0,
    hasLostMostLeaderships: () => false,
    isUnfitToLead: () => false,
    haveLeadersJustMoved: false,
  };
  manager = undefined as unknown as Manager;

  private constructor(readonly watch: FakeWatch) {}

  static async start(map: ClusterMap, prepare: (fixture: Fixture) => void = () => {}): Promise<Fixture> {
    const fixture = new Fixture(new FakeWatch(map.nodes.map(({ id }) => id)));
    prepare(fixture);
    await fixture.begin({ ...map, epoch: 0 });
    return fixture;
  }

  /** Starts a new manager on the state that the last one left. */
  async begin(founding?: ClusterMap): Promise<void> {
    const { clock, watch: nodeWatch, system } = this;
    const deps = {
      clock,
      logger: silentLogger,
      nodeWatch,
      raftView: this.raftSight,
      bus: { maxPayloadBytes: 2 ** 20 },
      requestStatus: (node: NodeId, id: ShardId) => this.onStatusRequest(node, id),
      findHandedOff: async () => [],
      onFatal: (error: unknown) => void this.fatal.push(error),
    };
    const onChange = (change: MapChange): void => void this.changes.push(change);
    const keeping = { clock, random: seededRandom(1), system: system.shard, term: system.leaderTerm, onChange };
    this.manager = await clock.until(Manager.start(deps, keeping, async () => founding));
  }

  get map(): ClusterMap {
    return this.manager.map;
  }

  get moving(): readonly MapShard[] {
    return [this.map.system, ...this.map.shards].filter(isMoving);
  }

  shard(id: number): MapShard {
    return [this.map.system, ...this.map.shards].find((shard) => shard.id === id) as MapShard;
  }

  node(id: NodeId): MapNode {
    return this.map.nodes.find((node) => node.id === id) as MapNode;
  }

  kinds(): readonly string[] {
    return this.changes.map(({ kind }) => kind);
  }

  view(): Omit<ClusterView, 'level'> {
    return clusterView(this.manager, n1, this.watch);
  }

  settle(shards: readonly MapShard[]): void {
    this.manager.recordReports(shards.map(({ id, epoch }) => aReport(id, { epoch })));
  }

  /** Reports every move as done, as leaders would, until none is left. */
  async untilSettled(): Promise<number> {
    let max = 0;
    for (let round = 0; round < 200; round++) {
      await this.clock.advance(2 * stepMs);
      max = Math.max(max, movesInFlight(this.map));
      if (this.moving.length === 0 && this.manager.waitingMoves === 0) return max;
      this.settle(this.moving);
    }
    throw new Error('it never ends');
  }
}
