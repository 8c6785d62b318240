/** Describes the machine that the benchmark runs on. */
import { execFileSync } from 'node:child_process';
import { cpus, loadavg, release, totalmem, type } from 'node:os';
import { hasProcFiles } from '../../../support/real-cluster/process-stats.js';
import { usageError } from './options.js';

export type MachineInfo = {
  readonly processor: string;
  readonly cores: number;
  readonly memoryGb: number;
  readonly system: string;
  /** The disk that holds the data of all systems. */
  readonly disk: string;
  readonly node: string;
};

/** The file system type and device, or `unknown`. */
function diskOf(directory: string): string {
  try {
    const text = execFileSync('df', ['--output=source,fstype', directory], { encoding: 'utf8', stdio: 'pipe' });
    const [source = '', fileSystem = ''] = (text.trim().split('\n')[1] ?? '').split(/\s+/);
    return source === '' ? 'unknown' : `${fileSystem} on ${source}`;
  } catch {
    return 'unknown';
  }
}

export const machineInfoOf = (directory: string): MachineInfo => ({
  processor: cpus()[0]?.model.trim() ?? 'unknown',
  cores: cpus().length,
  memoryGb: Math.round(totalmem() / 1e9),
  system: `${type()} ${release()}`,
  disk: diskOf(directory),
  node: process.version,
});

export const describeMachine = ({ processor, cores, memoryGb, system, disk, node }: MachineInfo): string =>
  `${processor}, ${cores} cores, ${memoryGb} GB, ${system}, ${disk}, Node ${node}`;

export function requireProcFiles(): void {
  if (!hasProcFiles()) throw usageError('processes are measured through /proc, which this system does not have');
}

/** The one-minute load average. Read before the benchmark starts anything, it measures unrelated work. */
export const currentLoadAverage = (): number => Number((loadavg()[0] ?? 0).toFixed(1));

/** The load per core above which unrelated work distorts the results. */
const maxQuietLoadPerCore = 0.5;

/** A warning that the machine was busy. Undefined if it was quiet or the load is unknown. */
export const busyMachineWarning = ({ cores }: MachineInfo, load: number | undefined): string | undefined =>
  load === undefined || load <= cores * maxQuietLoadPerCore
    ? undefined
    : `the machine had other work (a load of ${load} before the start): these figures say little`;

/** Flushes dirty pages, so that earlier writes do not disturb the next measurement. */
export function flushDirtyPages(): void {
  try {
    execFileSync('sync', { stdio: 'ignore' });
  } catch {
    // Without `sync` the measurement is only a little noisier.
  }
}
