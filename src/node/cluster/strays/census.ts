/**
 * What a node has recently heard of the clusters that share its name: which nodes run, and which clusters have a
 * majority. It uses subjects without a cluster id, so it needs the bus without the fence.
 *
 * Invariant: only a manager's response to a map request counts as proof of a majority. A manager confirms its
 * leadership with ReadIndex before it sends one.
 */
import { type Clock, emptyBytes, isNodeId, type NodeId } from '../../../base/index.js';
import { type Bus, type BusMessage, type BusSubscription, NodeCalls } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  censusSubject,
  clusterIdOf,
  establishedMapOf,
  isClusterId,
  managerSubject,
  noClusterId,
} from '../../../protocol/wire/index.js';
import { ExpiringTable } from './expiring-table.js';

/** The interval of reports and requests while another cluster is around. */
export const censusIntervalMs = 1000;
const retentionMs = 3.5 * censusIntervalMs;
const maxHostLength = 255;

export type CensusReport = {
  readonly node: NodeId;
  readonly clusterId: string;
  /** Absent if the cluster was bootstrapped without an id. */
  readonly foundedAtMs?: number | undefined;
  readonly host?: string | undefined;
  /** The ids of the clusters that the operator has declared replaced by this node's. */
  readonly replaces?: readonly string[] | undefined;
  readonly isWithdrawn: boolean;
  /** The node has a map of an established cluster, but does not serve it before it has passed the upgrade barrier. */
  readonly awaitsUpgrade?: true;
};

export const clusterIdOrNone = (map: ClusterMap): string => clusterIdOf(map) ?? noClusterId;

export class Census {
  /** The number of responses to `queryNodes`, including "no responders". */
  responseCount = 0;
  private readonly nodeReports: ExpiringTable<CensusReport>;
  private readonly managerMaps: ExpiringTable<ClusterMap>;
  private readonly calls: NodeCalls;
  private subscription: BusSubscription | undefined;

  constructor(
    private readonly bus: Bus,
    clock: Clock,
    private readonly cluster: string,
  ) {
    this.nodeReports = new ExpiringTable(clock, retentionMs);
    this.managerMaps = new ExpiringTable(clock, retentionMs);
    this.calls = new NodeCalls({ bus, clock });
  }

  close(): void {
    this.calls.close();
    this.subscription?.unsubscribe();
  }

  get reports(): readonly CensusReport[] {
    return this.nodeReports.values;
  }

  /** The maps of the clusters that have a majority. */
  get mapsWithMajority(): readonly ClusterMap[] {
    return this.managerMaps.values;
  }

  hasMajority(clusterId: string): boolean {
    return this.mapsWithMajority.some((map) => clusterIdOrNone(map) === clusterId);
  }

  /** Receives the announcements of other nodes, and responds to their requests. */
  listen(ownReport: () => CensusReport): void {
    const receive = ({ payload, replyTo }: BusMessage): void => {
      if (replyTo === undefined) this.onNodeReport(payload);
      else this.bus.publish('client', replyTo, Buffer.from(JSON.stringify(ownReport())));
    };
    this.subscription = this.bus.subscribe('client', censusSubject(this.cluster), receive);
  }

  announce(ownReport: CensusReport): void {
    this.bus.publish('client', censusSubject(this.cluster), Buffer.from(JSON.stringify(ownReport)));
  }

  queryNodes(): void {
    this.calls.callRaw(censusSubject(this.cluster), emptyBytes, ({ payload }) => {
      this.responseCount++;
      this.onNodeReport(payload);
    });
  }

  queryManagers(): void {
    this.calls.call(managerSubject(this.cluster), { op: 'map' }, (response) => {
      const map = establishedMapOf(response);
      if (map !== undefined) this.managerMaps.set(clusterIdOrNone(map), map);
    });
  }

  private onNodeReport(payload: Buffer): void {
    const report = parseReport(payload);
    if (report !== undefined) this.nodeReports.set(`${report.clusterId} ${report.node}`, report);
  }
}

function parseReport(payload: Buffer): CensusReport | undefined {
  try {
    const { node, clusterId, foundedAtMs, host, replaces, isWithdrawn, awaitsUpgrade } = JSON.parse(
      payload.toString(),
    ) as CensusReport;
    if (typeof node !== 'string' || !isNodeId(node)) return undefined;
    if (clusterId !== noClusterId && !isClusterId(clusterId)) return undefined;
    return {
      node,
      clusterId,
      foundedAtMs: typeof foundedAtMs === 'number' ? foundedAtMs : undefined,
      host: typeof host === 'string' ? host.slice(0, maxHostLength) : undefined,
      replaces: Array.isArray(replaces) ? replaces : undefined,
      isWithdrawn: isWithdrawn === true,
      ...(awaitsUpgrade === true && { awaitsUpgrade }),
    };
  } catch {
    return undefined;
  }
}
