/**
 * One seeded run of the whole store. The seed draws the enabled features, the bucket settings, the operator's actions
 * and the faults. All workloads use the same buckets, and their clients outlive every fault (docs/internals/testing.md).
 */
import { crc32 } from 'node:zlib';
import { messageOf } from '../../../src/base/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import { defaultSessionLimits } from '../../../src/storage/state-machine/sessions/sessions.js';
import { gzip } from '../../../src/tools/backup/gzip.js';
import { gzipAtOnce } from '../../support/gzip-at-once.js';
import { Violation } from '../checks.js';
import { drawNodeSettings, smallValueLimits } from '../cluster-settings.js';
import { usualClusterKinds } from '../cluster-simulation.js';
import { type Fault, isAction } from '../faults.js';
import type { RunOptions, RunResult } from '../run.js';
import { noTransactions } from '../transaction-load.js';
import { countUuids } from '../uuids.js';
import { World } from '../world.js';
import { AtRest } from './at-rest.js';
import { drawFeatures, Effects } from './features.js';
import { lookEveryMs } from './lease-load.js';
import { Mirroring } from './mirroring.js';
import { Operator } from './operator.js';
import { drawPlan } from './plan.js';
import { judgeReception } from './reception.js';
import { Run } from './run.js';
import { machines, Site } from './site.js';
import { judgeTables } from './tables.js';
import { Workloads } from './workloads.js';

export async function runStoreSeed(seed: number, options: RunOptions = {}): Promise<RunResult> {
  await initHash();
  const real = { ...gzip };
  Object.assign(gzip, gzipAtOnce);
  const restoreUuids = countUuids();
  try {
    return await new StoreSimulation(seed, options).result();
  } finally {
    Object.assign(gzip, real);
    restoreUuids();
  }
}

const smallUpkeep = { removals: { maxRecords: 48, maxBytes: 1500 }, minHintsPerPass: 8 };

class StoreSimulation {
  private readonly world: World;
  private readonly run: Run;
  private readonly sites: readonly Site[];
  private readonly mirroring: Mirroring | undefined;
  private readonly operator: Operator;
  private readonly workloads: Workloads;
  private readonly faults: readonly Fault[];
  private readonly faultsMs: number;

  constructor(
    private readonly seed: number,
    private readonly options: RunOptions,
  ) {
    const world = new World(seed);
    this.world = world;
    const features = drawFeatures(world, options.preset ?? {});
    const rememberedMs = world.pick([8000, defaultSessionLimits.idleMs]);
    const run = new Run(world, features, new Effects(), rememberedMs);
    this.run = run;
    this.trace('run', 'features', {
      on: [...features],
      rememberedMs,
      level: run.firstLevel,
      hasLargeMap: run.hasLargeMap,
    });
    const first = this.foundSite('first', undefined);
    const second = run.has('mirror') ? this.foundSite('second', first) : undefined;
    this.sites = second === undefined ? [first] : [first, second];
    if (second !== undefined) first.clients.push(...second.cluster.nodes.map(({ id }) => id));
    this.mirroring = second && new Mirroring(run, first, second);
    this.operator = new Operator(this.run, first, this.mirroring);
    this.workloads = new Workloads(run, this.sites);
    this.faultsMs = world.pick([5000, 8000, 12_000]);
    const drawn = drawPlan(run, this.faultsMs, options.kinds ?? usualClusterKinds);
    this.faults = options.faults ?? drawn;
    world.vary(options.variant);
    this.watchNodes();
  }

  private readonly trace = (node: string, what: string, fields: Readonly<Record<string, unknown>> = {}): void => {
    this.world.note(crc32(node + what));
    this.options.onTrace?.(
      `${this.world.nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${what} ${JSON.stringify(fields)}`,
    );
  };

  private foundSite(name: string, source: Site | undefined): Site {
    const { world, run, trace } = this;
    const settings = {
      ...drawNodeSettings(world, run.has('value-files')),
      ...(run.has('value-files') && run.has('bulk') ? { valueLimits: smallValueLimits } : {}),
      cpu: { isContended: run.has('burst') },
      sessions: { ...defaultSessionLimits, maxSessions: world.pick([3, 10_000]), idleMs: run.rememberedMs },
      changeBytes: world.pick([4000, 1_000_000]),
      upkeep: run.rememberedMs === defaultSessionLimits.idleMs ? {} : smallUpkeep,
    };
    // Leaderless replicas have no log that shows when a lost one is complete again.
    const maxLosses = run.has('leaderless') ? 1 : machines;
    return new Site({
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
  private watchNodes(): void {
    const { world, sites } = this;
    const look = (): void => {
      for (const { eras, cluster } of sites) eras.settle(cluster);
      this.workloads.leases.look();
      world.at(lookEveryMs, look);
    };
    look();
    for (const site of sites) judgeReception(site);
    let turn = 0;
    const reload = (): void => {
      const nodes = sites.flatMap(({ cluster }) => cluster.nodes);
      const node = nodes[turn++ % nodes.length];
      if (node !== undefined) judgeTables(node).catch((error: unknown) => world.fail(error));
      world.at(200, reload);
    };
    reload();
  }

  private async underFaults(): Promise<void> {
    const { world, sites, operator, run } = this;
    const atRest = new AtRest(run, sites);
    await atRest.until(() =>
      sites.every(({ cluster }) => cluster.map.level === run.firstLevel) ? undefined : 'the clusters are founded',
    );
    operator.setUp();
    await atRest.until(() => (operator.isIdle ? undefined : 'the buckets are created'));
    this.workloads.start();
    for (const site of sites) {
      const isHere = ({ kind, isAtMirror = false }: Fault): boolean =>
        !isAction(kind) && isAtMirror === (site.source !== undefined);
      site.beginFaults(this.faults.filter(isHere));
    }
    for (const { kind, atMs, strength } of this.faults)
      if (isAction(kind)) world.at(atMs, () => operator.act(kind, strength));
    await world.runUntil(world.nowMs + this.faultsMs);
  }

  private async recover(): Promise<void> {
    const { world, sites, operator, workloads, run } = this;
    const atRest = new AtRest(run, sites);
    this.trace('fault', 'all faults end');
    for (const site of sites) site.endFaults();
    const untilOperator = (isDone: () => boolean, what: string): Promise<void> =>
      atRest.until(() => {
        // Some nodes were stopping when the faults ended.
        for (const node of sites.flatMap(({ cluster }) => cluster.nodes)) node.start();
        return isDone() ? undefined : `the operator ${what}`;
      });
    await untilOperator(() => operator.isIdle, 'finishes');
    await world.runUntil(world.nowMs + 1000);
    // The remaining mistakes mostly wait, and the full load would make that the costliest part of the run.
    for (const site of sites) site.loadShare = 0.1;
    await untilOperator(() => !operator.isMakingMistakes, 'has an opportunity for each mistake');
    await operator.oldMachines?.untilWithdrawn(atRest);
    run.isLoaded = false;
    // A rollback may have returned to the time between a bucket's removal and its recreation.
    operator.setUp();
    for (const site of sites) site.makeSpace();
    await atRest.until(() => (operator.isIdle && workloads.isIdle ? undefined : 'clients get their responses'));
    await atRest.untilClustersRest();
    await atRest.untilTransactionsEnd();
    this.trace('run', 'at rest');
    await workloads.judgeAtRest(atRest);
    await this.mirroring?.judgeAtRest(atRest);
    workloads.end();
    await atRest.untilLeasedKeysGo();
    await this.mirroring?.end(atRest);
    await atRest.untilLeasedKeysGo();
    await atRest.judgeStates();
    await atRest.judgeEmptied(workloads.survivors);
    const nodes = sites.flatMap(({ cluster }) => cluster.nodes);
    if (nodes.some(({ machine }) => machine.values.counts.writes > 0)) run.effects.noteForAll('value-files');
    await atRest.judgeRemoved();
    await operator.oldMachines?.judgeData(atRest);
  }

  async result(): Promise<RunResult> {
    const { world, sites, run, workloads } = this;
    let failure: RunResult['failure'];
    try {
      await this.underFaults();
      await this.recover();
    } catch (error) {
      const check = error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error';
      failure = { check, message: messageOf(error) };
      this.options.onTrace?.(`FAILED ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
    }
    const injected = new Map<string, number>([...this.operator.done, ...run.mistakes]);
    for (const [kind, count] of sites.flatMap(({ injections }) => injections.flatMap((one) => [...one.injected])))
      injected.set(kind, (injected.get(kind) ?? 0) + count);
    const sum = (of: (site: Site) => number): number => sites.reduce((total, site) => total + of(site), 0);
    const counted = (name: string): number =>
      sum(({ cluster }) => cluster.nodes.reduce((total, { host }) => total + (host?.status.counters[name] ?? 0), 0));
    return {
      seed: this.seed,
      failure,
      faults: this.faults,
      injected: Object.fromEntries(injected),
      operations: { ...run.counts, proven: 0, aged: 0 },
      checked: sum(({ judged }) => judged),
      elections: sum(({ cluster }) => cluster.checks.elections),
      entriesReadBack: counted('catchUpEntriesRead'),
      snapshots: counted('snapshotsInstalled'),
      configurations: sum(({ cluster }) => cluster.checks.configurations),
      repairs: counted('replicasRebuilt'),
      mapChanges: sum(({ cluster }) => cluster.truth.changes.length),
      splits: sum(({ cluster }) => cluster.checks.splits),
      valueFiles: sum(({ cluster }) =>
        cluster.nodes.reduce((total, { machine }) => total + machine.values.counts.removed, 0),
      ),
      leaderless: workloads.sets.counts,
      watches: workloads.watchCounts,
      transactions: noTransactions,
      indexChecks: 0,
      history: [],
      pairs: run.effects.pairs,
      events: world.events,
      virtualMs: Math.round(world.nowMs),
      digest: world.digest,
    };
  }
}
