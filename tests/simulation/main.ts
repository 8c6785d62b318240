/** `npm run sim`: many seeds, or the mutants. Progress on standard error, results on standard output. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '../../src/base/index.js';
import { startProgress } from '../../src/tools/terminal/index.js';
import { encodeHistory } from '../harness/checker/index.js';
import { describeFault, type FaultKind } from './faults.js';
import { minimizeFaults, sumFaults } from './minimize.js';
import { runInMode, type SeedResult } from './mode.js';
import { type Confirmation, confirmMutant, describeConfirmation } from './mutant-search.js';
import { readMutantSeeds, recordMutantSeed } from './mutant-seeds.js';
import { applyMutant } from './mutants.js';
import { type Options, parseOptions, usage } from './options.js';
import { runPool, withWorkers } from './pool.js';
import { PairTable } from './store/features.js';

type Failure = { readonly seed: number; readonly check: string };

/** One in this many seeds runs twice, to check determinism. */
const checkEvery = 50;
const keptFailures = 20;
const noSums = { mapChanges: 0, splits: 0, valueFiles: 0, events: 0, virtualMs: 0 };
const summed = [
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

const say = (line: string): void => void process.stderr.write(`${line}\n`);

async function oneSeed(given: Options, seed: number): Promise<boolean> {
  const { mutant, mode } = given;
  if (mutant !== undefined) applyMutant(mutant);
  const { history, ...result } = await runInMode(seed, {
    ...mode,
    onTrace: (line) => process.stdout.write(`${line}\n`),
  });
  say(JSON.stringify({ ...result, history: history.length }, null, 2));
  return result.failure === undefined;
}

/** Writes the details of a failing run to a directory. */
async function explain(seed: number, given: Options): Promise<void> {
  const { mutant, mode } = given;
  if (mutant !== undefined) applyMutant(mutant);
  const lines: string[] = [];
  const failed = await runInMode(seed, mode);
  const faults = await minimizeFaults(failed, (fewer) => runInMode(seed, { ...mode, faults: fewer }));
  const smallest = await runInMode(seed, { ...mode, faults, onTrace: (line) => lines.push(line) });
  const directory = join(tmpdir(), `ringraft-sim-${seed}`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'trace.txt'), `${lines.join('\n')}\n`);
  writeFileSync(join(directory, 'history.ndjson'), encodeHistory(smallest.history));
  writeFileSync(join(directory, 'faults.json'), `${JSON.stringify(faults, null, 2)}\n`);
  say(`seed ${seed}: ${failed.failure?.message ?? 'did not fail again'}`);
  say(`  with ${faults.length} of ${failed.faults.length} faults it still fails:`);
  for (const fault of faults) say(`    ${describeFault(fault)}`);
  say(`  trace: ${join(directory, 'trace.txt')}`);
}

async function manySeeds(given: Options): Promise<boolean> {
  const startedMs = performance.now();
  const injected = new Map<FaultKind, number>();
  const failures: Failure[] = [];
  const unstable: number[] = [];
  const pairs = new PairTable();
  const isStore = given.mode.preset !== undefined;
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
    ...noSums,
  };
  const progress = startProgress({ err: process.stderr }, 'simulating', given.seeds, 'seeds');
  await runPool({
    ...given,
    checkEvery,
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
      for (const name of summed) sums[name] += result[name];
      if (result.failure !== undefined) {
        const { check, message } = result.failure;
        failures.push({ seed: result.seed, check });
        // Report at once, because a long run may be stopped before its summary.
        say(`seed ${result.seed} fails: ${given.mode.isCalls ? message : check}`);
      }
      if (result.isUnstable) unstable.push(result.seed);
      return failures.length < keptFailures;
    },
  });
  progress.stop();
  const seconds = (performance.now() - startedMs) / 1000;
  failures.sort((a, b) => a.seed - b.seed);
  for (const seed of unstable) failures.push({ seed, check: 'determinism' });
  const faults = Object.fromEntries([...injected].sort(([a], [b]) => (a < b ? -1 : 1)));
  const perSecond = Number((runs / seconds).toFixed(2));
  const virtualHours = Number((sums.virtualMs / 3_600_000).toFixed(2));
  if (given.json) {
    const { virtualMs: _virtualMs, ...counted } = sums;
    const closing = { seeds: runs, failures, faults, ...counted, ...(isStore && { pairs: pairs.counts }) };
    process.stdout.write(`${JSON.stringify({ ...closing, virtualHours, seedsPerSecond: perSecond })}\n`);
  } else {
    const kinds = Object.entries(faults).map(([kind, count]) => `${kind} ${count}`);
    process.stdout.write(
      `${runs} seeds in ${Math.round(seconds)} s (${perSecond}/s), ${virtualHours} hours of cluster time\n` +
        (isStore || given.mode.isCalls
          ? `${isStore ? pairs.text : ''}operations judged: ${sums.operations}\n`
          : `operations checked for linearizability: ${sums.operations}, of them ${sums.proven} quorum reads and ${sums.aged} of one replica\n`) +
        `elections ${sums.elections}, snapshots ${sums.snapshots}, entries read back ${sums.entriesReadBack}, membership entries ${sums.configurations}, replicas rebuilt ${sums.repairs}${given.mode.isCluster ? `, map changes ${sums.mapChanges}` : ''}${given.mode.hasSplits ? `, splits ${sums.splits}` : ''}${given.mode.hasValueFiles ? `, value files taken back ${sums.valueFiles}` : ''}\n` +
        `leaderless buckets: ${sums.leaderlessWrites} writes, ${sums.leaderlessReads} reads judged\n` +
        `faults: ${kinds.join(', ') || 'none'}\n` +
        `failures: ${failures.map(({ seed, check }) => `${seed} (${check})`).join(', ') || 'none'}\n`,
    );
  }
  const first = failures.find(({ check }) => check !== 'determinism');
  // A failure of `--calls` has already printed the history of its key.
  if (first !== undefined && !given.mode.isCalls) await explain(first.seed, given);
  return failures.length === 0;
}

async function allMutants({ only, jobs, from, most, record, json }: Options): Promise<boolean> {
  const recorded = readMutantSeeds();
  const results: Confirmation[] = [];
  const pending = only.values();
  await withWorkers(Math.min(jobs, only.length), async ({ run }) => {
    for (const name of pending) {
      const result = await confirmMutant(name, { run, recorded: recorded[name], from, maxRuns: most });
      results.push(result);
      say(describeConfirmation(result));
      // Save at once, because a long search may be stopped.
      if (record && result.found !== undefined) recordMutantSeed(name, result.found);
    }
  });
  const found = results.filter((result) => result.found !== undefined).length;
  const stale = results.filter(({ isStale }) => isStale).length;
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
    if (stale > 0) lines.push(`stale seeds: ${stale}${record ? '' : '; --record saves the new ones'}`);
    if (failures.length > 0) lines.push(`runs that fail without a mutant: ${failures.length}`);
    process.stdout.write(`${lines.join('\n')}\n`);
  }
  return found === only.length && failures.length === 0;
}

async function main(): Promise<boolean> {
  const given = parseOptions(process.argv.slice(2));
  if (given.help) {
    process.stdout.write(usage);
    return true;
  }
  if (given.seed !== undefined) return oneSeed(given, given.seed);
  return given.mutants ? allMutants(given) : manySeeds(given);
}

main().then(
  (isWell) => process.exit(isWell ? 0 : 1),
  (error: unknown) => {
    say(`sim: ${messageOf(error)}`);
    process.exit(error instanceof RangeError || error instanceof TypeError ? 2 : 1);
  },
);
