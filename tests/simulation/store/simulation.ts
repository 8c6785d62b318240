/**
 * One seeded run of the whole store. The seed draws the enabled features, the bucket settings, the operator's actions
 * and the faults. All workloads use the same buckets, and their clients outlive every fault (docs/internals/testing.md).
 */
import { crc32 } from 'node:zlib';
import { messageOf } from '../../../src/base/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import { defaultSessionLimits } from '../../../src/storage/state-machine/sessions/sessions.js';
import { gzip } from '../../../src/tools/backup/data-files/gzip.js';
import { syncGzip } from '../../support/backup/sync-gzip.js';
import { Violation } from '../checkers/raft-checks.js';
import { drawNodeSettings, smallValueLimits } from '../cluster-settings.js';
import { defaultClusterKinds } from '../cluster-simulation.js';
import type { SimRunOptions, SimRunResult } from '../run.js';
import { zeroTransactionCounts } from '../workloads/transaction-load.js';
import { isAction, type SimFault } from '../world/faults/faults.js';
import { useSequentialUuids } from '../world/uuids.js';
import { SimWorld } from '../world/world.js';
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

export async function runStoreSeed(seed: number, options: SimRunOptions = {}): Promise<SimRunResult> {
  await initHash();
  const originalGzip = { ...gzip };
  Object.assign(gzip, syncGzip);
  const restoreUuids = useSequentialUuids();
  try {
    return await new StoreSimulation(seed, options).runToResult();
  } finally {
    Object.assign(gzip, originalGzip);
    restoreUuids();
  }
}

const smallUpkeep = { removals: { maxRecords: 48, maxBytes: 1500 }, minHintsPerPass: 8 };

class StoreSimulation {
  private readonly world: SimWorld;
  private readonly run: StoreRun;
  private readonly sites: readonly SimSite[];
  private readonly mirroring: Mirroring | undefined;
  private readonly operator: Operator;
  private readonly workloads: StoreWorkloads;
  private readonly faults: readonly SimFault[];
  private readonly faultPhaseMs: number;

  constructor(
    private readonly seed: number,
    private readonly options: SimRunOptions,
  ) {
    const world = new SimWorld(seed);
    this.world = world;
    const features = drawFeatures(world, options.preset ?? {});
    const rememberedMs = world.pick([8000, defaultSessionLimits.idleMs]);
    const run = new StoreRun(world, features, new FeatureEffects(), rememberedMs);
    this.run = run;
    this.trace('run', 'features', {
      on: [...features],
      rememberedMs,
      level: run.firstLevel,
      hasLargeMap: run.hasLargeMap,
    });
    const firstSite = this.createSite('first', undefined);
    const mirrorSite = run.has('mirror') ? this.createSite('second', firstSite) : undefined;
    this.sites = mirrorSite === undefined ? [firstSite] : [firstSite, mirrorSite];
    if (mirrorSite !== undefined) firstSite.clients.push(...mirrorSite.cluster.nodes.map(({ id }) => id));
    this.mirroring = mirrorSite && new Mirroring(run, firstSite, mirrorSite);
    this.operator = new Operator(this.run, firstSite, this.mirroring);
    this.workloads = new StoreWorkloads(run, this.sites);
    this.faultPhaseMs = world.pick([5000, 8000, 12_000]);
    const drawnFaults = drawPlan(run, this.faultPhaseMs, options.kinds ?? defaultClusterKinds);
    this.faults = options.faults ?? drawnFaults;
    world.applyVariant(options.variant);
    this.startContinuousChecks();
  }

  private readonly trace = (node: string, event: string, fields: Readonly<Record<string, unknown>> = {}): void => {
    this.world.addToDigest(crc32(node + event));
    this.options.onTrace?.(
      `${this.world.nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${event} ${JSON.stringify(fields)}`,
    );
  };

  private createSite(name: string, source: SimSite | undefined): SimSite {
    const { world, run, trace } = this;
    const settings = {
      ...drawNodeSettings(world, run.has('value-files')),
      ...(run.has('value-files') && run.has('bulk') ? { valueLimits: smallValueLimits } : {}),
      cpu: { isContended: run.has('burst') },
      sessions: { ...defaultSessionLimits, maxSessions: world.pick([3, 10_000]), idleMs: run.retentionMs },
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
      hasSmallMessages: run.hasLargeMap && source === undefined,
      ...(source && { source }),
    });
  }

  /** Starts the checks that run continuously. */
  private startContinuousChecks(): void {
    const { world, sites } = this;
    const check = (): void => {
      for (const { eras, cluster } of sites) eras.settle(cluster);
      this.workloads.leases.checkHolders();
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

  private async runFaultPhase(): Promise<void> {
    const { world, sites, operator, run } = this;
    const finalChecks = new FinalChecks(run, sites);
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
    for (const { kind, atMs, strength } of this.faults)
      if (isAction(kind)) world.schedule(atMs, () => operator.perform(kind, strength));
    await world.runUntil(world.nowMs + this.faultPhaseMs);
  }

  private async recover(): Promise<void> {
    const { world, sites, operator, workloads, run } = this;
    const finalChecks = new FinalChecks(run, sites);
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
    await untilOperator(() => !operator.isMakingMistakes, 'has an opportunity for each mistake');
    await operator.oldMachines?.untilWithdrawn(finalChecks);
    run.isLoadRunning = false;
    // A rollback may have returned to the time between a bucket's removal and its recreation.
    operator.setUp();
    for (const site of sites) site.unblockSettling();
    await finalChecks.until(() => (operator.isIdle && workloads.isIdle ? undefined : 'clients get their responses'));
    await finalChecks.untilClustersSettle();
    await finalChecks.untilTransactionsEnd();
    this.trace('run', 'at rest');
    await workloads.checkFinalState(finalChecks);
    await this.mirroring?.checkFinalState(finalChecks);
    workloads.stop();
    await finalChecks.untilLeasedKeysRemoved();
    await this.mirroring?.end(finalChecks);
    await finalChecks.untilLeasedKeysRemoved();
    await finalChecks.checkStates();
    await finalChecks.checkEmptiedBuckets(workloads.survivors);
    const nodes = sites.flatMap(({ cluster }) => cluster.nodes);
    if (nodes.some(({ machine }) => machine.valueDisk.counts.writes > 0)) run.effects.recordClusterWide('value-files');
    await finalChecks.checkRemovedBuckets();
    await operator.oldMachines?.checkData(finalChecks);
  }

  async runToResult(): Promise<SimRunResult> {
    const { world, sites, run, workloads } = this;
    let failure: SimRunResult['failure'];
    try {
      await this.runFaultPhase();
      await this.recover();
    } catch (error) {
      const check = error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error';
      failure = { check, message: messageOf(error) };
      this.options.onTrace?.(`FAILED ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
    }
    const injected = new Map<string, number>([...this.operator.completedActions, ...run.mistakeCounts]);
    for (const [kind, count] of sites.flatMap(({ injectors }) =>
      injectors.flatMap((injector) => [...injector.injectedCounts]),
    ))
      injected.set(kind, (injected.get(kind) ?? 0) + count);
    const sum = (valueOf: (site: SimSite) => number): number => sites.reduce((total, site) => total + valueOf(site), 0);
    const counterTotal = (name: string): number =>
      sum(({ cluster }) => cluster.nodes.reduce((total, { host }) => total + (host?.status.counters[name] ?? 0), 0));
    return {
      seed: this.seed,
      failure,
      faults: this.faults,
      injected: Object.fromEntries(injected),
      operations: { ...run.counts, proven: 0, aged: 0 },
      checked: sum(({ checkedCount }) => checkedCount),
      elections: sum(({ cluster }) => cluster.checks.electionCount),
      entriesReadBack: counterTotal('catchUpEntriesRead'),
      snapshots: counterTotal('snapshotsInstalled'),
      configurations: sum(({ cluster }) => cluster.checks.configurationCount),
      repairs: counterTotal('replicasRebuilt'),
      mapChanges: sum(({ cluster }) => cluster.clusterChecks.changes.length),
      splits: sum(({ cluster }) => cluster.checks.splitCount),
      valueFiles: sum(({ cluster }) =>
        cluster.nodes.reduce((total, { machine }) => total + machine.valueDisk.counts.removed, 0),
      ),
      leaderless: workloads.sets.counts,
      watches: workloads.watchCounts,
      transactions: zeroTransactionCounts,
      indexChecks: 0,
      history: [],
      pairs: run.effects.pairs,
      events: world.eventCount,
      virtualMs: Math.round(world.nowMs),
      digest: world.digest,
    };
  }
}
