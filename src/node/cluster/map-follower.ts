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
import {
  type Clock,
  emptyBytes,
  type Logger,
  messageOf,
  type NodeId,
  RingraftError,
  type Timer,
} from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  joiningParts,
  type ManagerRequest,
  type MapChange,
  managerSubject,
  mapChangeSubject,
  mapSubject,
  withWholeBuckets,
} from '../../protocol/wire/index.js';
import type { Host } from '../multiraft/index.js';
import { applyChange, checkMap } from './map-changes.js';

const fetchEveryMs = 500;
const askEveryMs = 500;
const maxEarlyChanges = 64;

export type MapFollowerParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly host: Host;
  readonly cluster: string;
  readonly onFatal: (error: unknown) => void;
};

export const encodeSavedMap = (map: ClusterMap): Buffer => gzipSync(JSON.stringify(map));

/** Throws CORRUPT. */
export function decodeSavedMap(bytes: Buffer): ClusterMap {
  try {
    return withWholeBuckets(JSON.parse(gunzipSync(bytes).toString()) as ClusterMap);
  } catch (cause) {
    throw new RingraftError(
      'CORRUPT',
      'the cluster map in the data directory is damaged. Start the node with an empty directory if other nodes have its data',
      { cause, fields: { hasAdvice: true } },
    );
  }
}

export class MapFollower {
  private readonly subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  /** Changes that arrived too early, keyed by epoch, in arrival order. */
  private readonly early = new Map<number, MapChange>();
  /** The manager has sent its map in this incarnation. */
  isConfirmed = false;
  private asker: Timer | undefined;
  private nextFetchMs = Number.NEGATIVE_INFINITY;
  private stopped = false;

  constructor(private readonly parts: MapFollowerParts) {
    this.inbox = parts.bus.newInbox();
  }

  private get map(): ClusterMap {
    return this.parts.host.maps.current;
  }

  private get epoch(): number {
    return this.map.epoch;
  }

  start(): void {
    const { bus, cluster } = this.parts;
    this.subscriptions.push(
      bus.subscribe(
        'client',
        mapChangeSubject(cluster),
        joiningParts((message) => this.receiveChange(message)),
      ),
      bus.subscribe(
        'client',
        `${this.inbox}.*`,
        joiningParts((message) => this.receiveMap(message)),
      ),
    );
    this.askManager();
  }

  stop(): void {
    this.stopped = true;
    this.asker?.cancel();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /** Requests the manager's map until it arrives. A saved map may be stale, and a founding map is not committed yet. */
  private askManager(): void {
    if (this.stopped || this.isConfirmed) return;
    this.fetchFromManager();
    this.asker = this.parts.clock.after(askEveryMs, () => {
      // A node from before the cluster had an id cannot hear its peers, which may need it to elect a manager.
      if (!this.isConfirmed && this.parts.host.maps.clusterId === undefined) this.fetch();
      this.askManager();
    });
  }

  private fetchFromManager(): void {
    const { bus, cluster } = this.parts;
    const request: ManagerRequest = { op: 'map' };
    bus.publish('client', managerSubject(cluster), Buffer.from(JSON.stringify(request)), {
      replyTo: `${this.inbox}.manager`,
    });
  }

  /** Called when the node has adopted a newer map from any source. */
  onMap(): void {
    this.save();
  }

  /** Called when another node reports its map epoch. Fetches its map if that is newer. */
  heardOf(epoch: number, from: NodeId): void {
    const { bus, clock, cluster } = this.parts;
    const nowMs = clock.nowMs();
    if (this.stopped || epoch <= this.epoch || nowMs < this.nextFetchMs) return;
    this.nextFetchMs = nowMs + fetchEveryMs;
    const request: AdminRequest = { op: 'map' };
    bus.publish('client', adminSubject(cluster, from), Buffer.from(JSON.stringify(request)), {
      replyTo: `${this.inbox}.any`,
    });
  }

  private receiveChange({ payload }: BusMessage): void {
    try {
      const { clusterId, ...change } = JSON.parse(payload.toString()) as MapChange & { readonly clusterId?: string };
      if (!Number.isSafeInteger(change.epoch) || change.epoch <= this.epoch) return;
      const ownId = this.parts.host.maps.clusterId;
      if (clusterId !== ownId) {
        // Only the whole map can tell, if this node has no id yet or a manager of release 0.3 names none.
        if (clusterId === undefined || ownId === undefined) this.fetchFromManager();
        return;
      }
      // A level change is announced as `founded` only to make first-release nodes fetch the whole map. This node can
      // apply it.
      if (change.kind !== 'founded' || change.level !== undefined) this.keepEarly(change);
      this.applyEarly();
      if (change.epoch <= this.epoch) return;
    } catch (error) {
      this.logDroppedChange(error);
    }
    this.fetch();
  }

  private keepEarly(change: MapChange): void {
    this.early.set(change.epoch, change);
    const [oldest] = this.early.keys();
    if (this.early.size > maxEarlyChanges) this.early.delete(oldest as number);
  }

  /** Applies the buffered changes that follow the current map, in order. */
  private applyEarly(): void {
    for (let change = this.early.get(this.epoch + 1); change !== undefined; change = this.early.get(this.epoch + 1)) {
      this.early.delete(change.epoch);
      try {
        this.adopt(applyChange(this.map, change));
      } catch (error) {
        this.logDroppedChange(error);
      }
    }
    for (const epoch of this.early.keys()) if (epoch <= this.epoch) this.early.delete(epoch);
  }

  /** Whatever the cause, fetching the whole map resolves it. */
  private logDroppedChange(error: unknown): void {
    this.parts.logger.warn(
      { error: messageOf(error) },
      'dropped an invalid cluster map change: the node fetches the whole map instead; no action is needed',
    );
  }

  /** Requests the map from any node, rate-limited. That node may have nothing newer either. */
  private fetch(): void {
    const { bus, clock, cluster } = this.parts;
    const nowMs = clock.nowMs();
    if (nowMs < this.nextFetchMs) return;
    this.nextFetchMs = nowMs + fetchEveryMs;
    bus.publish('client', mapSubject(cluster), emptyBytes, { replyTo: `${this.inbox}.any` });
  }

  private receiveMap({ subject, payload, noResponders }: BusMessage): void {
    if (noResponders || this.stopped) return;
    try {
      const { map } = JSON.parse(payload.toString()) as { readonly map?: ClusterMap };
      // Ignore a map of epoch 0, which the other node merely computed from its configuration.
      if (map === undefined || !Number.isSafeInteger(map.epoch) || map.epoch <= 0) return;
      if (this.parts.host.maps.isForeign(map)) return;
      const whole = withWholeBuckets(map);
      checkMap(whole);
      this.adopt(whole, subject.endsWith('.manager'));
      this.applyEarly();
    } catch (error) {
      this.parts.logger.warn(
        { error: messageOf(error) },
        'dropped an invalid cluster map: the node keeps its current map; if this recurs, check what else publishes on the subjects of the cluster',
      );
    }
  }

  private adopt(map: ClusterMap, isManagers = false): void {
    const { host } = this.parts;
    try {
      if (isManagers) {
        host.confirmMap(map);
        this.isConfirmed = true;
      } else host.adoptMap(map);
    } catch (error) {
      this.parts.onFatal(error);
    }
  }

  /** Persists the map for the next start. */
  private save(): void {
    this.parts.host.saveMap().catch((error: unknown) => this.parts.onFatal(error));
  }
}
