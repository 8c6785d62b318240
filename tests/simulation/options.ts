/** The command line of `npm run sim`. */
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { callFaultKinds } from './calls/simulation.js';
import { usualClusterKinds } from './cluster-simulation.js';
import { clusterKinds, type FaultKind, faultKinds, furtherKinds } from './faults.js';
import type { Mode } from './mode.js';
import { type MutantName, mutantNames, seededMutantNames } from './mutants.js';
import { type Feature, features, type Preset, prerequisites } from './store/features.js';

export const usage = `npm run sim -- [options]

Runs the real node code in one process on a virtual clock, network and disk, with faults, from a seed; checks Raft's
safety properties after every event, that all replicas converge, and that the client history is linearizable.

  --seeds N        number of seeds                            [default: 200]
  --from N         the first seed                             [default: 1]
  --store          the whole store: each seed picks features, bucket settings and admin commands
  --on A,B         with --store: enable these features in every seed. The flags below are presets for it
  --off A,B        with --store: disable these features in every seed; "others" stands for all that are not enabled
  --calls          one program's overlapping, aborted and timed-out calls; the seed picks the client and the scenario
  --cluster        self-managing clusters: nodes join, leave and die, shards are moved
  --splits         as --cluster, and shards are split: with watchers, transactions or leaderless buckets in turn
  --value-files    as --cluster, or with --splits, and nearly all values are stored in value files
  --residents      each node also has an in-process client, like that of the NATS API; not with --cluster
  --leaderless     leaderless buckets of each kind as well as the Raft bucket, on five nodes or with --cluster
  --shared-since N with --leaderless: another site writes them too, from map epoch N; not with --cluster
  --watched        watchers on a separate bucket; not with --cluster
  --indexed        indexes of the bucket are created and dropped; not with --cluster
  --transactions   transactions over several shards; not with --cluster
  --faults A,B     only these kinds of fault                  [default: all]
  --with A,B       these kinds as well
  --without A,B    not these kinds
  --dense          the maximum number of faults in every seed; not with --store
  --jobs N         parallel processes                         [default: the number of cores]
  --seed N         one seed, with its trace on standard output
  --variant N      the same settings and faults with other latencies and timers   [default: 0]
  --mutant NAME    inject this known bug
  --mutants        confirm every known bug with its recorded seed, and search if that seed is stale
  --only A,B       with --mutants: only these bugs
  --record         with --mutants: save the seeds in tests/simulation/mutant-seeds.json
  --most N         with --mutants: maximum number of runs for each bug    [default: 2000]
  -o json          print the result as one JSON object
  --help

Faults: ${faultKinds.join(', ')}
With --cluster also: ${clusterKinds.join(', ')}; and only with --with: ${furtherKinds.join(', ')}
Features of --store: ${features.join(', ')}
A flag that cannot take effect is an error. Exit code 1 when a seed fails, or a mutant survives.
`;

/** The whole-store feature that each flag enables. */
const presets = {
  cluster: 'move',
  splits: 'split',
  'value-files': 'value-files',
  leaderless: 'leaderless',
  watched: 'watch',
  indexed: 'index',
  transactions: 'transaction',
} as const satisfies Readonly<Record<string, Feature>>;

const clusterFlags = ['cluster', 'splits', 'value-files'];
/** Each mutant has its own mode and faults. */
const mutantsFlags = ['mutants', 'only', 'record', 'most', 'from', 'jobs', 'output', 'help'];

/** Throws for a flag that would be ignored. */
function checkFlags(given: ReadonlySet<string>): void {
  const refuse = (flags: readonly string[], reason: string): void => {
    const flag = flags.find((name) => given.has(name));
    if (flag !== undefined) throw new RangeError(`--${flag} ${reason}`);
  };
  if (given.has('calls')) refuse(['store', 'residents', ...Object.keys(presets)], 'cannot be combined with --calls');
  const isStore = given.has('store');
  const hasWholeNodes = clusterFlags.some((flag) => given.has(flag));
  if (!isStore) refuse(['on', 'off'], 'needs --store');
  if (isStore || hasWholeNodes) refuse(['residents', 'shared-since'], 'is not for whole nodes');
  if (!isStore && hasWholeNodes) refuse(['watched', 'indexed', 'transactions'], 'needs --store to run on whole nodes');
  if (!given.has('leaderless')) refuse(['shared-since'], 'needs --leaderless');
  if (isStore) refuse(['dense'], 'cannot be combined with --store');
  if (!given.has('mutants')) refuse(['most', 'only', 'record'], 'needs --mutants');
  else
    refuse(
      [...given].filter((flag) => !mutantsFlags.includes(flag)),
      'does not go with --mutants',
    );
  if (given.has('seed')) refuse(['seeds', 'from', 'jobs', 'output'], 'does not go with --seed');
}

function presetOf(
  given: ReadonlySet<string>,
  lists: { readonly on?: string | undefined; readonly off?: string | undefined },
): Preset {
  const list = (flag: 'on' | 'off'): readonly Feature[] =>
    (lists[flag]?.split(',') ?? []).map((name) => {
      const feature = features.find((known) => known === name);
      if (feature === undefined) throw new RangeError(`--${flag}: no feature is called ${name}`);
      return feature;
    });
  const on = [
    ...list('on'),
    ...Object.entries(presets).flatMap(([flag, feature]) => (given.has(flag) ? [feature] : [])),
  ];
  const off = lists.off === 'others' ? features.filter((feature) => !on.includes(feature)) : list('off');
  const both = on.find((feature) => off.includes(feature) || off.includes(prerequisites.get(feature) ?? feature));
  if (both !== undefined) throw new RangeError(`${both} is switched on and off`);
  return { on, off };
}

export function parseOptions(args: readonly string[]) {
  const { values, tokens } = parseArgs({
    args: [...args],
    tokens: true,
    options: {
      store: { type: 'boolean', default: false },
      calls: { type: 'boolean', default: false },
      on: { type: 'string' },
      off: { type: 'string' },
      seeds: { type: 'string', default: '200' },
      from: { type: 'string', default: '1' },
      cluster: { type: 'boolean', default: false },
      splits: { type: 'boolean', default: false },
      'value-files': { type: 'boolean', default: false },
      residents: { type: 'boolean', default: false },
      leaderless: { type: 'boolean', default: false },
      'shared-since': { type: 'string' },
      watched: { type: 'boolean', default: false },
      indexed: { type: 'boolean', default: false },
      transactions: { type: 'boolean', default: false },
      faults: { type: 'string' },
      with: { type: 'string' },
      without: { type: 'string' },
      dense: { type: 'boolean', default: false },
      variant: { type: 'string', default: '0' },
      jobs: { type: 'string', default: String(availableParallelism()) },
      seed: { type: 'string' },
      mutant: { type: 'string' },
      mutants: { type: 'boolean', default: false },
      only: { type: 'string' },
      record: { type: 'boolean', default: false },
      most: { type: 'string', default: '2000' },
      output: { type: 'string', short: 'o', default: 'text' },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  const given = new Set(tokens.flatMap((token) => (token.kind === 'option' ? [token.name] : [])));
  checkFlags(given);
  const number = (
    name: 'seeds' | 'from' | 'jobs' | 'most' | 'seed' | 'variant' | 'shared-since',
    least: number,
  ): number => {
    const value = Number(values[name]);
    if (!Number.isSafeInteger(value) || value < least)
      throw new RangeError(`--${name} is a whole number from ${least} on`);
    return value;
  };
  const list = (name: 'faults' | 'with' | 'without'): readonly FaultKind[] | undefined =>
    values[name]?.split(',').map((kind) => {
      if (
        ![...faultKinds, ...clusterKinds, ...furtherKinds, ...(values.calls ? callFaultKinds : [])].some(
          (known) => known === kind,
        )
      )
        throw new RangeError(`--${name}: no fault is called ${kind}`);
      return kind as FaultKind;
    });
  const mutant = values.mutant as MutantName | undefined;
  if (mutant !== undefined && !mutantNames.includes(mutant)) throw new RangeError(`no mutant is called ${mutant}`);
  const only = values.only?.split(',').map((name) => {
    const known = seededMutantNames.find((seeded) => seeded === name);
    if (known === undefined) throw new RangeError(`--only: no mutant with a seed is called ${name}`);
    return known;
  });
  if (values.output !== 'text' && values.output !== 'json') throw new RangeError('-o is text or json');
  const isCluster = values.calls || values.store || values.cluster || values.splits || values['value-files'];
  const without = list('without') ?? [];
  const ofWholeNodes = [...(list('faults') ?? []), ...(list('with') ?? [])].find(
    (kind) => kind !== 'lost-answers' && !faultKinds.some((usual) => usual === kind),
  );
  if (!isCluster && ofWholeNodes !== undefined) throw new RangeError(`the fault ${ofWholeNodes} needs --cluster`);
  const usualKinds = values.calls ? callFaultKinds : isCluster ? usualClusterKinds : faultKinds;
  const mode: Mode = {
    ...(values.store && { preset: presetOf(given, values) }),
    isCluster,
    isCalls: values.calls,
    isDense: values.dense,
    variant: number('variant', 0),
    hasSplits: values.splits,
    hasValueFiles: values['value-files'],
    hasResidents: values.residents,
    isLeaderless: values.leaderless,
    isWatched: values.watched,
    isIndexed: values.indexed,
    hasTransactions: values.transactions,
    kinds: [...(list('faults') ?? usualKinds), ...(list('with') ?? [])].filter((kind) => !without.includes(kind)),
    ...(values['shared-since'] === undefined ? {} : { sharedSince: number('shared-since', 1) }),
  };
  return {
    help: values.help,
    seeds: number('seeds', 1),
    from: number('from', 0),
    jobs: number('jobs', 1),
    most: number('most', 1),
    seed: values.seed === undefined ? undefined : number('seed', 0),
    mode,
    mutant,
    mutants: values.mutants,
    only: only ?? seededMutantNames,
    record: values.record,
    json: values.output === 'json',
  };
}

export type Options = ReturnType<typeof parseOptions>;
