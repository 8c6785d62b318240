/** Takes the samples of a soak run, each from several readings of the nodes, the applications and the archiver. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { highest, lowest, type ShardId, systemShardId } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { dataPathOf } from '../../../../src/tools/local-cluster/paths.js';
import { residentBytes } from '../../../support/real-cluster/process-stats.js';
import { summaryOf } from '../../benchmarks/shared/statistics.js';
import { bytesOnDisk } from '../cluster/disk-use.js';
import type { ApplicationsReport } from './applications.js';
import type { Archive } from './archive.js';
import { emptyOutcomes, type ProcessSample, type SoakSample } from './samples.js';
import { readStoredSessions } from './stored-sessions.js';
import { nodeNames } from './verdict.js';

const statusTimeoutMs = 1000;
const reportTimeoutMs = 60_000;
/** With fewer calls, the p99 would be the slowest one. */
const minCallCount = 200;

export type SamplerDeps = {
  readonly admin: DirectClient;
  readonly applications: ChildProcess;
  readonly archive: Archive;
  readonly stateDirectory: string;
  readonly shardIds: readonly ShardId[];
  readonly overlapsFault: (startWallMs: number, elapsedMs: number) => boolean;
  readonly onProblem: (text: string) => void;
};

const reducers = {
  pid: highest,
  residentBytes: highest,
  openFiles: highest,
  heapBytes: lowest,
  diskBytes: highest,
  ledShards: lowest,
} satisfies Record<keyof ProcessSample, unknown>;

const readProcess = (pid: number): ProcessSample => ({
  pid,
  residentBytes: residentBytes(pid),
  openFiles: readdirSync(`/proc/${pid}/fd`).length,
});

export class Sampler {
  private processes: Record<string, ProcessSample> = {};
  private progress: Record<string, number> = {};
  private outcomes = emptyOutcomes();
  private readonly latenciesMs: number[] = [];
  private sessionNames: ReadonlySet<string> = new Set();

  constructor(private readonly deps: SamplerDeps) {}

  /** Rejects if the applications or the archiver have ended. */
  async read(): Promise<void> {
    const { applications, archive, overlapsFault, onProblem } = this.deps;
    if (!archive.process.isRunning) throw new Error(`the archiver has ended; see ${archive.logPath}`);
    this.add('archiver', readProcess(archive.process.child.pid as number));
    applications.send('report');
    const [report] = await once(applications, 'message', { signal: AbortSignal.timeout(reportTimeoutMs) });
    const { heapBytes, calls, outcomes, progress, problems } = report as ApplicationsReport;
    this.add('client', { ...readProcess(applications.pid as number), heapBytes });
    for (const [startWallMs, elapsedMs] of calls)
      if (!overlapsFault(startWallMs, elapsedMs)) this.latenciesMs.push(elapsedMs);
    for (const [startWallMs, elapsedMs, outcome] of outcomes) {
      const counts = this.outcomes[overlapsFault(startWallMs, elapsedMs) ? 'duringFaults' : 'outsideFaults'];
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
    for (const [name, count] of Object.entries(progress)) this.progress[name] = (this.progress[name] ?? 0) + count;
    for (const problem of problems) onProblem(problem);
    // A node does not respond during some faults. The verdict fails if too many samples lack it.
    await Promise.allSettled(nodeNames.map((name) => this.readNode(name)));
  }

  private async readNode(name: string): Promise<void> {
    const { pid, memory, shards } = await this.deps.admin.admin.nodeStatus(name, statusTimeoutMs);
    this.add(name, {
      ...readProcess(pid),
      heapBytes: memory.heapBytes,
      diskBytes: bytesOnDisk(dataPathOf(this.deps.stateDirectory, name)),
      ledShards: shards.filter(({ role, shardId }) => role === 'leader' && shardId !== systemShardId).length,
    });
  }

  private add(name: string, reading: ProcessSample): void {
    const previous = this.processes[name] ?? reading;
    const fields = Object.keys(reading) as (keyof ProcessSample)[];
    const entries = fields.map((field) => [field, reducers[field]([previous[field] ?? 0, reading[field] ?? 0])]);
    this.processes[name] = Object.fromEntries(entries);
  }

  /** Makes a sample of the readings since the previous one. */
  async takeSample(minute: number): Promise<SoakSample> {
    const { processes, outcomes } = this;
    const progress = { ...this.progress, 'restore points': this.deps.archive.takePointCount() };
    const { count, p99 } = summaryOf(this.latenciesMs.splice(0));
    this.processes = {};
    this.progress = {};
    this.outcomes = emptyOutcomes();
    const sessions = await this.countSessions().catch(() => null);
    return {
      type: 'sample',
      minute,
      processes,
      sessions,
      p99Ms: count < minCallCount ? null : p99,
      progress,
      outcomes,
    };
  }

  /** Far fewer sessions exist than a shard keeps in memory, so one that is gone has expired. */
  private async countSessions(): Promise<SoakSample['sessions']> {
    const { stateDirectory, shardIds } = this.deps;
    const enginePath = join(dataPathOf(stateDirectory, 'n1'), 'state');
    const names = await readStoredSessions(enginePath, join(stateDirectory, 'engine-copy'), shardIds);
    const expired = [...this.sessionNames].filter((name) => !names.has(name)).length;
    this.sessionNames = names;
    return { count: names.size, expired };
  }
}
