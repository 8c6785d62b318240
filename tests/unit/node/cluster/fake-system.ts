/**
 * Fakes of the manager's dependencies, without consensus: records in a map whose writes a test may fail, node liveness
 * that a test sets, and a host that only follows the cluster map.
 */
import { type NodeId, nodeId, RingraftError, type ShardId, shardId } from '../../../../src/base/index.js';
import type { NodeLiveness, NodeWatch } from '../../../../src/node/cluster/node-watch.js';
import { type Host, LocalMap, type SystemRecord, type SystemShard } from '../../../../src/node/multiraft/index.js';
import { fixedDirectoryLevel } from '../../../../src/node/multiraft/replicas/directory-level.js';
import { equalArcs } from '../../../../src/protocol/ring/index.js';
import type { ClusterMap, Liveness, MapShard, NodeFacts, ShardReport } from '../../../../src/protocol/wire/index.js';
import { aClusterMap, aMapShard } from '../../../support/builders/maps.js';

export const [n1, n2, n3, n4, n5] = ['n1', 'n2', 'n3', 'n4', 'n5'].map(nodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];

/** The feature levels of the manager's node. */
export const ownLevels = { directoryLevel: fixedDirectoryLevel };

/** The marks of a data directory, in memory. */
export function aDirectory(current = 1, clusterId?: string) {
  const directory = {
    current,
    clusterId,
    async raise(level: number) {
      directory.current = Math.max(directory.current, level);
    },
    async recordClusterId(id: string) {
      directory.clusterId = id;
    },
  };
  return directory;
}

export const notLeader = (): RingraftError => new RingraftError('NOT_LEADER', 'not any more', { happened: 'unknown' });
export const busy = (): RingraftError => new RingraftError('BUSY', 'not now');

export class FakeSystem {
  readonly records = new Map<string, string>();
  /** The records of each write, in order. */
  readonly writes: (readonly SystemRecord[])[] = [];
  leaderTerm = 1;
  hasRecords = false;
  /** The outcomes of the next writes. When the list is empty, writes succeed. */
  readonly fates: (RingraftError | 'ok')[] = [];

  get shard(): SystemShard {
    return this as unknown as SystemShard;
  }

  async write(records: readonly SystemRecord[], term: number): Promise<void> {
    if (term !== this.leaderTerm) throw notLeader();
    const outcome = this.fates.shift() ?? 'ok';
    if (outcome !== 'ok') throw outcome;
    this.writes.push(records);
    this.hasRecords = true;
    for (const { key, value } of records) {
      if (value === undefined) this.records.delete(key);
      else this.records.set(key, value);
    }
  }

  async confirmLeadership(term: number): Promise<void> {
    if (term !== this.leaderTerm) throw notLeader();
  }

  /** Rises with each write. */
  get appliedIndex(): number {
    return this.writes.length;
  }

  async readLocal(key: string): Promise<string | undefined> {
    return this.records.get(key);
  }

  async read(term: number): Promise<ReadonlyMap<string, string>> {
    if (term !== this.leaderTerm) throw notLeader();
    return new Map([...this.records].sort());
  }
}

const usualFacts: NodeFacts = {
  version: '0',
  zone: 'z',
  weight: 1,
  groups: 0,
  leaders: 0,
  diskFreeBytes: null,
  diskUsedBytes: null,
  mapEpoch: 1,
  startedAtMs: 0,
};

export class FakeWatch implements NodeWatch {
  private readonly sights = new Map<NodeId, NodeLiveness>();

  /** All nodes start alive. */
  constructor(nodes: readonly NodeId[]) {
    for (const node of nodes) this.see(node, 'alive');
  }

  see(node: NodeId, state: Liveness, durationMs = 0, disk: Partial<NodeFacts> = {}): void {
    const metadata = state === 'unknown' ? undefined : { ...usualFacts, ...disk };
    this.sights.set(node, { state, durationMs, lastHeardAgoMs: state === 'unknown' ? null : durationMs, metadata });
  }

  livenessOf(node: NodeId): NodeLiveness {
    return this.sights.get(node) ?? { state: 'unknown', durationMs: 0, lastHeardAgoMs: null, metadata: undefined };
  }
}

/** A host that follows maps as the real one does, but has no replicas. */
export function fakeHost(
  map: ClusterMap,
  systemShard: FakeSystem,
  slowDisks: Host['slowDisks'] = [],
): { readonly host: Host; readonly adopted: ClusterMap[] } {
  const localMap = new LocalMap(map);
  const adopted: ClusterMap[] = [];
  const adoptMap = (next: ClusterMap): boolean => {
    if (!localMap.adopt(next)) return false;
    adopted.push(next);
    return true;
  };
  return { host: { localMap, systemShard, adoptMap, confirmMap: adoptMap, slowDisks } as unknown as Host, adopted };
}

/** `count` shards, with replicas assigned to the nodes round-robin. */
export function spreadShards(count: number, nodes: readonly NodeId[], replication = 3): readonly MapShard[] {
  return equalArcs(count).map(({ shardId: id, start, end }, at) => {
    const homes = Array.from({ length: replication }, (_, step) => nodes[(at + step) % nodes.length] as NodeId);
    return aMapShard({ id, arcStart: start, arcEnd: end }, homes);
  });
}

export const aMap = (shards: number, nodes: readonly NodeId[], fields: Partial<ClusterMap> = {}): ClusterMap =>
  aClusterMap(nodes, spreadShards(shards, nodes), fields);

export const aReport = (id: number, fields: Partial<ShardReport> = {}): ShardReport => ({
  shardId: shardId(id) as ShardId,
  epoch: 1,
  term: 1,
  phase: 'settled',
  missing: [],
  matchIndex: 0,
  lastIndex: 0,
  ...fields,
});

export const homesIn = (map: ClusterMap, id: number): readonly NodeId[] =>
  ([map.system, ...map.shards].find((shard) => shard.id === id)?.replicas ?? []).map(({ nodeId: home }) => home);

/** The map in which this shard is moving to other nodes. */
export function moving(map: ClusterMap, id: number, homes: readonly NodeId[], leaving: readonly NodeId[]): ClusterMap {
  const change = (shard: MapShard): MapShard =>
    shard.id === id ? { ...shard, replicas: homes.map((home) => ({ nodeId: home })), leaving } : shard;
  return { ...map, system: change(map.system), shards: map.shards.map(change) };
}
