/**
 * The results of a comparison: the individual repeats and their summaries. These types define the output of `-o json`.
 */

import type { RunMeasurement } from './load-process-pool.js';
import { basePeerOf, otherBuildPeers, type PeerName } from './peer.js';
import { estimateRatio, type PairedSlices, type RatioEstimate } from './ratio-estimate.js';
import type { MachineInfo } from './shared/machine.js';
import { type MedianRange, medianRangeOf, ratioOf, roundSignificant, sumOf } from './shared/statistics.js';
import type { BenchmarkWorkload } from './workload.js';

type SystemInfo = {
  readonly name: PeerName;
  readonly title: string;
  readonly version: string;
  readonly deployment: string;
  readonly client: string;
};

export type ComparisonMeta = {
  readonly command: string;
  readonly date: string;
  readonly machine: MachineInfo;
  readonly systems: readonly SystemInfo[];
  readonly repeats: number;
  /** The measured time of each system for each workload, in one repeat. */
  readonly seconds: number;
  /** The number of slices into which that time is divided. Absent in results from an earlier version, which had none. */
  readonly slices?: number;
  /** Ringraft's shard count, unless a workload sets its own. */
  readonly shards: number;
  /** Systems that were left out, and why. */
  readonly skipped: readonly string[];
  /** The one-minute load average just before the run. */
  readonly otherLoad?: number;
};

export type RepeatResult = RunMeasurement & {
  /** The resident memory of each server process after the workload, in megabytes. */
  readonly residentMb: Readonly<Record<string, number>>;
  /** Absent if the workload is the loading of a dataset, and in results from an earlier version. */
  readonly slices?: {
    /** Slices of two systems are neighbours if they have the same repeat and the same index. */
    readonly repeat: number;
    readonly seconds: number;
    readonly perSecond: readonly number[];
    /** Only under light load, where the pauses decide the throughput. */
    readonly p50Ms?: readonly number[];
    /** The cores that the servers used while they waited for their turn. */
    readonly waitingCores: number;
  };
};

/** The medians over the repeats. `range` has the minimum and maximum of throughput, p50 and p99. */
export type SystemResult = {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Absent in results from an earlier version. */
  readonly p999Ms?: number;
  readonly range: Readonly<Record<'perSecond' | 'p50Ms' | 'p99Ms', readonly [min: number, max: number]>>;
  /** The cores used by the load processes, and by all servers. */
  readonly clientCores: number;
  readonly serverCores: number;
  /** The CPU time of all servers per operation. */
  readonly serverMicrosPerOperation: number;
  /** The event loop utilization of the busiest load process. Near 1, the client may be the bottleneck. */
  readonly clientBusy: number;
  readonly residentMb: number;
  readonly errors: number;
  readonly missed: number;
  readonly remark?: string;
  readonly repeats: readonly RepeatResult[];
};

/** The result of Ringraft's direct client, divided by the other system's. */
type PeerRatios = Partial<RatioEstimate> & { readonly p50?: number; readonly p99?: number };

export type WorkloadResult = {
  readonly workload: string;
  readonly family: string;
  readonly describe: string;
  readonly results: Readonly<Partial<Record<PeerName, SystemResult>>>;
  readonly ratios: Readonly<Partial<Record<PeerName, PeerRatios>>>;
  /** The throughput of each way to use Ringraft, divided by that of the same way in the build of `--before`. */
  readonly ratiosToOtherBuild?: Readonly<Partial<Record<PeerName, RatioEstimate>>>;
  /** Notes on systems that have no result, or whose result needs a caveat. */
  readonly notes: readonly string[];
};

export type BenchmarkComparison = { readonly meta: ComparisonMeta; readonly workloads: readonly WorkloadResult[] };

/** Parses the output of `-o json`, skipping any lines that `npm run` printed before it. */
export const parseComparison = (text: string): BenchmarkComparison =>
  JSON.parse(text.slice(Math.max(0, text.indexOf('{'))));

/** Collects the measurements. It can be summarized at any time, so an interrupted run still has results. */
export class ResultCollector {
  private readonly repeats = new Map<string, RepeatResult[]>();
  private readonly remarks = new Map<string, string>();
  private readonly notes = new Map<string, Set<string>>();

  add(workload: string, peer: PeerName, repeat: RepeatResult, remark: string | undefined): void {
    const key = `${workload} ${peer}`;
    const existingRepeats = this.repeats.get(key) ?? [];
    existingRepeats.push(repeat);
    this.repeats.set(key, existingRepeats);
    if (remark !== undefined) this.remarks.set(key, remark);
  }

  addNote(workload: string, text: string): void {
    this.notes.set(workload, (this.notes.get(workload) ?? new Set()).add(text));
  }

  comparison(meta: ComparisonMeta, workloads: readonly BenchmarkWorkload[]): BenchmarkComparison {
    const names = meta.systems.map(({ name }) => name);
    const workloadResults = workloads.map(({ name, family, description }): WorkloadResult => {
      const results = Object.fromEntries(names.flatMap((peer) => this.resultOf(name, peer)));
      return {
        workload: name,
        family,
        describe: description,
        results,
        ratios: ratiosOf(results),
        ...(names.includes('before') && { ratiosToOtherBuild: ratiosToOtherBuildOf(results) }),
        notes: [...(this.notes.get(name) ?? [])],
      };
    });
    return {
      meta,
      workloads: workloadResults.filter(({ results, notes }) => Object.keys(results).length > 0 || notes.length > 0),
    };
  }

  private resultOf(workload: string, peer: PeerName): readonly [PeerName, SystemResult][] {
    const key = `${workload} ${peer}`;
    const repeats = this.repeats.get(key);
    if (repeats === undefined) return [];
    return [[peer, summarizeRepeats(repeats, this.remarks.get(key))]];
  }
}

function summarizeRepeats(repeats: readonly RepeatResult[], remark: string | undefined): SystemResult {
  const medianRange = (value: (repeat: RepeatResult) => number): MedianRange => medianRangeOf(repeats.map(value));
  const median = (value: (repeat: RepeatResult) => number): number => roundSignificant(medianRange(value).median);
  const range = ({ min, max }: MedianRange): readonly [number, number] => [
    roundSignificant(min),
    roundSignificant(max),
  ];
  const [perSecond, p50, p99] = [
    medianRange((repeat) => repeat.perSecond),
    medianRange((repeat) => repeat.p50Ms),
    medianRange((repeat) => repeat.p99Ms),
  ];
  const total = (counts: Readonly<Record<string, number>>): number => sumOf(Object.values(counts));
  return {
    perSecond: roundSignificant(perSecond.median),
    p50Ms: roundSignificant(p50.median),
    p99Ms: roundSignificant(p99.median),
    p999Ms: median((repeat) => repeat.p999Ms),
    range: { perSecond: range(perSecond), p50Ms: range(p50), p99Ms: range(p99) },
    clientCores: median((repeat) => repeat.clientCores),
    serverCores: median((repeat) => repeat.serverCores),
    serverMicrosPerOperation: median((repeat) =>
      repeat.perSecond === 0 ? 0 : (repeat.serverCores * 1e6) / repeat.perSecond,
    ),
    clientBusy: median((repeat) => repeat.clientBusy),
    residentMb: median((repeat) => total(repeat.residentMb)),
    errors: repeats.reduce((sum, { errors }) => sum + total(errors), 0),
    missed: repeats.reduce((sum, { missed }) => sum + missed, 0),
    ...(remark === undefined ? {} : { remark }),
    repeats,
  };
}

function ratiosOf(results: WorkloadResult['results']): WorkloadResult['ratios'] {
  const ringraftResult = results.ringraft;
  if (ringraftResult === undefined) return {};
  const otherResults = Object.entries(results).filter(([name]) => name !== 'ringraft') as [PeerName, SystemResult][];
  return Object.fromEntries(
    otherResults.map(([name, otherResult]) => [name, ratiosBetween(ringraftResult, otherResult)]),
  );
}

function ratiosBetween(ringraftResult: SystemResult, otherResult: SystemResult): PeerRatios {
  const [p50, p99] = (['p50Ms', 'p99Ms'] as const).map((metric) =>
    ratioOf(ringraftResult[metric], otherResult[metric]),
  );
  return {
    ...throughputRatioOf(ringraftResult, otherResult),
    ...(p50 === undefined ? {} : { p50: roundSignificant(p50) }),
    ...(p99 === undefined ? {} : { p99: roundSignificant(p99) }),
  };
}

/** The peer that uses the other build in the same way, unless this peer is of that build itself. */
export const otherBuildPeerOf = (name: PeerName): PeerName | undefined =>
  name in otherBuildPeers
    ? undefined
    : (Object.keys(otherBuildPeers) as PeerName[]).find((other) => basePeerOf(other) === basePeerOf(name));

function ratiosToOtherBuildOf(results: WorkloadResult['results']): Partial<Record<PeerName, RatioEstimate>> {
  return Object.fromEntries(
    (Object.keys(results) as PeerName[]).flatMap((name) => {
      const otherName = otherBuildPeerOf(name);
      const ratio = otherName && throughputRatioOf(results[name], results[otherName]);
      return ratio === undefined ? [] : [[name, ratio]];
    }),
  );
}

/** Under light load, a slice's speed is the rate that its median latency would allow without the pauses. */
const speedsOf = ({ perSecond, p50Ms }: NonNullable<RepeatResult['slices']>): readonly number[] =>
  p50Ms?.map((ms) => ratioOf(1000, ms) ?? 0) ?? perSecond;

/** The ratio of neighbouring slices. Without such slices it is the ratio of the medians, and has no interval. */
export function throughputRatioOf(dividend?: SystemResult, divisor?: SystemResult): RatioEstimate | undefined {
  if (dividend === undefined || divisor === undefined) return undefined;
  const pairs = dividend.repeats.flatMap(({ slices }): PairedSlices[] => {
    const neighbours = divisor.repeats.find((other) => other.slices?.repeat === slices?.repeat)?.slices;
    return slices === undefined || neighbours === undefined ? [] : [[speedsOf(slices), speedsOf(neighbours)]];
  });
  const ofMedians = ratioOf(dividend.perSecond, divisor.perSecond);
  return estimateRatio(pairs) ?? (ofMedians === undefined ? undefined : { throughput: roundSignificant(ofMedians) });
}
