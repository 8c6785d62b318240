/**
 * Finds strays of release 0.3 and older, which take no part in the census. The suspects are this node's namesake, the
 * senders of gossip without a cluster id, and the nodes in a stray's map. Each is asked for its map.
 */
import { type Clock, emptyBytes, isNodeId, type NodeId } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  clusterIdOf,
  establishedMapIn,
  gossipAllSubject,
  gossipSubject,
  isFenced,
  joiningParts,
  mapSubject,
  type StrayNode,
} from '../../../protocol/wire/index.js';
import { decodeMessage } from '../swim/message.js';
import { idOrNone } from './census.js';
import { Recent } from './recent.js';

export const probeEveryMs = 5000;
const keepMs = 2.5 * probeEveryMs;
const request: AdminRequest = { op: 'map', onlyOldReleases: true };

/** A reply token that is no node id. */
const anyNode = '@';

type Found = Omit<StrayNode, 'hasMajority'>;

export class OldReleaseProbe {
  private readonly found: Recent<Found>;
  private readonly suspects: Recent<NodeId>;
  private readonly inbox: string;
  private readonly subscriptions: BusSubscription[];
  private isListening = false;

  constructor(
    private readonly bus: Bus,
    clock: Clock,
    private readonly map: () => ClusterMap,
    private readonly self: NodeId,
  ) {
    this.found = new Recent(clock, keepMs);
    this.suspects = new Recent(clock, keepMs);
    this.inbox = bus.newInbox();
    const hear = joiningParts((message: BusMessage) => this.hearMap(message));
    this.subscriptions = [bus.subscribe('client', `${this.inbox}.*`, hear)];
  }

  close(): void {
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  get strays(): readonly Found[] {
    return this.found.values;
  }

  probe(): void {
    if (!this.isListening && isFenced(this.map())) this.listen();
    for (const node of new Set([this.self, ...this.suspects.values])) this.ask(node);
  }

  /** Requests the map as a client does. In time this finds a stray that shares no node name with this cluster. */
  sample(): void {
    this.bus.publish('client', mapSubject(this.map().cluster), emptyBytes, { replyTo: `${this.inbox}.${anyNode}` });
  }

  /** A wildcard would match the scoped gossip of this cluster too, so a node listens only under its own name. */
  private listen(): void {
    this.isListening = true;
    const { cluster } = this.map();
    const hear = ({ payload }: BusMessage): void => {
      const sender = decodeMessage(payload)?.sender.nodeId;
      if (sender !== undefined) this.suspect(sender);
    };
    for (const subject of [gossipAllSubject(cluster), gossipSubject(cluster, this.self)])
      this.subscriptions.push(this.bus.subscribe('client', subject, hear));
  }

  private suspect(node: NodeId): void {
    if (!this.suspects.values.includes(node)) this.ask(node);
    this.suspects.set(node, node);
  }

  private ask(node: NodeId): void {
    const subject = adminSubject(this.map().cluster, node);
    this.bus.publish('client', subject, Buffer.from(JSON.stringify(request)), { replyTo: `${this.inbox}.${node}` });
  }

  private hearMap({ subject, payload }: BusMessage): void {
    const map = establishedMapIn(payload);
    if (map === undefined || !this.isForeign(map)) return;
    for (const { id } of map.nodes) if (isNodeId(id)) this.suspect(id);
    const node = subject.slice(this.inbox.length + 1);
    if (!isNodeId(node)) return;
    const clusterId = idOrNone(map);
    const host = map.nodes.find(({ id }) => id === node)?.host;
    this.found.set(`${clusterId} ${node}`, { node, clusterId, ...(host && { host }), state: 'oldRelease' });
  }

  /** Until the cluster is fenced, a node without an id may be a member that lags. */
  private isForeign(map: ClusterMap): boolean {
    const [id, ownId] = [clusterIdOf(map), clusterIdOf(this.map())];
    return id !== ownId && (isFenced(this.map()) || (id !== undefined && ownId !== undefined));
  }
}
