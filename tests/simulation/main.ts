/** `npm run sim`: many seeds, or the mutants. Progress on standard error, results on standard output. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '../../src/base/index.js';
import { encodeHistory } from '../../src/harness/checker/index.js';
import { startProgress } from '../../src/tools/terminal/index.js';
import { usualClusterKinds } from './cluster-simulation.js';
import { describeFault, type FaultKind } from './faults.js';
import { minimizeFaults, sumFaults } from './minimize.js';
import { modeOfMutant, runInMode, type SeedResult } from './mode.js';
import { applyMutant, seededMutantNames } from './mutants.js';
import { type Options, parseOptions, usage } from './options.js';
import { runPool } from './pool.js';
import { PairTable } from './store/features.js';

type Failure = { readonly seed: number; readonly check: string };

/** One in this many seeds runs twice, to check determinism. */
const checkEvery = 50;
const keptFailures = 20;
const noSums = { mapChanges: 0, splits: 0, valueFiles: 0, events: 0, virtualMs: 0 };
const summed = [
  'elections',
  'snapshots',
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
        const { check } = result.failure;
        failures.push({ seed: result.seed, check });
        // Report at once, because a long run may be stopped before its summary.
        say(`seed ${result.seed} fails: ${check}`);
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
        (isStore
          ? `${pairs.text}operations judged: ${sums.operations}\n`
          : `operations checked for linearizability: ${sums.operations}, of them ${sums.proven} quorum reads and ${sums.aged} of one replica\n`) +
        `elections ${sums.elections}, snapshots ${sums.snapshots}, membership entries ${sums.configurations}, replicas rebuilt ${sums.repairs}${given.mode.isCluster ? `, map changes ${sums.mapChanges}` : ''}${given.mode.hasSplits ? `, splits ${sums.splits}` : ''}${given.mode.hasValueFiles ? `, value files taken back ${sums.valueFiles}` : ''}\n` +
        `leaderless buckets: ${sums.leaderlessWrites} writes, ${sums.leaderlessReads} reads judged\n` +
        `faults: ${kinds.join(', ') || 'none'}\n` +
        `failures: ${failures.map(({ seed, check }) => `${seed} (${check})`).join(', ') || 'none'}\n`,
    );
  }
  const first = failures.find(({ check }) => check !== 'determinism');
  if (first !== undefined) await explain(first.seed, given);
  return failures.length === 0;
}

async function allMutants(given: Options): Promise<boolean> {
  const found: { name: string; foundAtSeed: number | null; seeds: number; check: string | null }[] = [];
  for (const name of seededMutantNames) {
    let seen: SeedResult | undefined;
    let seeds = 0;
    const mode = { ...given.mode, ...modeOfMutant(name) };
    await runPool({
      ...given,
      seeds: given.most,
      mutant: name,
      mode: mode.isCluster === true ? { ...mode, kinds: usualClusterKinds } : mode,
      checkEvery: 0,
      onResult: (result) => {
        seeds++;
        // Some mutants also stall the cluster, but only a safety violation counts as finding them.
        const isBroken = result.failure !== undefined && result.failure.check !== 'liveness';
        if (isBroken && (seen === undefined || result.seed < seen.seed)) seen = result;
        return seen === undefined;
      },
    });
    const row = { name, foundAtSeed: seen?.seed ?? null, seeds, check: seen?.failure?.check ?? null };
    found.push(row);
    say(
      `${name.padEnd(36)} ${row.foundAtSeed === null ? `ESCAPED ${seeds} seeds` : `seed ${row.foundAtSeed}: ${row.check}`}`,
    );
  }
  const mutants = found.map(({ name, foundAtSeed }) => ({ name, foundAtSeed }));
  if (given.json) process.stdout.write(`${JSON.stringify({ mutants })}\n`);
  else {
    const caught = mutants.filter(({ foundAtSeed }) => foundAtSeed !== null).length;
    process.stdout.write(`${caught} of ${mutants.length} mutants found\n`);
  }
  return mutants.every(({ foundAtSeed }) => foundAtSeed !== null);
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
