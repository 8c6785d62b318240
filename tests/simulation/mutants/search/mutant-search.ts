/**
 * Confirms that the simulation finds a mutant: some run must fail with it and pass without it.
 *
 * The recorded run is tried first. Most changes to the product alter the timing of that run, but not its settings and
 * faults, which are drawn before it starts. Variants of a stale seed therefore find the mutant much sooner than other
 * seeds do. A change to the simulation may alter those draws too, so every second run has a new seed.
 */
import type { SeedResult } from '../../mode.js';
import { parseOptions } from '../../options.js';
import type { WorkerRequest } from '../../worker.js';
import type { SeededMutantName } from '../mutants.js';
import type { MutantSeed } from './mutant-seeds.js';
import { type MutantTrigger, triggers } from './mutant-triggers.js';

type Candidate = Omit<MutantSeed, 'check'>;

export type MutantSearch = {
  readonly run: (request: WorkerRequest) => Promise<Pick<SeedResult, 'failure'>>;
  readonly recorded: Candidate | undefined;
  /** The first new seed. */
  readonly firstSeed: number;
  readonly maxRuns: number;
};

export type MutantConfirmation = {
  readonly name: SeededMutantName;
  readonly found: MutantSeed | undefined;
  /** The number of candidates that were run. */
  readonly runs: number;
  /** Whether the recorded run is missing, or no longer finds the mutant. */
  readonly isStale: boolean;
  /** Runs that also fail without the mutant, each with its command. They are bugs of the product or of a checker. */
  readonly failures: readonly string[];
};

function* candidates(
  { triesSeed = () => true }: MutantTrigger,
  { recorded, firstSeed }: MutantSearch,
): Generator<Candidate, never> {
  if (recorded !== undefined) yield recorded;
  for (let variant = 0, seed = firstSeed; ; variant++, seed++) {
    if (recorded !== undefined && variant !== recorded.variant) yield { seed: recorded.seed, variant };
    while (!triesSeed(seed) || seed === recorded?.seed) seed++;
    yield { seed, variant: 0 };
  }
}

const flagsOf = (name: SeededMutantName, { seed, variant }: Candidate): string =>
  `${triggers[name].flags} --seed ${seed}${variant === 0 ? '' : ` --variant ${variant}`}`;

export async function confirmMutant(name: SeededMutantName, search: MutantSearch): Promise<MutantConfirmation> {
  const { run, recorded, maxRuns } = search;
  const failures: string[] = [];
  const remainingCandidates = candidates(triggers[name], search);
  for (let runs = 1; runs <= maxRuns; runs++) {
    const candidate = remainingCandidates.next().value;
    const flags = flagsOf(name, candidate);
    const request = { seed: candidate.seed, mode: parseOptions(flags.split(' ')).mode, repeat: 'never' } as const;
    const { failure } = await run({ ...request, mutant: name });
    if (failure === undefined || !triggers[name].acceptsCheck(failure.check)) continue;
    const controlRun = await run({ ...request, mutant: undefined });
    if (controlRun.failure === undefined)
      return { name, found: { ...candidate, check: failure.check }, runs, isStale: candidate !== recorded, failures };
    failures.push(`npm run sim -- ${flags} (${controlRun.failure.check})`);
  }
  return { name, found: undefined, runs: maxRuns, isStale: true, failures };
}

export function describeConfirmation({ name, found, runs, isStale, failures }: MutantConfirmation): string {
  const outcome =
    found === undefined
      ? `ESCAPED ${runs} runs`
      : `${found.check}${isStale ? `, in run ${runs} of a search` : ''}: ${flagsOf(name, found)}`;
  return [`${name.padEnd(33)} ${outcome}`, ...failures.map((command) => `  FAILS WITHOUT THE MUTANT: ${command}`)].join(
    '\n',
  );
}
