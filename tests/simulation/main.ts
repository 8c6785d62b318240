/** `npm run sim`: many seeds, or the mutants. Progress on standard error, results on standard output. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '../../src/base/index.js';
import { startProgress } from '../../src/tools/terminal/index.js';
import { encodeHistory } from '../support/oracles/history-text.js';
import { minimizeFaults, sumFaults } from './minimize-faults.js';
import { runInMode, type SeedResult } from './mode.js';
import { applyMutant } from './mutants/mutants.js';
import { confirmMutant, describeConfirmation, type MutantConfirmation } from './mutants/search/mutant-search.js';
import { readMutantSeeds, recordMutantSeed } from './mutants/search/mutant-seeds.js';
import { parseOptions, type SimOptions, usage } from './options.js';
import { runPool, withWorkers } from './pool.js';
import { PairTable } from './store/features.js';
import { describeFault, type FaultKind } from './world/faults/faults.js';

type SeedFailure = { readonly seed: number; readonly check: string };

/** One in this many seeds runs twice, to check determinism. */
const repeatEvery = 50;
const maxFailures = 20;
const zeroSums = { mapChanges: 0, splits: 0, valueFiles: 0, events: 0, virtualMs: 0 };
const summedFields = [
  'elections',
  'snapshots',
  'entriesReadBack',
  'configurations',
  'repairs',
  'mapChanges',
  'splits',
  'valueFiles',
  'events',
  'virtualMs',
] as const;

const logLine = (line: string): void => void process.stderr.write(`${line}\n`);

async function runOneSeed(options: SimOptions, seed: number): Promise<boolean> {
  const { mutant, mode } = options;
  if (mutant !== undefined) applyMutant(mutant);
  const { history, ...result } = await runInMode(seed, {
    ...mode,
    onTrace: (line) => process.stdout.write(`${line}\n`),
  });
  logLine(JSON.stringify({ ...result, history: history.length }, null, 2));
  return result.failure === undefined;
}

/** Writes the details of a failing run to a directory. */
async function writeFailureReport(seed: number, options: SimOptions): Promise<void> {
  const { mutant, mode } = options;
  if (mutant !== undefined) applyMutant(mutant);
  const lines: string[] = [];
  const failedRun = await runInMode(seed, mode);
  const faults = await minimizeFaults(failedRun, (fewerFaults) => runInMode(seed, { ...mode, faults: fewerFaults }));
  const minimizedRun = await runInMode(seed, { ...mode, faults, onTrace: (line) => lines.push(line) });
  const directory = join(tmpdir(), `ringraft-sim-${seed}`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'trace.txt'), `${lines.join('\n')}\n`);
  writeFileSync(join(directory, 'history.ndjson'), encodeHistory(minimizedRun.history));
  writeFileSync(join(directory, 'faults.json'), `${JSON.stringify(faults, null, 2)}\n`);
  logLine(`seed ${seed}: ${failedRun.failure?.message ?? 'did not fail again'}`);
  logLine(`  with ${faults.length} of ${failedRun.faults.length} faults it still fails:`);
  for (const fault of faults) logLine(`    ${describeFault(fault)}`);
  logLine(`  trace: ${join(directory, 'trace.txt')}`);
}

async function runManySeeds(options: SimOptions): Promise<boolean> {
  const startedMs = performance.now();
  const injected = new Map<FaultKind, number>();
  const failures: SeedFailure[] = [];
  const unstableSeeds: number[] = [];
  const pairs = new PairTable();
  const isStore = options.mode.preset !== undefined;
  let runs = 0;
  const sums = {
    operations: 0,
    elections: 0,
    snapshots: 0,
    entriesReadBack: 0,
    configurations: 0,
    repairs: 0,
    proven: 0,
    aged: 0,
    leaderlessWrites: 0,
    leaderlessReads: 0,
    ...zeroSums,
  };
  const progress = startProgress({ err: process.stderr }, 'simulating', options.seeds, 'seeds');
  await runPool({
    ...options,
    repeatEvery,
    onResult: (result: SeedResult) => {
      runs++;
      progress.advance(1);
      sumFaults(injected, result.injected);
      pairs.add(result.pairs ?? []);
      sums.operations += result.checked;
      sums.proven += result.operations.proven;
      sums.aged += result.operations.aged;
      sums.leaderlessWrites += result.leaderless.writes;
      sums.leaderlessReads += result.leaderless.reads;
      for (const name of summedFields) sums[name] += result[name];
      if (result.failure !== undefined) {
        const { check, message } = result.failure;
        failures.push({ seed: result.seed, check });
        // Report at once, because a long run may be stopped before its summary.
        logLine(`seed ${result.seed} fails: ${options.mode.isCalls ? message : check}`);
      }
      if (result.isUnstable) unstableSeeds.push(result.seed);
      return failures.length < maxFailures;
    },
  });
  progress.stop();
  const seconds = (performance.now() - startedMs) / 1000;
  failures.sort((a, b) => a.seed - b.seed);
  for (const seed of unstableSeeds) failures.push({ seed, check: 'determinism' });
  const faults = Object.fromEntries([...injected].sort(([a], [b]) => (a < b ? -1 : 1)));
  const perSecond = Number((runs / seconds).toFixed(2));
  const virtualHours = Number((sums.virtualMs / 3_600_000).toFixed(2));
  if (options.json) {
    const { virtualMs: _virtualMs, ...totals } = sums;
    const summary = { seeds: runs, failures, faults, ...totals, ...(isStore && { pairs: pairs.counts }) };
    process.stdout.write(`${JSON.stringify({ ...summary, virtualHours, seedsPerSecond: perSecond })}\n`);
  } else {
    const kinds = Object.entries(faults).map(([kind, count]) => `${kind} ${count}`);
    process.stdout.write(
      `${runs} seeds in ${Math.round(seconds)} s (${perSecond}/s), ${virtualHours} hours of cluster time\n` +
        (isStore || options.mode.isCalls
          ? `${isStore ? pairs.text : ''}operations judged: ${sums.operations}\n`
          : `operations checked for linearizability: ${sums.operations}, of them ${sums.proven} quorum reads and ${sums.aged} of one replica\n`) +
        `elections ${sums.elections}, snapshots ${sums.snapshots}, entries read back ${sums.entriesReadBack}, membership entries ${sums.configurations}, replicas rebuilt ${sums.repairs}${options.mode.isCluster ? `, map changes ${sums.mapChanges}` : ''}${options.mode.hasSplits ? `, splits ${sums.splits}` : ''}${options.mode.hasValueFiles ? `, value files taken back ${sums.valueFiles}` : ''}\n` +
        `leaderless buckets: ${sums.leaderlessWrites} writes, ${sums.leaderlessReads} reads judged\n` +
        `faults: ${kinds.join(', ') || 'none'}\n` +
        `failures: ${failures.map(({ seed, check }) => `${seed} (${check})`).join(', ') || 'none'}\n`,
    );
  }
  const firstFailure = failures.find(({ check }) => check !== 'determinism');
  // A failure of `--calls` has already printed the history of its key.
  if (firstFailure !== undefined && !options.mode.isCalls) await writeFailureReport(firstFailure.seed, options);
  return failures.length === 0;
}

async function confirmAllMutants({ only, jobs, from: firstSeed, most, record, json }: SimOptions): Promise<boolean> {
  const recordedSeeds = readMutantSeeds();
  const results: MutantConfirmation[] = [];
  const pendingNames = only.values();
  await withWorkers(Math.min(jobs, only.length), async ({ run }) => {
    for (const name of pendingNames) {
      const result = await confirmMutant(name, { run, recorded: recordedSeeds[name], firstSeed, maxRuns: most });
      results.push(result);
      logLine(describeConfirmation(result));
      // Save at once, because a long search may be stopped.
      if (record && result.found !== undefined) recordMutantSeed(name, result.found);
    }
  });
  const found = results.filter((result) => result.found !== undefined).length;
  const staleCount = results.filter(({ isStale }) => isStale).length;
  const failures = results.flatMap((result) => result.failures);
  if (json) {
    const mutants = results
      .toSorted((a, b) => only.indexOf(a.name) - only.indexOf(b.name))
      .map(({ name, found, runs, isStale }) => ({
        name,
        foundAtSeed: found?.seed ?? null,
        variant: found?.variant ?? null,
        check: found?.check ?? null,
        runs,
        isStale,
      }));
    process.stdout.write(`${JSON.stringify({ mutants, failures })}\n`);
  } else {
    const lines = [`${found} of ${only.length} mutants found`];
    if (staleCount > 0) lines.push(`stale seeds: ${staleCount}${record ? '' : '; --record saves the new ones'}`);
    if (failures.length > 0) lines.push(`runs that fail without a mutant: ${failures.length}`);
    process.stdout.write(`${lines.join('\n')}\n`);
  }
  return found === only.length && failures.length === 0;
}

async function main(): Promise<boolean> {
  const options = parseOptions(process.argv.slice(2));
  if (options.help) {
    process.stdout.write(usage);
    return true;
  }
  if (options.seed !== undefined) return runOneSeed(options, options.seed);
  return options.mutants ? confirmAllMutants(options) : runManySeeds(options);
}

main().then(
  (hasPassed) => process.exit(hasPassed ? 0 : 1),
  (error: unknown) => {
    logLine(`sim: ${messageOf(error)}`);
    process.exit(error instanceof RangeError || error instanceof TypeError ? 2 : 1);
  },
);
