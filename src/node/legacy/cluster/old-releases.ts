/**
 * Finds strays of release 0.3 and older, which take no part in the census. The suspects are this node's namesake, the
 * senders of gossip without a cluster id, and the nodes in a stray's map. Each is asked for its map.
 */
import { type Clock, isNodeId, type NodeId } from '../../../base/index.js';
import { type Bus, type BusMessage, type BusSubscription, NodeCalls } from '../../../protocol/transport/index.js';
import {
  adminSubject,
  type ClusterMap,
  clusterIdOf,
  establishedMapOf,
  gossipAllSubject,
  gossipSubject,
  mapSubject,
  type NodeResponse,
  type StrayNode,
  usesScopedSubjects,
} from '../../../protocol/wire/index.js';
import { clusterIdOrNone } from '../../cluster/strays/census.js';
import { ExpiringTable } from '../../cluster/strays/expiring-table.js';
import { decodeMessage } from '../../cluster/swim/message.js';

export const probeIntervalMs = 5000;
const retentionMs = 2.5 * probeIntervalMs;

type OldReleaseStray = Omit<StrayNode, 'hasMajority'>;

export class OldReleaseProbe {
  private readonly foundStrays: ExpiringTable<OldReleaseStray>;
  private readonly suspects: ExpiringTable<NodeId>;
  private readonly calls: NodeCalls;
  private readonly subscriptions: BusSubscription[] = [];
  private isListening = false;

  constructor(
    private readonly bus: Bus,
    clock: Clock,
    private readonly map: () => ClusterMap,
    private readonly self: NodeId,
  ) {
    this.foundStrays = new ExpiringTable(clock, retentionMs);
    this.suspects = new ExpiringTable(clock, retentionMs);
    this.calls = new NodeCalls({ bus, clock });
  }

  close(): void {
    this.calls.close();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  get strays(): readonly OldReleaseStray[] {
    return this.foundStrays.values;
  }

  probe(): void {
    if (!this.isListening && usesScopedSubjects(this.map())) this.listen();
    for (const node of new Set([this.self, ...this.suspects.values])) this.requestMap(node);
  }

  /** Requests the map as a client does. In time this finds a stray that shares no node name with this cluster. */
  probeAnyNode(): void {
    this.calls.call(mapSubject(this.map().cluster), undefined, (response) => this.onMapResponse(response));
  }

  /** A wildcard would match the scoped gossip of this cluster too, so a node listens only under its own name. */
  private listen(): void {
    this.isListening = true;
    const { cluster } = this.map();
    const onMessage = ({ payload }: BusMessage): void => {
      const sender = decodeMessage(payload)?.sender.nodeId;
      if (sender !== undefined) this.addSuspect(sender);
    };
    for (const subject of [gossipAllSubject(cluster), gossipSubject(cluster, this.self)])
      this.subscriptions.push(this.bus.subscribe('client', subject, onMessage));
  }

  private addSuspect(node: NodeId): void {
    if (!this.suspects.values.includes(node)) this.requestMap(node);
    this.suspects.set(node, node);
  }

  private requestMap(node: NodeId): void {
    const subject = adminSubject(this.map().cluster, node);
    this.calls.call(subject, { op: 'map', onlyOldReleases: true }, (response) => this.onMapResponse(response, node));
  }

  /** `node` is absent if the request went to any node. */
  private onMapResponse(response: NodeResponse, node?: NodeId): void {
    const map = establishedMapOf(response);
    if (map === undefined || !this.isForeign(map)) return;
    for (const { id } of map.nodes) if (isNodeId(id)) this.addSuspect(id);
    if (node === undefined) return;
    const clusterId = clusterIdOrNone(map);
    const host = map.nodes.find(({ id }) => id === node)?.host;
    this.foundStrays.set(`${clusterId} ${node}`, { node, clusterId, ...(host && { host }), state: 'oldRelease' });
  }

  /** Until the cluster is fenced, a node without an id may be a member that lags. */
  private isForeign(map: ClusterMap): boolean {
    const [id, ownClusterId] = [clusterIdOf(map), clusterIdOf(this.map())];
    return id !== ownClusterId && (usesScopedSubjects(this.map()) || (id !== undefined && ownClusterId !== undefined));
  }
}
