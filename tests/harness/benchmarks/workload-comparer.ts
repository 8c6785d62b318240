/**
 * Measures workloads on the running clusters of one repeat, in the order of `slices.ts`.
 *
 * Invariants:
 * 1. Only one cluster is under load at a time.
 * 2. A peer and its counterparts form a group. Its members get the same warm-up, trials, setting, slices and keys, so
 *    that nothing but the clusters themselves can differ.
 * 3. A cluster that fails gets no further turn and no result in that workload.
 */
import { RingraftError } from '../../../src/base/index.js';
import { findBestSetting, type Trial } from './driver-setting.js';
import { type DriverSetting, mergeSlices, type RunMeasurement, type Slice } from './load-process-pool.js';
import { type BenchmarkPeer, basePeerOf } from './peer.js';
import type { RepeatResult } from './results.js';
import { ratioOf, roundSignificant, sumOf } from './shared/statistics.js';
import { leadInShare, orderOfRound, planSlices, type SlicePlan, sliceSecondsFor } from './slices.js';
import { type BenchmarkWorkload, type Dataset, isLoadWorkload } from './workload.js';

export type ComparisonTimes = {
  /** The measured time of each cluster for each workload. */
  readonly seconds: number;
  readonly maxSliceSeconds: number;
  readonly warmupSeconds: number;
  /** The warm-up of each cluster before its first measurement, which gives JIT compilers time to finish. */
  readonly settleSeconds: number;
  /** The time for which a group tries each setting. */
  readonly trialSeconds: number;
};

export type TurnRequest = {
  readonly setting: DriverSetting;
  readonly leadInSeconds: number;
  readonly seconds: number;
  readonly seed: number;
};

/** A slice, with the time since the cluster's previous one, and the CPU time that its servers used meanwhile. */
export type Turn = Slice & { readonly waitedSeconds: number; readonly waitingCpuSeconds: number };

export type Contestant = {
  readonly peer: Pick<BenchmarkPeer, 'name'>;
  routes(): Promise<readonly string[]>;
  load(dataset: Dataset): Promise<Slice>;
  run(workload: BenchmarkWorkload, request: TurnRequest): Promise<Turn>;
};

type WorkloadOutcome<Cluster> = {
  readonly results: ReadonlyMap<Cluster, Omit<RepeatResult, 'residentMb'>>;
  readonly failures: ReadonlyMap<Cluster, unknown>;
};

/** A cluster, and how it is driven in some rounds. */
type Entrant<Cluster> = { readonly cluster: Cluster; readonly setting: DriverSetting; readonly seconds: number };

/** The minimum number of operations in flight while a cluster settles. */
const minSettleInFlight = 64;
/** Each later operation mix or load process settles for this fraction of the first one's time. */
const laterSettleFraction = 1 / 3;
/** Clusters settle in turns too, because V8 shrinks the heap of a process that has been idle for some seconds. */
const maxSettleTurnSeconds = 1;

export const formatErrors = ({ errors }: RunMeasurement): string =>
  Object.entries(errors)
    .map(([code, count]) => `, ${count} times ${code}`)
    .join('');

export class WorkloadComparer<Cluster extends Contestant> {
  private readonly plan: SlicePlan;
  private readonly loadedPrefixes = new Map<Cluster, ReadonlySet<string>>();
  /** The operation mixes with which each cluster has settled. Node optimizes code only after it has run often. */
  private readonly settledMixes = new Map<Cluster, ReadonlySet<string>>();
  private failures = new Map<Cluster, unknown>();
  private roundCount = 0;

  /** `settings` holds the setting of each group and workload. Missing ones are chosen and added. */
  constructor(
    private readonly times: ComparisonTimes,
    private readonly maxProcesses: number,
    private readonly repeat: number,
    private readonly settings: Map<string, DriverSetting>,
  ) {
    this.plan = planSlices(times.seconds, times.maxSliceSeconds);
  }

  async compare(workload: BenchmarkWorkload, clusters: readonly Cluster[]): Promise<WorkloadOutcome<Cluster>> {
    this.failures = new Map();
    const loadings = await this.load(workload, clusters);
    const results = isLoadWorkload(workload) ? loadings : await this.measure(workload, groupsOf(clusters));
    // A failed cluster gets new load processes, which are cold.
    for (const cluster of this.failures.keys()) this.settledMixes.delete(cluster);
    return { results, failures: this.failures };
  }

  /** Returns undefined if the cluster fails, or has failed before. */
  private async attempt<T>(cluster: Cluster, action: () => Promise<T>): Promise<T | undefined> {
    if (this.failures.has(cluster)) return undefined;
    try {
      return await action();
    } catch (error) {
      this.failures.set(cluster, error);
      return undefined;
    }
  }

  /** Loads the workload's dataset in one piece into each cluster that lacks it. */
  private async load(workload: BenchmarkWorkload, clusters: readonly Cluster[]): Promise<Map<Cluster, RunMeasurement>> {
    const { dataset } = workload;
    const measurements = new Map<Cluster, RunMeasurement>();
    for (const cluster of clusters) {
      const prefixes = this.loadedPrefixes.get(cluster) ?? new Set();
      if (prefixes.has(dataset.prefix) && !isLoadWorkload(workload)) continue;
      const slice = await this.attempt(cluster, () => cluster.load(dataset));
      if (slice === undefined) continue;
      this.loadedPrefixes.set(cluster, new Set([...prefixes, dataset.prefix]));
      measurements.set(cluster, mergeSlices([slice]));
    }
    return measurements;
  }

  private async measure(
    workload: BenchmarkWorkload,
    groups: readonly (readonly Cluster[])[],
  ): Promise<WorkloadOutcome<Cluster>['results']> {
    const entrants = await this.prepare(workload, groups);
    const results = new Map<Cluster, Omit<RepeatResult, 'residentMb'>>();
    for (const [{ cluster, seconds }, turns] of await this.alternate(workload, entrants, this.plan.rounds)) {
      const measurement = mergeSlices(turns);
      if (measurement.perSecond === 0) {
        this.failures.set(
          cluster,
          new RingraftError('TIMEOUT', `${workload.name} got no response${formatErrors(measurement)}`),
        );
        continue;
      }
      const perSecond = turns.map((turn) => roundSignificant(turn.perSecond));
      const waitingCores =
        ratioOf(sumOf(turns.map((turn) => turn.waitingCpuSeconds)), sumOf(turns.map((turn) => turn.waitedSeconds))) ??
        0;
      const latencies = workload.pauseMs === undefined ? {} : { p50Ms: turns.map(({ p50Ms }) => p50Ms) };
      const slices = { repeat: this.repeat, seconds, perSecond, waitingCores, ...latencies };
      results.set(cluster, { ...measurement, slices });
    }
    return results;
  }

  /** Warms the clusters up, and chooses each group's setting and the length of its slices. */
  private async prepare(
    workload: BenchmarkWorkload,
    groups: readonly (readonly Cluster[])[],
  ): Promise<readonly (readonly Entrant<Cluster>[])[]> {
    const routedGroups: { readonly group: readonly Cluster[]; readonly routes: readonly string[] }[] = [];
    for (const group of groups) {
      let routes: readonly string[] | undefined;
      for (const cluster of group) routes ??= await this.attempt(cluster, () => cluster.routes());
      if (routes !== undefined) routedGroups.push({ group, routes });
    }
    const onFirstRoute = routedGroups.map(({ group, routes }) =>
      entrantsOf(group, { route: routes[0] as string, processes: 1 }, this.plan.sliceSeconds),
    );
    if (workload.pauseMs !== undefined) return onFirstRoute;
    // Trials on a cold cluster would favour the setting that is tried last.
    await this.settle(workload, onFirstRoute);
    const warmupSeconds = Math.max(this.times.warmupSeconds, this.plan.sliceSeconds);
    const entrants: (readonly Entrant<Cluster>[])[] = [];
    for (const { group, routes } of routedGroups)
      entrants.push(entrantsOf(group, await this.settingOf(workload, group, routes), warmupSeconds));
    await this.settle(workload, entrants);
    const warmups = await this.alternate(workload, entrants, 1, 0);
    return entrants.map((group) => {
      const latenciesMs = group.flatMap((entrant) => warmups.get(entrant) ?? []).map(({ p50Ms }) => p50Ms);
      return group.map((entrant) => ({ ...entrant, seconds: sliceSecondsFor(this.plan, latenciesMs) }));
    });
  }

  /** Loads each cluster for which the workload's mix, or its number of load processes, is new. */
  private async settle(workload: BenchmarkWorkload, groups: readonly (readonly Entrant<Cluster>[])[]): Promise<void> {
    const { settleSeconds } = this.times;
    const rounds = Math.ceil(settleSeconds / maxSettleTurnSeconds);
    const coldGroups = groups.map((group) =>
      group.flatMap(({ cluster, setting }) => {
        const mix = JSON.stringify([workload.mix, setting.processes]);
        const mixes = this.settledMixes.get(cluster) ?? new Set();
        if (mixes.has(mix)) return [];
        this.settledMixes.set(cluster, new Set([...mixes, mix]));
        return [{ cluster, setting, seconds: (settleSeconds * (mixes.size === 0 ? 1 : laterSettleFraction)) / rounds }];
      }),
    );
    await this.alternate(
      { ...workload, inFlight: Math.max(workload.inFlight, minSettleInFlight) },
      coldGroups,
      rounds,
      0,
    );
  }

  private async settingOf(
    workload: BenchmarkWorkload,
    group: readonly Cluster[],
    routes: readonly string[],
  ): Promise<DriverSetting> {
    const key = `${basePeerOf((group[0] as Cluster).peer.name)} ${workload.name}`;
    const maxProcesses = workload.watchers === undefined ? this.maxProcesses : 1;
    const setting =
      this.settings.get(key) ??
      (await findBestSetting(routes, workload.inFlight, maxProcesses, (settings) =>
        this.runTrials(workload, group, settings),
      ));
    this.settings.set(key, setting);
    return setting;
  }

  /** Every member tries every setting, so that the choice favours none of them. */
  private async runTrials(
    workload: BenchmarkWorkload,
    group: readonly Cluster[],
    settings: readonly DriverSetting[],
  ): Promise<readonly Trial[]> {
    const { rounds, sliceSeconds } = planSlices(this.times.trialSeconds / group.length, this.times.maxSliceSeconds);
    const entrants = settings.map((setting) => entrantsOf(group, setting, sliceSeconds));
    await this.settle(workload, entrants);
    const turnsByEntrant = await this.alternate(workload, entrants, rounds);
    return settings.map((setting, index) => {
      const turns = (entrants[index] ?? []).flatMap((entrant) => turnsByEntrant.get(entrant) ?? []);
      return turns.length === 0 ? { setting, perSecond: 0, clientBusy: 0 } : mergeSlices(turns);
    });
  }

  /** Gives each entrant one turn in each round, and returns the turns of those that did not fail. */
  private async alternate(
    workload: BenchmarkWorkload,
    groups: readonly (readonly Entrant<Cluster>[])[],
    rounds: number,
    leadIn = leadInShare,
  ): Promise<ReadonlyMap<Entrant<Cluster>, readonly Turn[]>> {
    const turnsByEntrant = new Map(groups.flat().map((entrant) => [entrant, [] as Turn[]]));
    for (let round = 0; round < rounds; round++) {
      // With the same seed again, a slice would find the keys of the previous one in the caches.
      const seed = ++this.roundCount;
      for (const entrant of orderOfRound(groups, round)) {
        const { cluster, setting, seconds } = entrant;
        const request = { setting, leadInSeconds: leadIn * seconds, seconds, seed };
        const turn = await this.attempt(cluster, () => cluster.run(workload, request));
        if (turn !== undefined) turnsByEntrant.get(entrant)?.push(turn);
      }
    }
    return new Map([...turnsByEntrant].filter(([{ cluster }]) => !this.failures.has(cluster)));
  }
}

function groupsOf<Cluster extends Contestant>(clusters: readonly Cluster[]): readonly (readonly Cluster[])[] {
  const baseNames = clusters.map(({ peer }) => basePeerOf(peer.name));
  return [...new Set(baseNames)].map((name) => clusters.filter((_, index) => baseNames[index] === name));
}

const entrantsOf = <Cluster>(
  group: readonly Cluster[],
  setting: DriverSetting,
  seconds: number,
): readonly Entrant<Cluster>[] => group.map((cluster) => ({ cluster, setting, seconds }));
