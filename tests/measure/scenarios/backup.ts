/** The steps that `backup` takes one build through, each with that build's kvctl. Every export is verified. */
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { TestClusterOptions } from '../../support/cluster.js';
import type { Build } from '../../upgrade/releases.js';
import { type CommandCost, measureCommand, startSettled, waitUntilIdle } from '../cluster/commands.js';
import type { VersionedDataSet } from '../load/data-set.js';
import { measurePeakRate, SteadyLoad } from '../load/steady-load.js';
import type { MeasurementContext } from '../runner/program.js';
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

export type BackupRunResult = {
  readonly costs: ReadonlyMap<string, CommandCost>;
  readonly load: SteadyLoad | undefined;
};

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

  const client = await startSettled(measuredCluster, build);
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
  await startSettled(measuredCluster, build);
  await runCommand('restore', 'backup', 'restore', idleBackupPath);
  await waitUntilIdle(measuredCluster);
  await runCommand('restore --replace', 'backup', 'restore', idleBackupPath, '--replace');
  await runExport('export right after that');
  return { costs, load };
}
