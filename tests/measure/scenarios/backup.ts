/** The steps that `backup` takes one build through, each with that build's kvctl. Every export is verified. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { TestClusterOptions } from '../../support/cluster.js';
import { cpuSeconds, exitedChildrenCpuSeconds, peakResidentBytes } from '../../support/real-cluster/process-stats.js';
import type { Build } from '../../upgrade/releases.js';
import { type MeasuredCluster, NotYet } from '../cluster/measured-cluster.js';
import type { VersionedDataSet } from '../load/data-set.js';
import { measurePeakRate, SteadyLoad } from '../load/steady-load.js';
import { type MeasurementContext, operationTimeoutMs } from '../runner/program.js';
import { formatSeconds } from '../runner/statistics.js';

export type BackupRunOptions = { readonly rate: number; readonly seconds: number };

export type BackupScenario = {
  readonly build: Build;
  /** The shape of the cluster that the backup is restored into. */
  readonly cluster: TestClusterOptions;
  readonly data: VersionedDataSet;
  /** An NDJSON file with the data set. */
  readonly file: string;
  /** An empty directory for backups and exports. */
  readonly directory: string;
};

/** What one command cost. The processor times are in seconds. */
type CommandCost = {
  readonly ms: number;
  readonly kvctl: number;
  readonly nodes: number;
  readonly nats: number;
  readonly kvctlPeakBytes: number;
};

export type BackupRunResult = {
  readonly costs: ReadonlyMap<string, CommandCost>;
  readonly load: SteadyLoad | undefined;
};

/** A node that uses less of a core than this has finished its compactions. */
const maxIdleShare = 0.08;

const nodeCpuSecondsOf = (measuredCluster: MeasuredCluster): number =>
  measuredCluster.nodeIds.reduce((sum, id) => sum + cpuSeconds(measuredCluster.pidOf(id)), 0);

/** Waits until the work that the last command left behind is done, so that the next one does not pay for it. */
function waitUntilIdle(measuredCluster: MeasuredCluster): Promise<void> {
  const poll = async (): Promise<void> => {
    const before = nodeCpuSecondsOf(measuredCluster);
    await sleep(1000);
    if (nodeCpuSecondsOf(measuredCluster) - before > maxIdleShare * measuredCluster.nodeIds.length)
      throw new NotYet('they are busy');
  };
  return measuredCluster.waitUntil('the nodes are idle', poll, 0);
}

async function measureCommand(
  measuredCluster: MeasuredCluster,
  { kvctl }: Build,
  args: readonly string[],
): Promise<CommandCost> {
  const { cluster, abortSignal: signal } = measuredCluster;
  const sampleUsage = () => ({
    ms: performance.now(),
    kvctl: exitedChildrenCpuSeconds(),
    nodes: nodeCpuSecondsOf(measuredCluster),
    nats: cpuSeconds(cluster.nats.pid),
  });
  const before = sampleUsage();
  const allArgs = [kvctl, ...cluster.targetArgs, '--timeout', `${operationTimeoutMs}ms`, ...args];
  const child = spawn(process.execPath, allArgs, { stdio: ['ignore', 'ignore', 'pipe'], signal });
  const stderrChunks: Buffer[] = [];
  child.stderr.on('data', (bytes: Buffer) => stderrChunks.push(bytes));
  let kvctlPeakBytes = 0;
  const memoryTimer = setInterval(() => {
    kvctlPeakBytes = peakResidentBytes(child.pid as number) || kvctlPeakBytes;
  }, 50);
  child.once('exit', () => clearInterval(memoryTimer));
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')} ended with ${code}: ${Buffer.concat(stderrChunks)}`);
  const after = sampleUsage();
  const usageDelta = (name: keyof typeof after): number => after[name] - before[name];
  return {
    ms: usageDelta('ms'),
    kvctl: usageDelta('kvctl'),
    nodes: usageDelta('nodes'),
    nats: usageDelta('nats'),
    kvctlPeakBytes,
  };
}

/** Describes the first difference between an export and the data set, which is in key order too. */
async function validateExport(path: string, data: VersionedDataSet): Promise<string | undefined> {
  let count = 0;
  for await (const line of createInterface({ input: createReadStream(path) })) {
    const { export: _, ...record } = JSON.parse(line) as Record<string, string>;
    if (!isDeepStrictEqual(record, data.firstRecordOf(count++))) return `line ${count} is ${line}`;
  }
  return count === data.keys ? undefined : `it has ${count} of ${data.keys} keys`;
}

export async function runBackupScenario(
  context: MeasurementContext<BackupRunOptions>,
  scenario: BackupScenario,
): Promise<BackupRunResult> {
  const { options, violations, log } = context;
  const { build, data, file, directory } = scenario;
  const [idleBackupPath, busyBackupPath, exportPath] = ['idle', 'busy', 'export.ndjson'].map((name) =>
    join(directory, name),
  ) as [string, string, string];
  let { measuredCluster } = context;
  const costs = new Map<string, CommandCost>();
  const runCommand = async (name: string, ...args: string[]): Promise<void> => {
    const cost = await measureCommand(measuredCluster, build, args);
    costs.set(name, cost);
    log(`${build.name}: ${name} took ${formatSeconds(cost.ms)}`);
  };
  const runExport = async (name: string): Promise<void> => {
    await runCommand(name, 'export', exportPath);
    const problem = await validateExport(exportPath, data);
    if (problem !== undefined) violations.add(`${build.name}: ${name}: ${problem}`);
  };
  const startCluster = async () => {
    const client = await measuredCluster.startAll(operationTimeoutMs);
    await measuredCluster.waitUntilSettled(client);
    await measuredCluster.cluster.untilLed(({ map }) => map.level === build.level);
    return client;
  };

  const client = await startCluster();
  await runCommand('import', 'import', file);
  data.recordImported();
  await waitUntilIdle(measuredCluster);
  await runExport('export');
  await runCommand('backup', 'backup', 'create', idleBackupPath);

  let load: SteadyLoad | undefined;
  if (options.seconds > 0) {
    const rate = options.rate || Math.round((await measurePeakRate(client, data, violations)) / 4);
    load = new SteadyLoad(client, data, rate, violations, measuredCluster.abortSignal);
    load.begin('before');
    await sleep(options.seconds * 1000);
    load.begin('during a backup');
    await runCommand('backup under load', 'backup', 'create', busyBackupPath);
    load.begin('between');
    await sleep(options.seconds * 1000);
    load.begin('during an incremental backup');
    await runCommand('incremental backup under load', 'backup', 'create', busyBackupPath);
    await load.stop();
    await data.verify(client, violations, () => {});
  }

  measuredCluster = await context.nextCluster(scenario.cluster);
  await startCluster();
  await runCommand('restore', 'backup', 'restore', idleBackupPath);
  await waitUntilIdle(measuredCluster);
  await runCommand('restore --replace', 'backup', 'restore', idleBackupPath, '--replace');
  await runExport('export right after that');
  return { costs, load };
}
