/**
 * Holds back a node whose cluster is below `lowestServedLevel` (docs/internals/data-format.md, "Feature levels"). This
 * version sends only its own messages and stamps its log entries with that level at least. A kvd that does not know
 * the level might apply them by other rules, so none may be left in the cluster, or be able to return to it.
 *
 * Invariants:
 * 1. No directory is marked until every member runs this version. Until then the node writes no record, and the kvd that
 *    wrote its data can start again.
 * 2. The node passes only when the directory of every member is marked, or when a map of its cluster has a served level,
 *    which proves the same. A marked directory alone is not enough, since the marking may have been interrupted.
 * 3. The members are those of the newest map that any node has shown. A saved map may lack a node, or list a removed one.
 * 4. The node reports its cluster to the census. If all founding nodes are empty, they would otherwise found a new one.
 */
import { isServedLevel, lowestServedLevel, type NodeId, pause, RingraftError } from '../../../base/index.js';
import { NodeCalls } from '../../../protocol/transport/index.js';
import {
  adminSubject,
  type ClusterMap,
  clusterIdOf,
  establishedMapOf,
  featureLevelOf,
  isForeignMap,
  joiningSubject,
  type MapMembers,
  mapSubject,
  type NodeResponse,
} from '../../../protocol/wire/index.js';
import { Census } from '../strays/census.js';
import { ClusterPrecedence, type StrayOptions } from '../strays/precedence.js';
import type { WithdrawalDeps } from '../strays/withdrawal.js';
import { respondWhileStarting, type StartupResponderDeps } from './startup-responder.js';
import { WaitLogger } from './wait-logger.js';

const requestIntervalMs = 200;
/** A previous kvd counts as running for this long after its response, even if another process responds under its name. */
const previousKvdRetentionMs = 1000;

export type UpgradeBarrierDeps = WithdrawalDeps & StartupResponderDeps & StrayOptions;

/** Resolves when the node may start its Raft groups with `map`. Rejects with CLOSED if `stopSignal` is aborted. */
export async function passUpgradeBarrier(deps: UpgradeBarrierDeps, map: ClusterMap): Promise<void> {
  // A directory is marked for a higher level only by a manager that has passed the barrier.
  if (isServedLevel(featureLevelOf(map)) || deps.directory.current > lowestServedLevel) return;
  await new UpgradeBarrier(deps, map).wait();
  deps.logger.info({}, 'the wait for the upgrade has ended: opening the data');
}

const membersOf = ({ epoch, nodes }: ClusterMap): MapMembers => ({ epoch, nodes: nodes.map(({ id }) => id) });

export class UpgradeBarrier {
  private readonly calls: NodeCalls;
  private readonly clusterId: string | undefined;
  private members: MapMembers;
  /** The data format of each node that runs this version, according to its latest response. */
  private readonly formats = new Map<NodeId, number>();
  private readonly previousKvdHeardMs = new Map<NodeId, number>();
  private hasSeenServedMap = false;

  constructor(
    private readonly deps: UpgradeBarrierDeps,
    private readonly map: ClusterMap,
  ) {
    this.calls = new NodeCalls(deps);
    this.clusterId = deps.directory.clusterId ?? clusterIdOf(map);
    this.members = membersOf(map);
  }

  async wait(): Promise<void> {
    const { bus, clock, directory, stopSignal, onNotServing } = this.deps;
    const waitLogger = new WaitLogger(this.deps);
    const census = new Census(bus, clock, this.map.cluster);
    const precedence = new ClusterPrecedence(census, clock, () => this.map, this.deps);
    // A founding map proves no cluster, and the other founding nodes may still have to bootstrap.
    if (this.map.epoch > 0) census.listen(() => ({ ...precedence.ownReport(), awaitsUpgrade: true }));
    const stopResponding = respondWhileStarting(this.deps, adminSubject(this.map.cluster, this.deps.nodeId), {
      founding: () => ({ founding: 'established', clusterId: this.clusterId, members: this.members }),
      waitReason: () => this.waitReason,
    });
    try {
      for (let mayMark = false; ;) {
        this.poll(mayMark);
        await pause(clock, requestIntervalMs);
        if (stopSignal?.aborted === true) throw new RingraftError('CLOSED', 'stopped while waiting for the upgrade');
        if (this.hasSeenServedMap) return;
        mayMark = this.absentNodes.length === 0;
        if (mayMark) await directory.raise(lowestServedLevel);
        if (mayMark && this.unmarkedNodes.length === 0) return;
        onNotServing?.(this.waitReason);
        waitLogger.logIfDue({}, this.waitReason);
      }
    } finally {
      onNotServing?.(undefined);
      stopResponding();
      census.close();
      this.calls.close();
    }
  }

  /** The members that are down, or run a kvd without this barrier. */
  private get absentNodes(): readonly NodeId[] {
    const { clock, nodeId } = this.deps;
    const runsPreviousKvd = (node: NodeId): boolean =>
      clock.nowMs() - (this.previousKvdHeardMs.get(node) ?? Number.NEGATIVE_INFINITY) < previousKvdRetentionMs;
    return this.members.nodes.filter((node) => runsPreviousKvd(node) || (node !== nodeId && !this.formats.has(node)));
  }

  private get unmarkedNodes(): readonly NodeId[] {
    return this.members.nodes.filter(
      (node) => node !== this.deps.nodeId && !isServedLevel(this.formats.get(node) ?? 0),
    );
  }

  /** A member that has no map, because it lost its disk or its state, can mark its directory only when it is told to. */
  private poll(marksDirectory: boolean): void {
    const { cluster } = this.map;
    const request = { op: 'founding', marksDirectory } as const;
    for (const node of this.members.nodes) {
      const onResponse = (response: NodeResponse): void => this.onNodeResponse(node, response);
      this.calls.call(adminSubject(cluster, node), request, (response) =>
        response.noResponders
          ? this.calls.call(joiningSubject(cluster, node), request, onResponse)
          : onResponse(response),
      );
    }
    this.calls.call(mapSubject(cluster), undefined, (response) => this.onMapResponse(response));
  }

  private onNodeResponse(node: NodeId, { founding, dataFormat, clusterId, members }: NodeResponse): void {
    if (typeof clusterId === 'string' && this.clusterId !== undefined && clusterId !== this.clusterId) return;
    if (founding !== undefined && dataFormat === undefined) this.previousKvdHeardMs.set(node, this.deps.clock.nowMs());
    if (dataFormat === undefined) this.formats.delete(node);
    else this.formats.set(node, dataFormat);
    if (members !== undefined) this.onMembers(members);
  }

  private onMapResponse(response: NodeResponse): void {
    const map = establishedMapOf(response);
    if (map === undefined || isForeignMap(map, this.clusterId)) return;
    this.hasSeenServedMap ||= isServedLevel(featureLevelOf(map));
    this.onMembers(membersOf(map));
  }

  private onMembers(members: MapMembers): void {
    if (members.epoch > this.members.epoch) this.members = members;
  }

  private get waitReason(): string {
    const { absentNodes, unmarkedNodes } = this;
    const { current } = this.deps.directory;
    if (absentNodes.length === 0)
      return `waiting for ${unmarkedNodes.join(', ') || 'all nodes'} to mark their data directories for the upgrade. If this lasts, check their disks`;
    const nodes = absentNodes.join(', ');
    const wayBack = isServedLevel(current) ? '' : ', or start the previous kvd here again: the data is unchanged';
    return (
      `waiting for ${nodes} to run this release: the cluster is below feature level ${lowestServedLevel}, so its data ` +
      `opens only when all its nodes do. Start this release on ${nodes} (a node that is lost for good with an empty ` +
      `data directory)${wayBack}`
    );
  }
}
