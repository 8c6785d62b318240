/**
 * Keeps a node's copy of the cluster map up to date. It applies the changes that the manager announces, and fetches the
 * whole map from another node if it missed one.
 *
 * Invariants:
 * 1. An adopted map is saved soon, so that a restart begins from it.
 * 2. A change that arrives before the map it applies to is buffered until that map is here, because the node may be
 *    partitioned before it can fetch again.
 * 3. A change is applied only if it names this node's cluster id, or if neither has one.
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import { messageOf, type NodeId, RingraftError, type Timer } from '../../../base/index.js';
import {
  type BusMessage,
  type BusRuntime,
  type BusSubscription,
  NodeCalls,
} from '../../../protocol/transport/index.js';
import {
  adminSubject,
  type ClusterMap,
  establishedMapOf,
  type MapChange,
  managerSubject,
  mapChangeSubject,
  mapSubject,
  type NodeResponse,
  withNormalizedBuckets,
  withPartJoining,
} from '../../../protocol/wire/index.js';
import type { Host } from '../../multiraft/index.js';
import { applyChange, assertMapInvariants } from './map-changes.js';

const fetchIntervalMs = 500;
const managerPollIntervalMs = 500;
const maxEarlyChanges = 64;

export type MapSubscriberDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly host: Host;
  readonly cluster: string;
  /** Names no start, so that a node can fetch the map before its Raft envelopes have reached any peer. */
  readonly inbox?: string;
  readonly onFatal: (error: unknown) => void;
};

export const encodeSavedMap = (map: ClusterMap): Buffer => gzipSync(JSON.stringify(map));

/** Throws CORRUPT. */
export function decodeSavedMap(bytes: Buffer): ClusterMap {
  try {
    return withNormalizedBuckets(JSON.parse(gunzipSync(bytes).toString()) as ClusterMap);
  } catch (cause) {
    throw new RingraftError(
      'CORRUPT',
      'the cluster map in the data directory is damaged. Start the node with an empty directory if other nodes have its data',
      { cause, fields: { hasAdvice: true } },
    );
  }
}

export class MapSubscriber {
  private readonly calls: NodeCalls;
  private subscription: BusSubscription | undefined;
  /** Changes that arrived too early, keyed by epoch, in arrival order. */
  private readonly earlyChanges = new Map<number, MapChange>();
  /** The manager has sent its map in this incarnation. */
  hasMapFromManager = false;
  private retryTimer: Timer | undefined;
  private nextFetchMs = Number.NEGATIVE_INFINITY;
  private stopped = false;

  constructor(private readonly deps: MapSubscriberDeps) {
    this.calls = new NodeCalls(deps, 'client', deps.inbox);
  }

  private get map(): ClusterMap {
    return this.deps.host.localMap.current;
  }

  private get epoch(): number {
    return this.map.epoch;
  }

  start(): void {
    const { bus, cluster } = this.deps;
    this.subscription = bus.subscribe(
      'client',
      mapChangeSubject(cluster),
      withPartJoining((message) => this.receiveChange(message)),
    );
    this.pollManager();
  }

  stop(): void {
    this.stopped = true;
    this.retryTimer?.cancel();
    this.calls.close();
    this.subscription?.unsubscribe();
  }

  /** Requests the manager's map until it arrives. A saved map may be stale, and a founding map is not committed yet. */
  private pollManager(): void {
    if (this.stopped || this.hasMapFromManager) return;
    this.fetchFromManager();
    this.retryTimer = this.deps.clock.after(managerPollIntervalMs, () => {
      // A node whose map has no cluster id yet cannot hear its peers, which may need it to elect a manager.
      if (!this.hasMapFromManager && this.deps.host.localMap.clusterId === undefined) this.fetchFromAnyNode();
      this.pollManager();
    });
  }

  private fetchFromManager(): void {
    this.calls.call(managerSubject(this.deps.cluster), { op: 'map' }, (response) => this.receiveMap(response, true));
  }

  /** Called when the node has adopted a newer map from any source. */
  onMap(): void {
    this.save();
  }

  /** Called when another node reports its map epoch. Fetches its map if that is newer. */
  onPeerEpoch(epoch: number, from: NodeId): void {
    const { clock, cluster } = this.deps;
    const nowMs = clock.nowMs();
    if (epoch <= this.epoch || nowMs < this.nextFetchMs) return;
    this.nextFetchMs = nowMs + fetchIntervalMs;
    this.calls.call(adminSubject(cluster, from), { op: 'map' }, (response) => this.receiveMap(response));
  }

  private receiveChange({ payload }: BusMessage): void {
    try {
      const { clusterId, ...change } = JSON.parse(payload.toString()) as MapChange & { readonly clusterId?: string };
      if (!Number.isSafeInteger(change.epoch) || change.epoch <= this.epoch) return;
      const ownClusterId = this.deps.host.localMap.clusterId;
      if (clusterId !== ownClusterId) {
        // Only the whole map can tell, if this node has no id yet.
        if (ownClusterId === undefined) this.fetchFromManager();
        return;
      }
      if (change.kind !== 'founded') this.bufferChange(change);
      this.applyBuffered();
      if (change.epoch <= this.epoch) return;
    } catch (error) {
      this.logDroppedChange(error);
    }
    this.fetchFromAnyNode();
  }

  private bufferChange(change: MapChange): void {
    this.earlyChanges.set(change.epoch, change);
    const [oldestEpoch] = this.earlyChanges.keys();
    if (this.earlyChanges.size > maxEarlyChanges) this.earlyChanges.delete(oldestEpoch as number);
  }

  /** Applies the buffered changes that follow the current map, in order. */
  private applyBuffered(): void {
    for (
      let change = this.earlyChanges.get(this.epoch + 1);
      change !== undefined;
      change = this.earlyChanges.get(this.epoch + 1)
    ) {
      this.earlyChanges.delete(change.epoch);
      try {
        this.adopt(applyChange(this.map, change));
      } catch (error) {
        this.logDroppedChange(error);
      }
    }
    for (const epoch of this.earlyChanges.keys()) if (epoch <= this.epoch) this.earlyChanges.delete(epoch);
  }

  /** Whatever the cause, fetching the whole map resolves it. */
  private logDroppedChange(error: unknown): void {
    this.deps.logger.warn(
      { error: messageOf(error) },
      'dropped an invalid cluster map change: the node fetches the whole map instead; no action is needed',
    );
  }

  /** Requests the map from any node, rate-limited. That node may have nothing newer either. */
  private fetchFromAnyNode(): void {
    const { clock, cluster } = this.deps;
    const nowMs = clock.nowMs();
    if (nowMs < this.nextFetchMs) return;
    this.nextFetchMs = nowMs + fetchIntervalMs;
    this.calls.call(mapSubject(cluster), undefined, (response) => this.receiveMap(response));
  }

  private receiveMap(response: NodeResponse, isFromManager = false): void {
    if (response.problem !== undefined) this.logDroppedMap(`the response ${response.problem}`);
    const map = establishedMapOf(response);
    try {
      if (map === undefined || this.deps.host.localMap.isFromOtherCluster(map)) return;
      assertMapInvariants(map);
      this.adopt(map, isFromManager);
      this.applyBuffered();
    } catch (error) {
      this.logDroppedMap(messageOf(error));
    }
  }

  private logDroppedMap(error: string): void {
    this.deps.logger.warn(
      { error },
      'dropped an invalid cluster map: the node keeps its current map; if this recurs, check what else publishes on the subjects of the cluster',
    );
  }

  private adopt(map: ClusterMap, isFromManager = false): void {
    const { host } = this.deps;
    try {
      if (isFromManager) {
        host.confirmMap(map);
        this.hasMapFromManager = true;
      } else host.adoptMap(map);
    } catch (error) {
      this.deps.onFatal(error);
    }
  }

  /** Persists the map for the next start. */
  private save(): void {
    this.deps.host.saveMap().catch((error: unknown) => this.deps.onFatal(error));
  }
}
