/** The command line of `npm run sim`. */
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { callFaultKinds } from './calls/simulation.js';
import { defaultClusterKinds } from './cluster-simulation.js';
import type { SimMode } from './mode.js';
import { type MutantName, mutantNames, seededMutantNames } from './mutants/mutants.js';
import { type FeaturePreset, features, prerequisites, type StoreFeature } from './store/features.js';
import { defaultStoreKinds } from './store/simulation.js';
import {
  clusterFaultKinds,
  type FaultKind,
  faultKinds,
  isServerFault,
  optInFaultKinds,
  serverFaultKinds,
} from './world/faults/faults.js';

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
  --record         with --mutants: save the seeds in tests/simulation/mutants/search/mutant-seeds.json
  --most N         with --mutants: maximum number of runs for each bug    [default: 2000]
  -o json          print the result as one JSON object
  --help

Faults: ${faultKinds.join(', ')}
With --cluster also: ${clusterFaultKinds.join(', ')}; and only with --with: ${optInFaultKinds.join(', ')}
With the feature servers of --store: ${serverFaultKinds.join(', ')}
Features of --store: ${features.join(', ')}
A flag that cannot take effect is an error. Exit code 1 when a seed fails, or a mutant survives.
`;

/** The whole-store feature that each flag enables. */
const featureByFlag = {
  cluster: 'move',
  splits: 'split',
  'value-files': 'value-files',
  leaderless: 'leaderless',
  watched: 'watch',
  indexed: 'index',
  transactions: 'transaction',
} as const satisfies Readonly<Record<string, StoreFeature>>;

const clusterFlags = ['cluster', 'splits', 'value-files'];
/** Each mutant has its own mode and faults. */
const mutantsFlags = ['mutants', 'only', 'record', 'most', 'from', 'jobs', 'output', 'help'];

/** Throws for a flag that would be ignored. */
function checkFlags(givenFlags: ReadonlySet<string>): void {
  const rejectFlags = (flags: readonly string[], reason: string): void => {
    const flag = flags.find((name) => givenFlags.has(name));
    if (flag !== undefined) throw new RangeError(`--${flag} ${reason}`);
  };
  if (givenFlags.has('calls'))
    rejectFlags(['store', 'residents', ...Object.keys(featureByFlag)], 'cannot be combined with --calls');
  const isStore = givenFlags.has('store');
  const hasWholeNodes = clusterFlags.some((flag) => givenFlags.has(flag));
  if (!isStore) rejectFlags(['on', 'off'], 'needs --store');
  if (isStore || hasWholeNodes) rejectFlags(['residents', 'shared-since'], 'is not for whole nodes');
  if (!isStore && hasWholeNodes)
    rejectFlags(['watched', 'indexed', 'transactions'], 'needs --store to run on whole nodes');
  if (!isStore && givenFlags.has('transactions')) rejectFlags(['indexed'], 'needs --store to run with --transactions');
  if (!givenFlags.has('leaderless')) rejectFlags(['shared-since'], 'needs --leaderless');
  if (isStore) rejectFlags(['dense'], 'cannot be combined with --store');
  if (!givenFlags.has('mutants')) rejectFlags(['most', 'only', 'record'], 'needs --mutants');
  else
    rejectFlags(
      [...givenFlags].filter((flag) => !mutantsFlags.includes(flag)),
      'does not go with --mutants',
    );
  if (givenFlags.has('seed')) rejectFlags(['seeds', 'from', 'jobs', 'output'], 'does not go with --seed');
}

function presetOf(
  givenFlags: ReadonlySet<string>,
  lists: { readonly on?: string | undefined; readonly off?: string | undefined },
): FeaturePreset {
  const featureList = (flag: 'on' | 'off'): readonly StoreFeature[] =>
    (lists[flag]?.split(',') ?? []).map((name) => {
      const feature = features.find((candidate) => candidate === name);
      if (feature === undefined) throw new RangeError(`--${flag}: no feature is called ${name}`);
      return feature;
    });
  const on = [
    ...featureList('on'),
    ...Object.entries(featureByFlag).flatMap(([flag, feature]) => (givenFlags.has(flag) ? [feature] : [])),
  ];
  const off = lists.off === 'others' ? features.filter((feature) => !on.includes(feature)) : featureList('off');
  const conflicting = on.find(
    (feature) => off.includes(feature) || off.includes(prerequisites.get(feature) ?? feature),
  );
  if (conflicting !== undefined) throw new RangeError(`${conflicting} is switched on and off`);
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
  const givenFlags = new Set(tokens.flatMap((token) => (token.kind === 'option' ? [token.name] : [])));
  checkFlags(givenFlags);
  const integerOption = (
    name: 'seeds' | 'from' | 'jobs' | 'most' | 'seed' | 'variant' | 'shared-since',
    min: number,
  ): number => {
    const value = Number(values[name]);
    if (!Number.isSafeInteger(value) || value < min) throw new RangeError(`--${name} is a whole number from ${min} on`);
    return value;
  };
  const faultList = (name: 'faults' | 'with' | 'without'): readonly FaultKind[] | undefined =>
    values[name]?.split(',').map((kind) => {
      if (
        ![
          ...faultKinds,
          ...clusterFaultKinds,
          ...optInFaultKinds,
          ...serverFaultKinds,
          ...(values.calls ? callFaultKinds : []),
        ].some((candidate) => candidate === kind)
      )
        throw new RangeError(`--${name}: no fault is called ${kind}`);
      return kind as FaultKind;
    });
  const mutant = values.mutant as MutantName | undefined;
  if (mutant !== undefined && !mutantNames.includes(mutant)) throw new RangeError(`no mutant is called ${mutant}`);
  const only = values.only?.split(',').map((name) => {
    const seededName = seededMutantNames.find((seeded) => seeded === name);
    if (seededName === undefined) throw new RangeError(`--only: no mutant with a seed is called ${name}`);
    return seededName;
  });
  if (values.output !== 'text' && values.output !== 'json') throw new RangeError('-o is text or json');
  const isCluster = values.calls || values.store || values.cluster || values.splits || values['value-files'];
  const without = faultList('without') ?? [];
  const preset = values.store ? presetOf(givenFlags, values) : undefined;
  const namedKinds = [...(faultList('faults') ?? []), ...(faultList('with') ?? [])];
  const serverKind = namedKinds.find(isServerFault);
  if (serverKind !== undefined && !preset?.on?.includes('servers'))
    throw new RangeError(`the fault ${serverKind} needs --store --on servers`);
  const clusterOnlyKind = namedKinds.find(
    (kind) => kind !== 'lost-answers' && !faultKinds.some((hostKind) => hostKind === kind),
  );
  if (!isCluster && clusterOnlyKind !== undefined) throw new RangeError(`the fault ${clusterOnlyKind} needs --cluster`);
  const clusterKinds = values.store ? defaultStoreKinds : defaultClusterKinds;
  const defaultKinds = values.calls ? callFaultKinds : isCluster ? clusterKinds : faultKinds;
  const mode: SimMode = {
    ...(preset && { preset }),
    isCluster,
    isCalls: values.calls,
    isDense: values.dense,
    variant: integerOption('variant', 0),
    hasSplits: values.splits,
    hasValueFiles: values['value-files'],
    hasResidents: values.residents,
    isLeaderless: values.leaderless,
    isWatched: values.watched,
    isIndexed: values.indexed,
    hasTransactions: values.transactions,
    kinds: [...(faultList('faults') ?? defaultKinds), ...(faultList('with') ?? [])].filter(
      (kind) => !without.includes(kind),
    ),
    ...(values['shared-since'] === undefined ? {} : { sharedSince: integerOption('shared-since', 1) }),
  };
  return {
    help: values.help,
    seeds: integerOption('seeds', 1),
    from: integerOption('from', 0),
    jobs: integerOption('jobs', 1),
    most: integerOption('most', 1),
    seed: values.seed === undefined ? undefined : integerOption('seed', 0),
    mode,
    mutant,
    mutants: values.mutants,
    only: only ?? seededMutantNames,
    record: values.record,
    json: values.output === 'json',
  };
}

export type SimOptions = ReturnType<typeof parseOptions>;
