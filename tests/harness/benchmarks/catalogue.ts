/**
 * The catalogue of benchmark workloads. Names look like `put@256`, `put@256/4KiB`, `stale-get@16`, `ycsb-a@256`,
 * `batch-put@16`, `watchers-1000/watch@1`, `shards-64/get@256` and `keys/load`. A family name (`put`, `sizes`, `ycsb`,
 * `ycsb-a`, `shards-64`...) selects all workloads of that family.
 */
import { RingraftError } from '../../../src/base/index.js';
import { formatSize, parseSize } from '../../../src/base/text/index.js';
import type { KeyChoice } from '../../../src/tools/load-generator/index.js';
import { batchKeys, type Dataset, longestScan, type OperationKind, type Workload } from './workload.js';

const inFlights = [1, 16, 64, 256, 1024] as const;
const sizes = [16, 256, 4096, 65_536] as const;
const usualBytes = 256;
const usualInFlight = 256;
const batchesInFlight = 16;
const shardCounts = [1, 16, 64, 256, 512] as const;
const maxInFlight = 4096;
const maxWatchers = 10_000;
const largestValue = 512 * 1024;

/** The maximum size of a dataset. Datasets with large values get fewer keys. */
const datasetBytes = 64 * 1024 * 1024;
const usualRecords = 100_000;
const ycsbRecords = 100_000;
/** YCSB's ten fields of 100 bytes, as one value. */
const ycsbBytes = 1000;

export type CatalogueOptions = {
  /** The number of keys in the `keys` family. */
  readonly manyKeys: number;
  /** The maximum number of keys in every other dataset. */
  readonly records: number;
};

export const usualOptions: CatalogueOptions = { manyKeys: 1_000_000, records: usualRecords };

const datasetOf = (valueBytes: number, { records }: CatalogueOptions): Dataset => ({
  prefix: `v${valueBytes}`,
  records: Math.min(records, Math.floor(datasetBytes / valueBytes)),
  valueBytes,
});

type Single = { readonly kind: OperationKind; readonly level: Workload['level']; readonly words: string };
const singles: Readonly<Record<string, Single>> = {
  put: { kind: 'update', level: 'linearizable', words: 'one key overwritten' },
  get: { kind: 'read', level: 'linearizable', words: 'one key read at the strongest consistency level' },
  'stale-get': { kind: 'read', level: 'stale', words: 'one key read from any replica' },
};
const batches: Readonly<Record<string, OperationKind>> = { 'batch-put': 'batch-put', 'batch-get': 'batch-get' };

type Mix = { readonly mix: Workload['mix']; readonly keys: KeyChoice; readonly words: string };
const ycsb: Readonly<Record<string, Mix>> = {
  'ycsb-a': {
    mix: [
      ['read', 0.5],
      ['update', 0.5],
    ],
    keys: 'zipfian',
    words: '50 % reads, 50 % updates',
  },
  'ycsb-b': {
    mix: [
      ['read', 0.95],
      ['update', 0.05],
    ],
    keys: 'zipfian',
    words: '95 % reads, 5 % updates',
  },
  'ycsb-c': { mix: [['read', 1]], keys: 'zipfian', words: '100 % reads' },
  'ycsb-f': {
    mix: [
      ['read', 0.5],
      ['read-modify-write', 0.5],
    ],
    keys: 'zipfian',
    words: '50 % reads, 50 % read-modify-write',
  },
  'ycsb-d': {
    mix: [
      ['read', 0.95],
      ['insert', 0.05],
    ],
    keys: 'latest',
    words: '95 % reads of recent keys, 5 % inserts',
  },
  'ycsb-e': {
    mix: [
      ['scan', 0.95],
      ['insert', 0.05],
    ],
    keys: 'zipfian',
    words: `95 % scans of 1 to ${longestScan} keys, 5 % inserts`,
  },
};

const sizeText = (bytes: number): string => (bytes === usualBytes ? '' : `/${formatSize(bytes)}`);

function singleOf(operation: string, inFlight: number, valueBytes: number, options: CatalogueOptions): Workload {
  const { kind, level, words } = singles[operation] as Single;
  return {
    name: `${operation}@${inFlight}${sizeText(valueBytes)}`,
    family: operation,
    describe: `${words}, values of ${formatSize(valueBytes)}, ${inFlight} in flight`,
    mix: [[kind, 1]],
    level,
    keys: 'uniform',
    inFlight,
    dataset: datasetOf(valueBytes, options),
  };
}

function batchOf(operation: string, inFlight: number, options: CatalogueOptions): Workload {
  const kind = batches[operation] as OperationKind;
  const describe = `${batchKeys} keys per batch, ${inFlight} batches in flight; results are keys per second`;
  const rest = { level: 'linearizable', keys: 'uniform', inFlight, dataset: datasetOf(usualBytes, options) } as const;
  return { name: `${operation}@${inFlight}`, family: 'batch', describe, mix: [[kind, 1]], ...rest };
}

function ycsbOf(letter: string, inFlight: number, { records }: CatalogueOptions): Workload {
  const { mix, keys, words } = ycsb[letter] as Mix;
  const dataset = { prefix: 'ycsb', records: Math.min(records, ycsbRecords), valueBytes: ycsbBytes };
  const describe = `${words}; values of ${ycsbBytes} bytes, ${inFlight} in flight`;
  return {
    name: `${letter}@${inFlight}`,
    family: 'ycsb',
    describe,
    mix,
    level: 'linearizable',
    keys,
    inFlight,
    dataset,
  };
}

const transactions = {
  txn: { kind: 'transact', words: 'single-shard transaction: compares one key, writes two' },
  'txn-apart': { kind: 'transact-apart', words: 'cross-shard transaction: compares and writes two random keys' },
  'txn-floor': {
    kind: 'puts-apart',
    words: 'lower bound of two-phase commit: two sequential puts, then one in the background',
  },
} as const satisfies Readonly<Record<string, { readonly kind: OperationKind; readonly words: string }>>;

function transactionOf(name: keyof typeof transactions, inFlight: number, options: CatalogueOptions): Workload {
  const { kind, words } = transactions[name];
  const describe = `${words}; ${inFlight} in flight`;
  const rest = { level: 'linearizable', keys: 'uniform', inFlight, dataset: datasetOf(usualBytes, options) } as const;
  return { name: `${name}@${inFlight}`, family: 'txn', describe, mix: [[kind, 1]], ...rest };
}

/** The watched dataset is small, because some watchers receive all existing keys first. */
const watchedRecords = 1000;

function watchOf(inFlight: number, watchers: number): Workload {
  const many = watchers.toLocaleString('en-US');
  return {
    name: `${watchers === 1 ? '' : `watchers-${watchers}/`}watch@${inFlight}`,
    family: 'watch',
    describe: `one key put, until ${watchers === 1 ? 'a watcher has' : `${many} watchers have`} received the change; ${inFlight} in flight`,
    mix: [['change', 1]],
    level: 'linearizable',
    keys: 'uniform',
    inFlight,
    dataset: { prefix: 'watched', records: watchedRecords, valueBytes: usualBytes },
    watchers,
  };
}

const shardedOf = (shards: number, base: Workload): Workload => ({
  ...base,
  name: `shards-${shards}/${base.name}`,
  family: 'shards',
  describe: `${base.describe}, ${shards} shards`,
  shards,
});

function keysOf({ manyKeys }: CatalogueOptions): readonly Workload[] {
  const dataset = { prefix: 'many', records: manyKeys, valueBytes: usualBytes };
  const read = singleOf('get', usualInFlight, usualBytes, { manyKeys, records: manyKeys });
  const count = manyKeys.toLocaleString('en-US');
  return [
    {
      ...read,
      name: 'keys/load',
      family: 'keys',
      describe: `${count} new keys loaded in batches of ${batchKeys}; results are keys per second`,
      mix: [],
      inFlight: batchesInFlight,
      dataset,
    },
    { ...read, name: `keys/${read.name}`, family: 'keys', describe: `${read.describe}, ${count} keys`, dataset },
  ];
}

/** All workloads, in the order in which they are measured. */
export function catalogue(options: CatalogueOptions = usualOptions): readonly Workload[] {
  const operations = Object.keys(singles);
  const byInFlight = operations.flatMap((name) => inFlights.map((count) => singleOf(name, count, usualBytes, options)));
  const bySize = operations.flatMap((name) =>
    sizes.filter((bytes) => bytes !== usualBytes).map((bytes) => singleOf(name, usualInFlight, bytes, options)),
  );
  return [
    ...byInFlight,
    ...bySize,
    ...Object.keys(batches).map((name) => batchOf(name, batchesInFlight, options)),
    ...Object.keys(ycsb).map((letter) => ycsbOf(letter, usualInFlight, options)),
    ...(['txn', 'txn-apart'] as const).flatMap((name) =>
      [1, usualInFlight].map((count) => transactionOf(name, count, options)),
    ),
    ...shardCounts.flatMap((shards) =>
      ['put', 'get'].map((name) => shardedOf(shards, singleOf(name, usualInFlight, usualBytes, options))),
    ),
    ...keysOf(options),
    watchOf(1, 1),
    watchOf(64, 1),
    watchOf(1, 1000),
  ];
}

/**
 * Every value size with every concurrency. Combinations with the default size or concurrency are also in the catalogue.
 */
const matrix = (options: CatalogueOptions): readonly Workload[] =>
  Object.keys(singles).flatMap((name) =>
    sizes.flatMap((bytes) => inFlights.map((count) => singleOf(name, count, bytes, options))),
  );

const quickNames = ['put@1', 'put@256', 'get@256', 'batch-put@16', 'ycsb-a@256', 'ycsb-b@256'] as const;

/** The workloads that the README shows. */
const headlineNames = ['put@1', 'put@16', 'put@256', 'get@1', 'get@256', 'ycsb-a@256', 'ycsb-b@256'];

/** A broad selection, for the report in docs/internals/benchmarks.md. */
const pageNames = [
  'put@1',
  'put@16',
  'put@256',
  'put@1024',
  'put@256/4KiB',
  'put@64/64KiB',
  'get@1',
  'get@256',
  'stale-get@256',
  'batch-put@16',
  'batch-get@16',
  'ycsb-a@256',
  'ycsb-b@256',
  'ycsb-e@64',
  'shards-512/put@256',
  'txn',
  'watch',
];

/**
 * The workloads that `--only` selects by name or family, without duplicates. Those in the catalogue come first, in its
 * order. Watches come last, because a node keeps following a bucket for a while after its last watcher has left, which
 * would slow the next workloads.
 */
export function chosenWorkloads(
  only: readonly string[] | undefined,
  isQuick: boolean,
  options: CatalogueOptions = usualOptions,
): readonly Workload[] {
  const known = catalogue(options);
  const names = only ?? (isQuick ? quickNames : ['all']);
  const all = names.flatMap((name) => (name === 'page' ? pageNames : name === 'headlines' ? headlineNames : [name]));
  const chosen = new Map(all.flatMap((name) => meantBy(name, known, options)).map((one) => [one.name, one]));
  const rank = new Map(known.map(({ name }, at) => [name, at]));
  const rankOf = ({ name, family }: Workload): number =>
    (rank.get(name) ?? known.length) + (family === 'watch' ? known.length + 1 : 0);
  return [...chosen.values()].sort((a, b) => rankOf(a) - rankOf(b));
}

function meantBy(name: string, known: readonly Workload[], options: CatalogueOptions): readonly Workload[] {
  if (name === 'all') return known;
  if (name === 'matrix') return matrix(options);
  if (name === 'sizes') return known.filter((one) => one.family in singles && one.inFlight === usualInFlight);
  const exact = known.filter((one) => one.name === name);
  if (exact.length > 0) return exact;
  const family = known.filter((one) => isOfFamily(one, name));
  return family.length > 0 ? family : [namedWorkload(name, options)];
}

/**
 * Matches the family or the part of the name before the first `@` or `/`. `put` and the other single-key families
 * include only the default value size.
 */
const isOfFamily = ({ name, family }: Workload, wanted: string): boolean =>
  wanted in singles ? family === wanted && !name.includes('/') : family === wanted || name.split(/[@/]/)[0] === wanted;

/** Builds a workload that is not in the catalogue, such as `put@64/4KiB`, `ycsb-a@16` or `shards-8/get@64`. */
function namedWorkload(name: string, options: CatalogueOptions): Workload {
  const sharded = /^shards-(\d+)\/(.+)$/.exec(name);
  if (sharded !== null) {
    const shards = countOf(sharded[1] as string, name, 4096);
    return shardedOf(shards, namedWorkload(sharded[2] as string, options));
  }
  const watched = /^(?:watchers-(\d+)\/)?watch@(\d+)$/.exec(name);
  if (watched !== null) {
    const [, watchers = '1', inFlight = ''] = watched;
    return watchOf(countOf(inFlight, name, watchedRecords), countOf(watchers, name, maxWatchers));
  }
  const [, operation = '', count = '', size] = /^([a-z-]+)@(\d+)(?:\/(.+))?$/.exec(name) ?? [];
  const inFlight = operation === '' ? 0 : countOf(count, name, maxInFlight);
  if (Object.hasOwn(singles, operation)) {
    const bytes = size === undefined ? usualBytes : parseSize(size);
    if (bytes < 1 || bytes > largestValue) throw unknown(name, `values have 1 to ${largestValue} bytes`);
    return singleOf(operation, inFlight, bytes, options);
  }
  if (Object.hasOwn(batches, operation) && size === undefined) return batchOf(operation, inFlight, options);
  if (Object.hasOwn(transactions, operation) && size === undefined) {
    return transactionOf(operation as keyof typeof transactions, inFlight, options);
  }
  if (Object.hasOwn(ycsb, operation) && size === undefined) return ycsbOf(operation, inFlight, options);
  throw unknown(name, '--list shows what there is');
}

function countOf(text: string, name: string, most: number): number {
  const value = Number(text);
  if (value >= 1 && value <= most) return value;
  throw unknown(name, `a number of 1 to ${most} is wanted`);
}

const unknown = (name: string, why: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `--only: there is no workload ${name}: ${why}`);
