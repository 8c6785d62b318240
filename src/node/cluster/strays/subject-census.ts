/**
 * The part of the census that spans cluster names: which clusters serve the public subjects of this node. The logins of
 * two clusters share no internal subject, so it asks by service discovery, to which every release responds.
 *
 * Invariant: only responses count as evidence. An application may publish a query, but cannot respond to one.
 */
import { emptyBytes } from '../../../base/index.js';
import {
  type BusMessage,
  type BusRuntime,
  type BusSubscription,
  NodeCalls,
} from '../../../protocol/transport/index.js';
import { censusQueryPrefix, discoverySubject, parseDiscoveredNode } from '../../../protocol/wire/index.js';
import { censusIntervalMs } from './census.js';
import { ExpiringTable } from './expiring-table.js';

const retentionMs = 3.5 * censusIntervalMs;
const maxNameLength = 64;
const nodeInboxRoot = '_INBOX.node.';
/** A node's login from before release 0.6 may not publish to `discoverySubject`. Every generated one may use this. */
const fallbackSubject = `${nodeInboxRoot}census`;

/** What a node says of its public subjects. Each is given by its *root*, such as `kv` or `$JS.shop.API`. */
export type SubjectReport = {
  readonly cluster: string;
  readonly served: readonly string[];
  /** The roots that the node is configured for, and does not serve. */
  readonly withheld: readonly string[];
};

export const rootsOf = ({ served, withheld }: SubjectReport): readonly string[] => [...served, ...withheld];

const isJetStreamRoot = (root: string): boolean => root.startsWith('$JS.');

/** Whether the census publishes to this subject. It copes with a denial. */
export const isCensusQuerySubject = (subject: unknown): boolean =>
  subject === discoverySubject || (typeof subject === 'string' && /^\$JS\.[^.]+\.API\.INFO$/.test(subject));

export class SubjectCensus {
  /** How often NATS has said that no node of any cluster listens. */
  noRespondersCount = 0;
  /** Whether another cluster has asked about one of this node's roots since the last query. */
  isAskedByOtherCluster = false;
  private readonly latestReports: ExpiringTable<SubjectReport>;
  private readonly calls: NodeCalls;
  private readonly subscriptions: BusSubscription[] = [];
  private readonly deniedSubjects = new Set<unknown>();
  private readonly hasFallback: boolean;
  /** The last other cluster of release 0.5 or older that has responded. */
  private oldReleaseCluster: string | undefined;

  constructor(
    private readonly deps: Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & { readonly detectsConflicts: boolean },
    private readonly ownReport: () => SubjectReport,
  ) {
    const { bus, clock, logger } = deps;
    this.latestReports = new ExpiringTable(clock, retentionMs);
    this.calls = new NodeCalls(deps);
    this.hasFallback = bus.newInbox().startsWith(nodeInboxRoot);
    bus.onError((_lane, { code, fields: { subject } }) => {
      if (code !== 'DENIED' || !isCensusQuerySubject(subject) || this.deniedSubjects.has(subject)) return;
      this.deniedSubjects.add(subject);
      logger.info(
        { subject },
        "the node's login may not publish to this subject, so the node may miss another cluster on its public subjects. `kvctl init --secure DIR --refresh` permits it",
      );
    });
    bus.onConnectionChange((lane) => lane === 'client' && this.deniedSubjects.clear());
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
    const isDenied = this.deniedSubjects.has(discoverySubject);
    if (isDenied && !this.hasFallback) return;
    const payload = Buffer.from(censusQueryPrefix + JSON.stringify(this.ownReport()));
    this.calls.callRaw(isDenied ? fallbackSubject : discoverySubject, payload, (message) => this.onResponse(message));
  }

  private onResponse({ payload, noResponders }: BusMessage): void {
    if (noResponders) this.noRespondersCount++;
    const text = payload.toString();
    const report = parseReport(text);
    if (report !== undefined) this.record(report);
    const oldNode = report === undefined ? parseDiscoveredNode(text) : undefined;
    if (oldNode === undefined) return;
    const ownReport = this.ownReport();
    const isPeer = oldNode.cluster === ownReport.cluster;
    this.record({ cluster: oldNode.cluster, served: isPeer ? rootsOf(ownReport) : [oldNode.prefix], withheld: [] });
    if (isPeer) return;
    this.oldReleaseCluster = oldNode.cluster;
    for (const root of ownReport.withheld.filter(isJetStreamRoot)) this.probeDomain(root);
  }

  /** An old node does not name its JetStream domain. While this cluster withholds one, a response there is not its own. */
  private probeDomain(root: string): void {
    const subject = `${root}.INFO`;
    if (this.deniedSubjects.has(subject)) return;
    this.calls.callRaw(subject, emptyBytes, ({ noResponders }) => {
      if (!noResponders && this.ownReport().withheld.includes(root))
        this.record({ cluster: this.oldReleaseCluster as string, served: [root], withheld: [] });
    });
  }

  private record(report: SubjectReport): void {
    this.latestReports.set(JSON.stringify(report), report);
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
