/**
 * The part of the census that spans cluster names: which clusters serve the public subjects of this node. The logins of
 * two clusters share no internal subject, so it asks by service discovery.
 *
 * Invariant: only responses count as evidence. An application may publish a query, but cannot respond to one.
 */
import {
  type BusMessage,
  type BusRuntime,
  type BusSubscription,
  NodeCalls,
} from '../../../protocol/transport/index.js';
import { censusQueryPrefix, discoverySubject } from '../../../protocol/wire/index.js';
import { censusIntervalMs } from './census.js';
import { ExpiringTable } from './expiring-table.js';

const retentionMs = 3.5 * censusIntervalMs;
const maxNameLength = 64;
const nodeInboxRoot = '_INBOX.node.';
/** For a stored login that may not publish to `discoverySubject`. Every generated login may use this subject. */
const fallbackSubject = `${nodeInboxRoot}census`;

/** What a node says of its public subjects. Each is given by its *root*, such as `kv` or `$JS.shop.API`. */
export type SubjectReport = {
  readonly cluster: string;
  readonly served: readonly string[];
  /** The roots that the node is configured for, and does not serve. */
  readonly withheld: readonly string[];
};

export const rootsOf = ({ served, withheld }: SubjectReport): readonly string[] => [...served, ...withheld];

export class SubjectCensus {
  /** How often NATS has said that no node of any cluster listens. */
  noRespondersCount = 0;
  /** Whether another cluster has asked about one of this node's roots since the last query. */
  isAskedByOtherCluster = false;
  private readonly latestReports: ExpiringTable<SubjectReport>;
  private readonly calls: NodeCalls;
  private readonly subscriptions: BusSubscription[] = [];
  private isDiscoveryDenied = false;
  private readonly hasFallback: boolean;

  constructor(
    private readonly deps: Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & { readonly detectsConflicts: boolean },
    private readonly ownReport: () => SubjectReport,
  ) {
    const { bus, clock, logger } = deps;
    this.latestReports = new ExpiringTable(clock, retentionMs);
    this.calls = new NodeCalls(deps);
    this.hasFallback = bus.newInbox().startsWith(nodeInboxRoot);
    bus.onError((_lane, { code, fields: { subject } }) => {
      if (code !== 'DENIED' || subject !== discoverySubject || this.isDiscoveryDenied) return;
      this.isDiscoveryDenied = true;
      logger.info(
        { subject },
        "the node's login may not publish to this subject, so the node may miss another cluster on its public subjects. `kvctl init --secure DIR --refresh` permits it",
      );
    });
    bus.onConnectionChange((lane) => {
      if (lane === 'client') this.isDiscoveryDenied = false;
    });
  }

  close(): void {
    this.calls.close();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /** The recent reports, of this cluster's nodes too. */
  get reports(): readonly SubjectReport[] {
    return this.latestReports.values;
  }

  /** A node that listens suppresses "no responders", so it begins only after its first decision. */
  listen(isReplyAllowed: (subject: string) => boolean): void {
    const { bus } = this.deps;
    const respond = ({ payload, replyTo }: BusMessage): void => {
      const text = payload.toString();
      const asker = text.startsWith(censusQueryPrefix) ? parseReport(text.slice(censusQueryPrefix.length)) : undefined;
      if (asker === undefined || replyTo === undefined || !isReplyAllowed(replyTo)) return;
      const ownReport = this.ownReport();
      const isPeer = asker.cluster === ownReport.cluster;
      const concernsAsker = isPeer
        ? asker.withheld.some((root) => ownReport.served.includes(root))
        : this.deps.detectsConflicts && rootsOf(asker).some((root) => rootsOf(ownReport).includes(root));
      if (!concernsAsker) return;
      this.isAskedByOtherCluster ||= !isPeer;
      bus.publish('client', replyTo, Buffer.from(JSON.stringify(ownReport)));
    };
    for (const subject of this.hasFallback ? [discoverySubject, fallbackSubject] : [discoverySubject])
      this.subscriptions.push(bus.subscribe('client', subject, respond));
  }

  query(): void {
    this.isAskedByOtherCluster = false;
    if (this.isDiscoveryDenied && !this.hasFallback) return;
    const payload = Buffer.from(censusQueryPrefix + JSON.stringify(this.ownReport()));
    const subject = this.isDiscoveryDenied ? fallbackSubject : discoverySubject;
    this.calls.callRaw(subject, payload, (message) => this.onResponse(message));
  }

  private onResponse({ payload, noResponders }: BusMessage): void {
    if (noResponders) this.noRespondersCount++;
    const report = parseReport(payload.toString());
    if (report !== undefined) this.latestReports.set(JSON.stringify(report), report);
  }
}

const isTextList = (value: unknown): boolean => Array.isArray(value) && value.every((item) => typeof item === 'string');

function parseReport(text: string): SubjectReport | undefined {
  try {
    const { cluster, served, withheld } = JSON.parse(text) as SubjectReport;
    if (typeof cluster !== 'string' || !isTextList(served) || !isTextList(withheld)) return undefined;
    return { cluster: cluster.slice(0, maxNameLength), served, withheld };
  } catch {
    return undefined;
  }
}
