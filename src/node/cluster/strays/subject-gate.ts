/**
 * Decides when a node begins to serve its public subjects, which a cluster of another name may be serving
 * (docs/internals/cluster.md, "Two clusters on one prefix"). The prefix and the JetStream domain are decided separately.
 *
 * Invariants:
 * 1. A node that has served a root serves it at every later start, whatever it hears.
 *    A data directory with a map and without a record of its roots has served them all.
 * 2. Any other node begins if a node of its own cluster serves the root, or if no other cluster does.
 * 3. A node that has seen another cluster serve the root waits out a restart of that cluster, also after its own restart.
 *    Silence counts only while the node hears a majority of its own cluster, because it may be the one that is cut off.
 */
import { type Clock, messageOf, pause, type Timer } from '../../../base/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import {
  defaultJetStreamSubjects,
  type NodeStatus,
  type SubjectConflict,
  subjectConflictText,
} from '../../../protocol/wire/index.js';
import type { NodeMetadata } from '../../../storage/state-machine/index.js';
import { censusIntervalMs } from './census.js';
import { rootsOf, SubjectCensus, type SubjectReport } from './subject-census.js';

const firstQueryIntervalMs = 25;
/** How long a first start listens if something is subscribed to discovery. Rounds are counted, so that a pause is not. */
const maxFirstQueries = 60;
/** "No responders" is final only the second time, because a NATS server learns of remote subscriptions with a delay. */
const minNoResponders = 2;
/** These follow the expiry of the other cluster's last report. */
const minSilentTicks = 7;
/** Every node hears every query, so without a conflict a cluster sends at most about one per tick. */
const minTicksPerQuery = 5;

/** What a node stores. `withheldFor` has the other cluster's name for each root. */
type SubjectRecord = { readonly served: readonly string[]; readonly withheldFor: Readonly<Record<string, string>> };

type RecordStore = Pick<NodeMetadata, 'publicSubjects' | 'savePublicSubjects'>;

const saveRecord = (store: RecordStore, record: SubjectRecord): Promise<void> =>
  store.savePublicSubjects(Buffer.from(JSON.stringify(record)));

/** Call it before a new or rebuilt state gets a map. Without the record, the node would count as having served. */
export const markAsNeverServed = (store: RecordStore): Promise<void> =>
  saveRecord(store, { served: [], withheldFor: {} });

export type SubjectGateDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly timers: Pick<Clock, 'after'>;
  readonly nodeMetadata: RecordStore;
  readonly cluster: string;
  readonly roots: readonly string[];
  readonly nodeCount: () => number;
  readonly hearsMajority: () => boolean;
  /** If false, the node serves every root, and neither asks nor responds to other clusters. */
  readonly detectsConflicts: boolean;
};

export class SubjectGate {
  private readonly census: SubjectCensus;
  /** Includes the roots of earlier configurations. */
  private readonly served = new Set<string>();
  private readonly withheld = new Map<string, { readonly otherCluster: string; silentTicks: number }>();
  private readonly beginCallbacks = new Map<string, () => void>();
  private defaultSubjectsConflicts: readonly SubjectConflict[] = [];
  private lastSave: Promise<void> = Promise.resolve();
  private lastLoggedConflicts = '[]';
  private timer: Timer | undefined;
  private ticks = 0;

  constructor(private readonly deps: SubjectGateDeps) {
    this.census = new SubjectCensus(deps, () => this.ownReport);
  }

  /** Resolves when each root is served or withheld, or `stopping` is aborted. A node that has decided before does not wait. */
  async decide(stopping: AbortSignal): Promise<void> {
    const { bus, clock, nodeMetadata, roots } = this.deps;
    const bytes = await nodeMetadata.publicSubjects();
    const record: SubjectRecord = bytes ? JSON.parse(bytes.toString()) : { served: roots, withheldFor: {} };
    for (const root of record.served) this.served.add(root);
    for (const [root, otherCluster] of Object.entries(record.withheldFor))
      if (roots.includes(root)) this.withheld.set(root, { otherCluster, silentTicks: 0 });
    if (bytes === undefined) this.save();
    if (!this.deps.detectsConflicts) for (const root of this.unservedRoots) this.begin(root);
    const undecidedRoots = () => this.unservedRoots.filter((root) => !this.withheld.has(root));
    for (let queries = 0; undecidedRoots().length > 0 && !stopping.aborted;) {
      this.census.query();
      await pause(clock, firstQueryIntervalMs);
      if (bus.isConnected('client')) queries++;
      const hasHeardAll = queries >= maxFirstQueries || this.census.noRespondersCount >= minNoResponders;
      for (const root of undecidedRoots()) if (!this.followReports(root) && hasHeardAll) this.begin(root);
    }
  }

  /** Call it after `decide`. */
  start(isReplyAllowed: (subject: string) => boolean): void {
    this.census.listen(isReplyAllowed);
    if (this.deps.detectsConflicts) this.tick();
  }

  async stop(): Promise<void> {
    this.timer?.cancel();
    this.census.close();
    await this.lastSave;
  }

  /** Calls `begin` once, as soon as the node may serve the root. That may be at once. */
  whenOpen(root: string, begin: () => void): void {
    if (this.served.has(root)) begin();
    else this.beginCallbacks.set(root, begin);
  }

  /** The cluster to which the node leaves the root. */
  withheldFor(root: string): string | undefined {
    return this.withheld.get(root)?.otherCluster;
  }

  /** JetStream's default subjects have a probe of their own, which also finds a real JetStream. The gate only reports them. */
  reportDefaultSubjectsLeftTo(cluster: string): void {
    if (this.deps.detectsConflicts)
      this.defaultSubjectsConflicts = [{ cluster, subjects: defaultJetStreamSubjects, state: 'withheld' }];
  }

  get status(): Pick<NodeStatus, 'subjectConflicts'> {
    const conflicts = [...this.conflicts, ...this.defaultSubjectsConflicts];
    return conflicts.length === 0 ? {} : { subjectConflicts: conflicts };
  }

  /** Whether nodes of another cluster are in this node's queue groups. */
  get isShared(): boolean {
    return this.conflicts.some(({ state }) => state === 'shared');
  }

  private get unservedRoots(): readonly string[] {
    return this.deps.roots.filter((root) => !this.served.has(root));
  }

  private get ownReport(): SubjectReport {
    const { cluster, roots } = this.deps;
    return { cluster, served: roots.filter((root) => this.served.has(root)), withheld: this.unservedRoots };
  }

  private get conflicts(): readonly SubjectConflict[] {
    return this.deps.roots.flatMap((root): SubjectConflict[] => {
      const subjects = `${root}.>`;
      const otherCluster = this.withheldFor(root);
      if (otherCluster !== undefined) return [{ cluster: otherCluster, subjects, state: 'withheld' }];
      const serving = this.otherClusters(({ served }) => served.includes(root));
      return this.otherClusters((report) => rootsOf(report).includes(root)).map((cluster) => ({
        cluster,
        subjects,
        state: serving.includes(cluster) ? 'shared' : 'otherWaits',
      }));
    });
  }

  /** The sorted names of the other clusters that have such a report. */
  private otherClusters(matches: (report: SubjectReport) => boolean): readonly string[] {
    const names = this.census.reports.filter(matches).map(({ cluster }) => cluster);
    return [...new Set(names)].filter((name) => name !== this.deps.cluster).sort();
  }

  /** Begins or withholds if some node serves the root. Returns false if none does. */
  private followReports(root: string): boolean {
    const servesRoot = ({ served }: SubjectReport): boolean => served.includes(root);
    if (this.census.reports.some((report) => report.cluster === this.deps.cluster && servesRoot(report))) {
      this.begin(root);
      return true;
    }
    const [otherCluster] = this.otherClusters(servesRoot);
    if (otherCluster === undefined) return false;
    const hasChanged = this.withheldFor(root) !== otherCluster;
    this.withheld.set(root, { otherCluster, silentTicks: 0 });
    if (hasChanged) this.save();
    return true;
  }

  private begin(root: string): void {
    if (this.withheld.delete(root))
      this.deps.logger.info({ subjects: `${root}.>` }, 'beginning to serve the subjects that were withheld');
    this.served.add(root);
    this.save();
    this.beginCallbacks.get(root)?.();
  }

  private save(): void {
    const { nodeMetadata, logger } = this.deps;
    const withheldFor = Object.fromEntries([...this.withheld].map(([root, { otherCluster }]) => [root, otherCluster]));
    const record = { served: [...this.served], withheldFor };
    this.lastSave = this.lastSave
      .then(() => saveRecord(nodeMetadata, record))
      .catch((error: unknown) =>
        logger.warn(
          { error: messageOf(error) },
          'could not record which public subjects the node serves, so its next start decides again: check the disk',
        ),
      );
  }

  private tick(): void {
    const { bus, timers, cluster, nodeCount, hearsMajority } = this.deps;
    this.timer = timers.after(censusIntervalMs, () => this.tick());
    for (const [root, wait] of [...this.withheld]) {
      if (this.followReports(root)) continue;
      // Two waiting clusters would begin in the same second, so the first by name goes first.
      const isNext = this.otherClusters(({ withheld }) => withheld.includes(root)).every((name) => cluster < name);
      wait.silentTicks = isNext && bus.isConnected('client') && hearsMajority() ? wait.silentTicks + 1 : 0;
      if (wait.silentTicks > minSilentTicks) this.begin(root);
    }
    const { conflicts } = this;
    const isDue = this.ticks++ % Math.max(minTicksPerQuery, nodeCount()) === 0;
    if (isDue || conflicts.length > 0 || this.census.isAskedByOtherCluster) this.census.query();
    this.logIfChanged(conflicts);
  }

  private logIfChanged(conflicts: readonly SubjectConflict[]): void {
    if (JSON.stringify(conflicts) === this.lastLoggedConflicts) return;
    this.lastLoggedConflicts = JSON.stringify(conflicts);
    for (const conflict of conflicts) {
      const level = conflict.state === 'otherWaits' ? 'warn' : 'error';
      this.deps.logger[level]({ otherCluster: conflict.cluster }, subjectConflictText(conflict));
    }
  }
}
