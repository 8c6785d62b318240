/**
 * `npm run measure -- soak` runs a secured cluster under a steady load, with an archive and a fault in every round. It
 * passes if the checkers find nothing, and the figures stay level once sessions expire (`soak/verdict.ts`).
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { messageOf, pauseUnlessAborted, systemClock } from '../../../src/base/index.js';
import { readState } from '../../../src/tools/local-cluster/index.js';
import { json } from '../../../src/tools/terminal/index.js';
import { runCommand } from '../benchmarks/shared/command.js';
import { requireProcFiles } from '../benchmarks/shared/machine.js';
import { type OptionValues, parseOptions, usageError } from '../benchmarks/shared/options.js';
import { applicationLogin, ChaosCluster } from '../chaos/cluster.js';
import { limitsOf, type SpeedMode, speedModes } from '../chaos/limits.js';
import { Archive } from './soak/archive.js';
import { formatSample, formatVerdict, totalsOf } from './soak/report.js';
import { Rounds } from './soak/rounds.js';
import { Sampler } from './soak/sampler.js';
import { appendRecord, readRecords } from './soak/samples.js';
import { judge, nodeNames } from './soak/verdict.js';

const optionSpecs = {
  minutes: { default: 90, min: 0.1, allowsFraction: true, description: 'the length of the run' },
  round: { default: 180, min: 6, description: 'the seconds of a round, which has one fault and three samples' },
  seed: { default: 1, min: 0, description: 'decides the faults' },
  speed: { text: 'enforce', choices: speedModes, description: 'whether a rising p99 or a slow recovery fails the run' },
  dir: { text: '', description: 'an empty directory for the samples and logs; by default a temporary one' },
  judge: { text: '', description: 'start nothing, and judge the samples in the directory of an earlier run' },
};

const samplesPerRound = 3;
const readingsPerSample = 12;
const roundsPerPrune = 10;
const applicationsBucket = 'applications';

class SoakRun {
  private startedMs = systemClock.nowMs();
  /** Stops what the run has started, in reverse order. */
  private readonly cleanups: (() => unknown)[] = [];
  private readonly failure = new AbortController();
  private readonly signal: AbortSignal;
  private readonly roundMs: number;

  constructor(
    private readonly options: OptionValues<typeof optionSpecs>,
    private readonly directory: string,
    stop: AbortSignal,
  ) {
    this.signal = AbortSignal.any([stop, this.failure.signal]);
    this.roundMs = 1000 * options.round;
  }

  async run(): Promise<void> {
    this.log(`seed ${this.options.seed}; ${this.directory}`);
    // An exception in a workload rejects nothing here, and the cluster must still be stopped.
    process.on('uncaughtException', (error, origin) => this.fail(error, `${origin}: `));
    await this.startAndWork().catch((error) => this.fail(error));
    for (const cleanup of this.cleanups.reverse()) await cleanup();
  }

  private async startAndWork(): Promise<void> {
    const { directory, signal, roundMs, log, onProblem } = this;
    const { seed } = this.options;
    const speed = this.options.speed as SpeedMode;
    const cluster = await ChaosCluster.start({
      directory,
      nodes: nodeNames.length,
      replication: nodeNames.length,
      shards: 3,
      // Every node then does a leader's work throughout.
      leaders: 'spread',
      backend: 'proxy',
      leaderlessBuckets: [],
      hasRealDisks: false,
      hasBucketLimits: false,
      hasJetStream: false,
      isSecured: true,
      extraBucket: applicationsBucket,
    });
    this.cleanups.push(() => cluster.stop());
    const admin = await cluster.connect(undefined, limitsOf(speed).clientMs);
    this.cleanups.push(() => admin.close());
    const { stateDirectory } = cluster;
    const servers = readState(stateDirectory)?.brokers.map(({ url }) => url) ?? [];
    const targetArgs = ['--config', cluster.configPathOf('admin') as string, '--server', servers.join(',')];
    const archive = new Archive(join(directory, 'archive'), targetArgs, Math.max(1000, Math.round(roundMs / 6)));
    this.cleanups.push(() => archive.process.stop());
    const applicationArgs = [cluster.configPathOf(applicationLogin) as string, applicationsBucket, String(seed)];
    // V8 would resize the young generation by tens of mebibytes, which resident memory cannot tell from a leak.
    const execArgv = ['--min-semi-space-size=4', '--max-semi-space-size=4'];
    const applicationsPath = new URL('./soak/applications.js', import.meta.url);
    const applications = fork(applicationsPath, [...applicationArgs, ...servers], { execArgv });
    this.cleanups.push(() => applications.kill('SIGKILL'));
    await once(applications, 'message', { signal: AbortSignal.timeout(limitsOf(speed).recoveryMs) });
    const rounds = new Rounds({ cluster, admin, seed, speed, roundMs, signal, log, onProblem });
    const shardIds = (await admin.map()).map.shards.map(({ id }) => id);
    const overlapsFault = rounds.overlapsFault.bind(rounds);
    const sampler = new Sampler({ admin, applications, archive, stateDirectory, shardIds, overlapsFault, onProblem });
    const roundCount = Math.ceil((60_000 * this.options.minutes) / roundMs);
    this.startedMs = systemClock.nowMs();
    const sampling = this.sample(sampler, roundCount * samplesPerRound).catch((error) => this.fail(error));
    await this.runRounds(rounds, roundCount, cluster, archive);
    await sampling;
    if (!signal.aborted) appendRecord(directory, { type: 'end', minute: this.minute });
  }

  private async runRounds(rounds: Rounds, roundCount: number, cluster: ChaosCluster, archive: Archive): Promise<void> {
    for (let number = 1; number <= roundCount && !this.signal.aborted; number++) {
      const round = await rounds.run(join(this.directory, `round-${number}`), this.startedMs + number * this.roundMs);
      appendRecord(this.directory, { type: 'round', minute: this.minute, ...round });
      const [exited] = cluster.exitedProcesses();
      if (exited !== undefined) throw new Error(`${exited} has ended by itself; its log says why`);
      const problem =
        number % roundsPerPrune === 0 || number === roundCount ? await archive.pruneAndVerify() : undefined;
      if (problem !== undefined) this.onProblem(problem);
    }
  }

  private async sample(sampler: Sampler, sampleCount: number): Promise<void> {
    const intervalMs = this.roundMs / samplesPerRound / readingsPerSample;
    for (let number = 1; number <= sampleCount * readingsPerSample; number++) {
      const dueMs = this.startedMs + number * intervalMs;
      await pauseUnlessAborted(systemClock, Math.max(0, dueMs - systemClock.nowMs()), this.signal);
      if (this.signal.aborted) return;
      await sampler.read();
      if (number % readingsPerSample !== 0) continue;
      const sample = await sampler.takeSample(this.minute);
      appendRecord(this.directory, sample);
      this.log(formatSample(sample));
    }
  }

  private get minute(): number {
    return Math.round((systemClock.nowMs() - this.startedMs) / 60) / 1000;
  }

  private fail(error: unknown, prefix = ''): void {
    this.onProblem(prefix + ((error as Error).stack ?? messageOf(error)));
    this.failure.abort();
  }

  private readonly onProblem = (text: string): void => {
    appendRecord(this.directory, { type: 'problem', minute: this.minute, text });
    this.log(`PROBLEM ${text}`);
  };

  private readonly log = (text: string): void => {
    process.stderr.write(`${this.minute.toFixed(1).padStart(5)} min  ${text}\n`);
  };
}

function prepareDirectory(path: string): string {
  if (path === '') return mkdtempSync(join(tmpdir(), 'ringraft-soak-'));
  mkdirSync(path, { recursive: true });
  if (readdirSync(path).length > 0) throw usageError(`--dir ${path}: the directory must be empty`);
  return resolve(path);
}

async function main(stop: AbortSignal): Promise<number> {
  const summary = 'memory, disk, open files and p99 must stay level under load and faults';
  const options = parseOptions('measure -- soak', summary, optionSpecs);
  const isNewRun = options.judge === '';
  if (isNewRun) requireProcFiles();
  const directory = isNewRun ? prepareDirectory(options.dir) : options.judge;
  if (isNewRun) await new SoakRun(options, directory, stop).run();
  else if (!existsSync(join(directory, 'samples.ndjson')))
    throw usageError(`--judge ${directory}: samples.ndjson not found`);
  const records = readRecords(directory);
  const verdict = judge(records, options.speed as SpeedMode);
  const report = { program: 'soak', directory, ...totalsOf(records), ...verdict };
  process.stdout.write(options.json ? json(report) : formatVerdict(records, verdict));
  const hasPassed = verdict.failures.length === 0;
  if (isNewRun && hasPassed && !options.keep)
    for (const name of ['archive', join('cluster', 'data')]) rmSync(join(directory, name), { recursive: true });
  stop.throwIfAborted();
  return hasPassed ? 0 : 1;
}

runCommand(main);
