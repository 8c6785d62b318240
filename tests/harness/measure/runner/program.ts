/**
 * The harness of the measurement programs: it provides a cluster, prints the result on standard output and progress on
 * standard error, sets the exit code, and cleans up.
 */

import { tmpdir } from 'node:os';
import { colorsFor } from '../../../../src/tools/terminal/colors.js';
import { json } from '../../../../src/tools/terminal/json.js';
import { startProgress } from '../../../../src/tools/terminal/progress.js';
import { table } from '../../../../src/tools/terminal/table.js';
import { TestCluster, type TestClusterOptions } from '../../../support/cluster.js';
import { unlessStopped } from '../../../support/program-runner.js';
import { log, runCommand } from '../../benchmarks/shared/command.js';
import { machineInfoOf } from '../../benchmarks/shared/machine.js';
import { type OptionSpecs, type OptionValues, parseOptions } from '../../benchmarks/shared/options.js';
import { sumByName } from '../../benchmarks/shared/statistics.js';
import { ViolationLog } from '../../crash/violations.js';
import { MeasuredCluster } from '../cluster/measured-cluster.js';

export const bucket = 'default';
/** Long enough that a busy machine is no error. */
export const operationTimeoutMs = 30_000;

export type ReportSection = {
  readonly title: string;
  /** The first column is aligned left, and the rest right. */
  readonly columns: readonly string[];
  readonly rows: readonly (readonly (string | number)[])[];
};

/** The result of a measurement, as text sections and as machine-readable facts. */
export type MeasurementResult = {
  readonly sections: readonly ReportSection[];
  readonly stats: Readonly<Record<string, unknown>>;
};

export type MeasurementContext<Options> = {
  readonly options: Options;
  readonly measuredCluster: MeasuredCluster;
  readonly violations: ViolationLog;
  readonly log: (text: string) => void;
  /** Stops the current clusters and creates another one. */
  nextCluster(options: TestClusterOptions): Promise<MeasuredCluster>;
  /** Creates a cluster beside the current ones. */
  addCluster(options: TestClusterOptions): Promise<MeasuredCluster>;
};

export type MeasurementProgram<Specs extends OptionSpecs> = {
  readonly name: string;
  readonly summary: string;
  readonly optionSpecs: Specs;
  /** The default is three nodes. */
  clusterOptionsOf(options: OptionValues<Specs>): TestClusterOptions;
  measure(context: MeasurementContext<OptionValues<Specs>>): Promise<MeasurementResult>;
};

async function run<Specs extends OptionSpecs>(
  program: MeasurementProgram<Specs>,
  stopSignal: AbortSignal,
): Promise<number> {
  const {
    json: asJson,
    keep,
    ...programOptions
  } = parseOptions(`measure -- ${program.name}`, program.summary, program.optionSpecs);
  const options = programOptions as unknown as OptionValues<Specs>;
  const violations = new ViolationLog(log);
  const clusters = new RunClusters(violations, keep);
  stopSignal.addEventListener('abort', () => clusters.abandon());
  try {
    const measuredCluster = await clusters.nextCluster(program.clusterOptionsOf(options));
    const context = {
      options,
      measuredCluster,
      violations,
      log,
      nextCluster: (clusterOptions: TestClusterOptions) => clusters.nextCluster(clusterOptions),
      addCluster: (clusterOptions: TestClusterOptions) => clusters.addCluster(clusterOptions),
    };
    const { sections, stats } = await unlessStopped(stopSignal, () => program.measure(context));
    const warnings = clusters.warningsSoFar();
    const machine = machineInfoOf(tmpdir());
    const violationSummary = { count: violations.count, kept: violations.kept };
    const report = { program: program.name, options, machine, ...stats, warnings, violations: violationSummary };
    process.stdout.write(asJson ? json(report) : formatReport(sections, warnings, violations));
    return violations.count === 0 ? 0 : 1;
  } finally {
    await clusters.end();
  }
}

/** The clusters of a run, and the warnings of their nodes. */
class RunClusters {
  private readonly allWarnings: ReadonlyMap<string, number>[] = [];
  private readonly current: MeasuredCluster[] = [];
  private isAbandoned = false;

  constructor(
    private readonly violations: ViolationLog,
    private readonly keep: boolean,
  ) {}

  async nextCluster(options: TestClusterOptions): Promise<MeasuredCluster> {
    await this.end();
    return this.addCluster(options);
  }

  async addCluster(options: TestClusterOptions): Promise<MeasuredCluster> {
    const measuredCluster = new MeasuredCluster(await TestCluster.create({ nodes: 3, ...options }), this.violations);
    this.current.push(measuredCluster);
    this.allWarnings.push(measuredCluster.logs.warnings);
    if (this.isAbandoned) measuredCluster.abandon();
    return measuredCluster;
  }

  abandon(): void {
    this.isAbandoned = true;
    for (const measuredCluster of this.current) measuredCluster.abandon();
  }

  async end(): Promise<void> {
    const stops = this.current.splice(0).map((measuredCluster) => this.stop(measuredCluster));
    // A crash in one cluster must not end the process before the others have stopped.
    await Promise.allSettled(stops);
    await Promise.all(stops);
  }

  private async stop(measuredCluster: MeasuredCluster): Promise<void> {
    measuredCluster.abandon();
    log(this.keep ? `keeping ${measuredCluster.cluster.directory}` : 'cleaning up');
    await measuredCluster.cluster.stop(this.keep);
  }

  /** The number of warnings of all nodes, by message. */
  warningsSoFar(): Record<string, number> {
    return sumByName(this.allWarnings.flatMap((warnings) => [...warnings]));
  }
}

function formatReport(
  sections: readonly ReportSection[],
  warnings: Readonly<Record<string, number>>,
  { count, kept }: ViolationLog,
): string {
  const colors = colorsFor(process.stdout, process.env);
  const tables = sections.map(({ title, columns, rows }) => {
    const headers = columns.map((name, index) => ({ name, right: index > 0 }));
    return `\n${colors.bold(title)}\n${table(headers, rows, colors)}`;
  });
  const warningLines = Object.entries(warnings).map(
    ([message, count]) => `warning of a node, ${count} times: ${message}\n`,
  );
  const checks =
    count === 0
      ? 'all checks held\n'
      : `${count} CHECKS FAILED\n${kept.map((violation) => `- ${violation}\n`).join('')}`;
  return `${tables.join('')}\n${warningLines.join('')}${checks}`;
}

/** Runs the program and then exits the process. */
export function runProgram<Specs extends OptionSpecs>(program: MeasurementProgram<Specs>): void {
  runCommand((stopSignal) => run(program, stopSignal));
}

/** Runs long work over keys, and shows its progress on standard error. Returns the elapsed seconds. */
export async function withProgress(
  label: string,
  keys: number,
  task: (onDone: (keys: number) => void) => Promise<void>,
): Promise<number> {
  const progress = startProgress({ err: process.stderr }, label, keys, 'keys');
  const startedMs = performance.now();
  try {
    await task((count) => progress.advance(count));
  } finally {
    progress.stop();
  }
  return (performance.now() - startedMs) / 1000;
}
