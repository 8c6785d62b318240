/**
 * The simulation of the whole store. The seed draws the enabled features, the bucket settings, the operator's actions
 * and the faults. All workloads use the same buckets, and their clients outlive every fault (docs/internals/testing.md).
 */
import { defaultSessionLimits } from '../../../src/storage/state-machine/sessions/sessions.js';
import { gzip } from '../../../src/tools/backup/data-files/gzip.js';
import { syncGzip } from '../../support/backup/sync-gzip.js';
import { defaultClusterKinds } from '../cluster-simulation.js';
import { countClusterWork, type SimContext, type Simulation } from '../driver.js';
import { drawNodeSettings, smallValueLimits, tinySessionLimits } from '../node-settings.js';
import type { SimRunCounts } from '../run.js';
import { WorkloadSet } from '../workloads/workload.js';
import { isAction, type SimFault, serverFaultKinds } from '../world/faults/faults.js';
import { useFixedProcessIdentity } from '../world/process-identity.js';
import { SharedNetwork } from '../world/servers/shared-network.js';
import { useSequentialUuids } from '../world/uuids.js';
import type { SimTrace, SimWorld } from '../world/world.js';
import { BrokenPaths, hasPinnedNodes } from './broken-paths.js';
import { FinalChecks } from './checkers/final-checks.js';
import { checkReception } from './checkers/reception.js';
import { checkTables } from './checkers/tables.js';
import { drawFeatures, FeatureEffects } from './features.js';
import { Mirroring } from './operator/mirroring.js';
import { Operator } from './operator/operator.js';
import { drawPlan } from './plan.js';
import { StoreRun } from './run.js';
import { machinesPerSite, SimSite } from './site.js';
import { checkIntervalMs } from './workloads/lease-load.js';
import { StoreWorkloads } from './workloads/workloads.js';

export const defaultStoreKinds = [...defaultClusterKinds, ...serverFaultKinds];

/** A leader may stay at a slow shared server, where fewer bytes of appends in flight cannot carry the load. */
const minSharedWindowBytes = 19_200;

const unblockMistakesAfterMs = 60_000;

const smallUpkeep = { removals: { maxRecords: 48, maxBytes: 1500 }, minHintsPerPass: 8 };

export class StoreSimulation implements Simulation {
  readonly faults: readonly SimFault[];
  readonly workloads: WorkloadSet;
  private readonly world: SimWorld;
  private readonly trace: SimTrace;
  private readonly state: StoreRun;
  private readonly sites: readonly SimSite[];
  private readonly mirroring: Mirroring | undefined;
  private readonly operator: Operator;
  private readonly finalChecks: FinalChecks;
  private readonly load: StoreWorkloads;
  private readonly brokenPaths: BrokenPaths | undefined;
  private readonly faultPhaseMs: number;

  constructor({ world, options, trace, defer }: SimContext) {
    const originalGzip = { ...gzip };
    Object.assign(gzip, syncGzip);
    defer(() => Object.assign(gzip, originalGzip));
    defer(useSequentialUuids());
    defer(useFixedProcessIdentity());
    this.world = world;
    this.trace = trace;
    const features = drawFeatures(world, options.preset ?? {});
    const rememberedMs = world.pick([8000, defaultSessionLimits.idleMs]);
    const run = new StoreRun(world, features, new FeatureEffects(), rememberedMs);
    this.state = run;
    const servers = run.has('servers')
      ? { isPinned: hasPinnedNodes(world.seed), knowsRemoteStandbys: world.chance(0.5) }
      : undefined;
    const network = servers && new SharedNetwork(world, servers);
    this.trace('run', 'features', {
      on: [...features],
      rememberedMs,
      level: run.firstLevel,
      hasLargeMap: run.hasLargeMap,
      ...servers,
    });
    const firstSite = this.createSite('first', undefined, network);
    const mirrorSite = run.has('mirror') ? this.createSite('second', firstSite) : undefined;
    this.sites = mirrorSite === undefined ? [firstSite] : [firstSite, mirrorSite];
    if (mirrorSite !== undefined) firstSite.clients.push(...mirrorSite.cluster.nodes.map(({ id }) => id));
    this.mirroring = mirrorSite && new Mirroring(run, firstSite, mirrorSite);
    this.operator = new Operator(run, firstSite, this.mirroring);
    this.finalChecks = new FinalChecks(run, this.sites);
    this.load = new StoreWorkloads(run, this.sites, this.finalChecks);
    this.workloads = new WorkloadSet([this.load]);
    this.faultPhaseMs = world.pick([5000, 8000, 12_000]);
    const drawnFaults = drawPlan(run, this.faultPhaseMs, options.kinds ?? defaultStoreKinds);
    this.faults = options.faults ?? drawnFaults;
    this.brokenPaths = network && new BrokenPaths(firstSite, network, this.faults);
    world.applyVariant(options.variant);
    this.startContinuousChecks();
  }

  private createSite(name: string, source: SimSite | undefined, network?: SharedNetwork): SimSite {
    const { world, state: run, trace } = this;
    const drawnSettings = drawNodeSettings(world, run.has('value-files'));
    const { raft } = drawnSettings;
    const minInflightAppends = network ? Math.ceil(minSharedWindowBytes / raft.maxAppendBytes) : 1;
    const settings = {
      ...drawnSettings,
      raft: { ...raft, maxInflightAppends: Math.max(raft.maxInflightAppends, minInflightAppends) },
      ...(run.has('value-files') && run.has('bulk') ? { valueLimits: smallValueLimits } : {}),
      cpu: { isContended: run.has('burst') },
      sessions: { ...tinySessionLimits, maxSessions: world.pick([3, 10_000]), idleMs: run.retentionMs },
      changeBytes: world.pick([4000, 1_000_000]),
      upkeep: run.retentionMs === defaultSessionLimits.idleMs ? {} : smallUpkeep,
    };
    // Leaderless replicas have no log that shows when a lost one is complete again.
    const maxLosses = run.has('leaderless') ? 1 : machinesPerSite;
    return new SimSite({
      world,
      trace,
      effects: run.effects,
      name,
      settings,
      firstLevel: run.firstLevel,
      maxLosses,
      network,
      hasSmallMessages: run.hasLargeMap && source === undefined,
      ...(source && { source }),
    });
  }

  /** Starts the checks that run continuously. */
  private startContinuousChecks(): void {
    const { sites } = this;
    const world = this.world;
    const check = (): void => {
      for (const { eras, cluster } of sites) eras.settle(cluster);
      this.load.leases.checkHolders();
      world.schedule(checkIntervalMs, check);
    };
    check();
    for (const site of sites) checkReception(site);
    let turn = 0;
    const checkNextNode = (): void => {
      const nodes = sites.flatMap(({ cluster }) => cluster.nodes);
      const node = nodes[turn++ % nodes.length];
      if (node !== undefined) checkTables(node).catch((error: unknown) => world.fail(error));
      world.schedule(200, checkNextNode);
    };
    checkNextNode();
  }

  async run(): Promise<void> {
    const { world, sites, operator, finalChecks, state: run } = this;
    await finalChecks.until(() =>
      sites.every(({ cluster }) => cluster.map.level === run.firstLevel) ? undefined : 'the clusters are founded',
    );
    operator.setUp();
    await finalChecks.until(() => (operator.isIdle ? undefined : 'the buckets are created'));
    this.workloads.start();
    for (const site of sites) {
      const isAtSite = ({ kind, isAtMirror = false }: SimFault): boolean =>
        !isAction(kind) && isAtMirror === (site.source !== undefined);
      site.beginFaults(this.faults.filter(isAtSite));
    }
    this.brokenPaths?.scheduleShortFaults();
    for (const { kind, atMs, strength } of this.faults)
      if (isAction(kind)) world.schedule(atMs, () => operator.perform(kind, strength));
    await world.runUntil(world.nowMs + this.faultPhaseMs);
    await this.recover();
  }

  private async recover(): Promise<void> {
    const { world, sites, operator, workloads, load, finalChecks, state: run } = this;
    this.trace('fault', 'all faults end');
    for (const site of sites) site.endFaults();
    const untilOperator = (isDone: () => boolean, event: string): Promise<void> =>
      finalChecks.until(() => {
        // Some nodes were stopping when the faults ended.
        for (const node of sites.flatMap(({ cluster }) => cluster.nodes)) node.start();
        return isDone() ? undefined : `the operator ${event}`;
      });
    await untilOperator(() => operator.isIdle, 'finishes');
    await world.runUntil(world.nowMs + 1000);
    // The remaining mistakes mostly wait, and the full load would make that the costliest part of the run.
    for (const site of sites) site.loadShare = 0.1;
    // Some mistakes wait until a dead node is replaced, which a replication factor of 5 can prevent.
    world.schedule(unblockMistakesAfterMs, () => {
      if (operator.isMakingMistakes) for (const site of sites) site.unblockSettling();
    });
    await untilOperator(() => !operator.isMakingMistakes, 'has an opportunity for each mistake');
    await operator.oldMachines?.untilWithdrawn(finalChecks);
    await this.brokenPaths?.runLastingFault(finalChecks);
    workloads.stop();
    // A rollback may have returned to the time between a bucket's removal and its recreation.
    operator.setUp();
    for (const site of sites) site.unblockSettling();
    await finalChecks.until(() => (operator.isIdle && workloads.isIdle ? undefined : 'clients get their responses'));
    await finalChecks.untilClustersSettle();
    await finalChecks.untilTransactionsEnd();
    this.trace('run', 'at rest');
    await workloads.check();
    await this.mirroring?.checkFinalState(finalChecks);
    load.release();
    await finalChecks.untilLeasedKeysRemoved();
    await this.mirroring?.end(finalChecks);
    await finalChecks.untilLeasedKeysRemoved();
    await finalChecks.checkStates();
    await finalChecks.checkEmptiedBuckets(load.survivors);
    const nodes = sites.flatMap(({ cluster }) => cluster.nodes);
    if (nodes.some(({ machine }) => machine.valueDisk.counts.writes > 0)) run.effects.recordClusterWide('value-files');
    await finalChecks.checkRemovedBuckets();
    await operator.oldMachines?.checkData(finalChecks);
  }

  get counts(): Partial<SimRunCounts> {
    const { sites } = this;
    const run = this.state;
    const injected = new Map<string, number>([
      ...this.operator.completedActions,
      ...run.mistakeCounts,
      ...(this.brokenPaths?.counts ?? []),
    ]);
    for (const injector of sites.flatMap(({ injectors }) => injectors))
      for (const [kind, count] of injector.injectedCounts) injected.set(kind, (injected.get(kind) ?? 0) + count);
    return {
      ...countClusterWork(sites.map(({ cluster }) => cluster)),
      injected: Object.fromEntries(injected),
      pairs: run.effects.pairs,
    };
  }
}
