/**
 * What a node has recently heard of the clusters that share its name: which nodes run, and which clusters have a
 * majority. It uses subjects without a cluster id, so it needs the bus without the fence.
 *
 * Invariant: only a manager's response to a map request counts as proof of a majority. Every release confirms its
 * leadership with ReadIndex before it sends one.
 */
import { type Clock, emptyBytes, isNodeId, type NodeId } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  censusSubject,
  clusterIdOf,
  establishedMapIn,
  isClusterId,
  joiningParts,
  managerSubject,
  noClusterId,
} from '../../../protocol/wire/index.js';
import { Recent } from './recent.js';

/** The interval of reports and requests while another cluster is around. */
export const censusEveryMs = 1000;
const keepMs = 3.5 * censusEveryMs;
const maxHostLength = 255;

export type NodeReport = {
  readonly node: NodeId;
  readonly clusterId: string;
  /** Absent if the cluster was bootstrapped without an id. */
  readonly foundedAtMs?: number | undefined;
  readonly host?: string | undefined;
  /** The ids of the clusters that the operator has declared replaced by this node's. */
  readonly replaces?: readonly string[] | undefined;
  readonly isWithdrawn: boolean;
};

export const idOrNone = (map: ClusterMap): string => clusterIdOf(map) ?? noClusterId;

export class Census {
  /** The number of responses to `askNodes`, including "no responders". */
  responses = 0;
  private readonly nodes: Recent<NodeReport>;
  private readonly managers: Recent<ClusterMap>;
  private readonly inbox: string;
  private readonly subscriptions: BusSubscription[];

  constructor(
    private readonly bus: Bus,
    clock: Clock,
    private readonly cluster: string,
  ) {
    this.nodes = new Recent(clock, keepMs);
    this.managers = new Recent(clock, keepMs);
    this.inbox = bus.newInbox();
    const hearManager = ({ payload }: BusMessage): void => {
      const map = establishedMapIn(payload);
      if (map !== undefined) this.managers.set(idOrNone(map), map);
    };
    this.subscriptions = [
      bus.subscribe('client', `${this.inbox}.managers`, joiningParts(hearManager)),
      bus.subscribe('client', `${this.inbox}.nodes`, ({ payload }) => {
        this.responses++;
        this.hearNode(payload);
      }),
    ];
  }

  close(): void {
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  get reports(): readonly NodeReport[] {
    return this.nodes.values;
  }

  /** The maps of the clusters that have a majority. */
  get majorities(): readonly ClusterMap[] {
    return this.managers.values;
  }

  hasMajority(clusterId: string): boolean {
    return this.majorities.some((map) => idOrNone(map) === clusterId);
  }

  /** Receives the announcements of other nodes, and responds to their requests. */
  listen(own: () => NodeReport): void {
    const receive = ({ payload, replyTo }: BusMessage): void => {
      if (replyTo === undefined) this.hearNode(payload);
      else this.bus.publish('client', replyTo, Buffer.from(JSON.stringify(own())));
    };
    this.subscriptions.push(this.bus.subscribe('client', censusSubject(this.cluster), receive));
  }

  announce(own: NodeReport): void {
    this.bus.publish('client', censusSubject(this.cluster), Buffer.from(JSON.stringify(own)));
  }

  askNodes(): void {
    this.bus.publish('client', censusSubject(this.cluster), emptyBytes, { replyTo: `${this.inbox}.nodes` });
  }

  askManagers(): void {
    const replyTo = `${this.inbox}.managers`;
    this.bus.publish('client', managerSubject(this.cluster), Buffer.from('{"op":"map"}'), { replyTo });
  }

  private hearNode(payload: Buffer): void {
    const report = reportIn(payload);
    if (report !== undefined) this.nodes.set(`${report.clusterId} ${report.node}`, report);
  }
}

function reportIn(payload: Buffer): NodeReport | undefined {
  try {
    const { node, clusterId, foundedAtMs, host, replaces, isWithdrawn } = JSON.parse(payload.toString()) as NodeReport;
    if (typeof node !== 'string' || !isNodeId(node)) return undefined;
    if (clusterId !== noClusterId && !isClusterId(clusterId)) return undefined;
    return {
      node,
      clusterId,
      foundedAtMs: typeof foundedAtMs === 'number' ? foundedAtMs : undefined,
      host: typeof host === 'string' ? host.slice(0, maxHostLength) : undefined,
      replaces: Array.isArray(replaces) ? replaces : undefined,
      isWithdrawn: isWithdrawn === true,
    };
  } catch {
    return undefined;
  }
}
