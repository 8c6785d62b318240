/**
 * The catalogue of benchmark workloads. Names look like `put@256`, `put@256/4KiB`, `stale-get@16`, `ycsb-a@256`,
 * `batch-put@16`, `watchers-1000/watch@1`, `shards-64/get@256` and `keys/load`. A family name (`put`, `valueSizes`, `ycsbSpecs`,
 * `ycsb-a`, `shards-64`...) selects all workloads of that family.
 */
import { RingraftError } from '../../../src/base/index.js';
import { formatExactSize, parseSize } from '../../../src/base/text/index.js';
import type { KeyDistribution } from '../../../src/tools/load-generator/index.js';
import {
  type BenchmarkOperationKind,
  type BenchmarkWorkload,
  type Dataset,
  keysPerBatch,
  maxScanKeys,
} from './workload.js';

const concurrencyLevels = [1, 16, 64, 256, 1024] as const;
const valueSizes = [16, 256, 4096, 65_536] as const;
const defaultValueBytes = 256;
const defaultInFlight = 256;
const batchesInFlight = 16;
/** The work of a compare-and-swap loop grows with the square of this number, also after the end of each slice. */
const hotKeyCallers = 64;
const shardCounts = [1, 16, 64, 256, 512] as const;
const maxInFlight = 4096;
const maxWatchers = 10_000;
const maxValueBytes = 512 * 1024;

/** The maximum size of a dataset. Datasets with large values get fewer keys. */
const maxDatasetBytes = 64 * 1024 * 1024;
const defaultRecords = 100_000;
const ycsbRecords = 100_000;
/** YCSB's ten fields of 100 bytes, as one value. */
const ycsbBytes = 1000;

export type CatalogueOptions = {
  /** The number of keys in the `keys` family. */
  readonly manyKeys: number;
  /** The maximum number of keys in every other dataset. */
  readonly records: number;
};

export const defaultCatalogueOptions: CatalogueOptions = { manyKeys: 1_000_000, records: defaultRecords };

const datasetOf = (valueBytes: number, { records }: CatalogueOptions): Dataset => ({
  prefix: `v${valueBytes}`,
  records: Math.min(records, Math.floor(maxDatasetBytes / valueBytes)),
  valueBytes,
});

type SingleKeySpec = {
  readonly kind: BenchmarkOperationKind;
  readonly level: BenchmarkWorkload['level'];
  readonly summary: string;
};
const singleKeySpecs: Readonly<Record<string, SingleKeySpec>> = {
  put: { kind: 'update', level: 'linearizable', summary: 'one key overwritten' },
  get: { kind: 'read', level: 'linearizable', summary: 'one key read at the strongest consistency level' },
  'stale-get': { kind: 'read', level: 'stale', summary: 'one key read from any replica' },
};
const batchKinds: Readonly<Record<string, BenchmarkOperationKind>> = {
  'batch-put': 'batch-put',
  'batch-get': 'batch-get',
};

type YcsbSpec = { readonly mix: BenchmarkWorkload['mix']; readonly keys: KeyDistribution; readonly summary: string };
const ycsbSpecs: Readonly<Record<string, YcsbSpec>> = {
  'ycsb-a': {
    mix: [
      ['read', 0.5],
      ['update', 0.5],
    ],
    keys: 'zipfian',
    summary: '50 % reads, 50 % updates',
  },
  'ycsb-b': {
    mix: [
      ['read', 0.95],
      ['update', 0.05],
    ],
    keys: 'zipfian',
    summary: '95 % reads, 5 % updates',
  },
  'ycsb-c': { mix: [['read', 1]], keys: 'zipfian', summary: '100 % reads' },
  'ycsb-f': {
    mix: [
      ['read', 0.5],
      ['read-modify-write', 0.5],
    ],
    keys: 'zipfian',
    summary: '50 % reads, 50 % read-modify-write',
  },
  'ycsb-d': {
    mix: [
      ['read', 0.95],
      ['insert', 0.05],
    ],
    keys: 'latest',
    summary: '95 % reads of recent keys, 5 % inserts',
  },
  'ycsb-e': {
    mix: [
      ['scan', 0.95],
      ['insert', 0.05],
    ],
    keys: 'zipfian',
    summary: `95 % scans of 1 to ${maxScanKeys} keys, 5 % inserts`,
  },
};

const sizeSuffix = (bytes: number): string => (bytes === defaultValueBytes ? '' : `/${formatExactSize(bytes)}`);

function singleKeyWorkload(
  operation: string,
  inFlight: number,
  valueBytes: number,
  options: CatalogueOptions,
): BenchmarkWorkload {
  const { kind, level, summary } = singleKeySpecs[operation] as SingleKeySpec;
  return {
    name: `${operation}@${inFlight}${sizeSuffix(valueBytes)}`,
    family: operation,
    description: `${summary}, values of ${formatExactSize(valueBytes)}, ${inFlight} in flight`,
    mix: [[kind, 1]],
    level,
    keys: 'uniform',
    inFlight,
    dataset: datasetOf(valueBytes, options),
  };
}

const lightPauseMs = 25;

/** The dataset is small, because loading it would warm the cluster up. */
function lightWorkload(operation: string, options: CatalogueOptions): BenchmarkWorkload {
  const { summary } = singleKeySpecs[operation] as SingleKeySpec;
  return {
    ...singleKeyWorkload(operation, 1, defaultValueBytes, options),
    name: `light-${operation}`,
    family: 'light',
    description: `${summary}, on a new cluster, with a pause of ${lightPauseMs} ms before each operation`,
    dataset: { prefix: 'light', records: 20, valueBytes: defaultValueBytes },
    pauseMs: lightPauseMs,
  };
}

function batchWorkload(operation: string, inFlight: number, options: CatalogueOptions): BenchmarkWorkload {
  const kind = batchKinds[operation] as BenchmarkOperationKind;
  const description = `${keysPerBatch} keys per batch, ${inFlight} batches in flight; results are keys per second`;
  const commonFields = {
    level: 'linearizable',
    keys: 'uniform',
    inFlight,
    dataset: datasetOf(defaultValueBytes, options),
  } as const;
  return { name: `${operation}@${inFlight}`, family: 'batch', description, mix: [[kind, 1]], ...commonFields };
}

function ycsbWorkload(letter: string, inFlight: number, { records }: CatalogueOptions): BenchmarkWorkload {
  const { mix, keys, summary } = ycsbSpecs[letter] as YcsbSpec;
  const dataset = { prefix: 'ycsb', records: Math.min(records, ycsbRecords), valueBytes: ycsbBytes };
  const description = `${summary}; values of ${ycsbBytes} bytes, ${inFlight} in flight`;
  return {
    name: `${letter}@${inFlight}`,
    family: 'ycsb',
    description,
    mix,
    level: 'linearizable',
    keys,
    inFlight,
    dataset,
  };
}

const transactionSpecs = {
  txn: { kind: 'transact', summary: 'single-shard transaction: compares one key, writes two' },
  'txn-apart': { kind: 'transact-apart', summary: 'cross-shard transaction: compares and writes two random keys' },
  'txn-hot': { kind: 'transact-hot', summary: 'all callers read and increment one key, and retry after a conflict' },
  'txn-floor': {
    kind: 'puts-apart',
    summary: 'lower bound of two-phase commit: two sequential puts, then one in the background',
  },
} as const satisfies Readonly<Record<string, { readonly kind: BenchmarkOperationKind; readonly summary: string }>>;

function transactionWorkload(
  name: keyof typeof transactionSpecs,
  inFlight: number,
  options: CatalogueOptions,
): BenchmarkWorkload {
  const { kind, summary } = transactionSpecs[name];
  const description = `${summary}; ${inFlight} in flight`;
  const commonFields = {
    level: 'linearizable',
    keys: 'uniform',
    inFlight,
    dataset: datasetOf(defaultValueBytes, options),
  } as const;
  return { name: `${name}@${inFlight}`, family: 'txn', description, mix: [[kind, 1]], ...commonFields };
}

/** The watched dataset is small, because some watchers receive all existing keys first. */
const watchedRecords = 1000;

function watchWorkload(inFlight: number, watchers: number): BenchmarkWorkload {
  const watchersText = watchers.toLocaleString('en-US');
  return {
    name: `${watchers === 1 ? '' : `watchers-${watchers}/`}watch@${inFlight}`,
    family: 'watch',
    description: `one key put, until ${watchers === 1 ? 'a watcher has' : `${watchersText} watchers have`} received the change; ${inFlight} in flight`,
    mix: [['change', 1]],
    level: 'linearizable',
    keys: 'uniform',
    inFlight,
    dataset: { prefix: 'watched', records: watchedRecords, valueBytes: defaultValueBytes },
    watchers,
  };
}

const shardedWorkload = (shards: number, base: BenchmarkWorkload): BenchmarkWorkload => ({
  ...base,
  name: `shards-${shards}/${base.name}`,
  family: 'shards',
  description: `${base.description}, ${shards} shards`,
  shards,
});

function manyKeysWorkloads({ manyKeys }: CatalogueOptions): readonly BenchmarkWorkload[] {
  const dataset = { prefix: 'many', records: manyKeys, valueBytes: defaultValueBytes };
  const readWorkload = singleKeyWorkload('get', defaultInFlight, defaultValueBytes, { manyKeys, records: manyKeys });
  const count = manyKeys.toLocaleString('en-US');
  return [
    {
      ...readWorkload,
      name: 'keys/load',
      family: 'keys',
      description: `${count} new keys loaded in batches of ${keysPerBatch}; results are keys per second`,
      mix: [],
      inFlight: batchesInFlight,
      dataset,
    },
    {
      ...readWorkload,
      name: `keys/${readWorkload.name}`,
      family: 'keys',
      description: `${readWorkload.description}, ${count} keys`,
      dataset,
    },
  ];
}

/** All workloads, in the order in which they are measured. */
export function catalogue(options: CatalogueOptions = defaultCatalogueOptions): readonly BenchmarkWorkload[] {
  const operations = Object.keys(singleKeySpecs);
  const byInFlight = operations.flatMap((name) =>
    concurrencyLevels.map((count) => singleKeyWorkload(name, count, defaultValueBytes, options)),
  );
  const bySize = operations.flatMap((name) =>
    valueSizes
      .filter((bytes) => bytes !== defaultValueBytes)
      .map((bytes) => singleKeyWorkload(name, defaultInFlight, bytes, options)),
  );
  return [
    // These come first, while the clusters are new.
    ...['put', 'get'].map((name) => lightWorkload(name, options)),
    ...byInFlight,
    ...bySize,
    ...Object.keys(batchKinds).map((name) => batchWorkload(name, batchesInFlight, options)),
    ...Object.keys(ycsbSpecs).map((letter) => ycsbWorkload(letter, defaultInFlight, options)),
    ...(['txn', 'txn-apart'] as const).flatMap((name) =>
      [1, defaultInFlight].map((count) => transactionWorkload(name, count, options)),
    ),
    transactionWorkload('txn-hot', hotKeyCallers, options),
    ...shardCounts.flatMap((shards) =>
      ['put', 'get'].map((name) =>
        shardedWorkload(shards, singleKeyWorkload(name, defaultInFlight, defaultValueBytes, options)),
      ),
    ),
    ...manyKeysWorkloads(options),
    watchWorkload(1, 1),
    watchWorkload(64, 1),
    watchWorkload(1, 1000),
  ];
}

/**
 * Every value size with every concurrency. Combinations with the default size or concurrency are also in the catalogue.
 */
const matrixWorkloads = (options: CatalogueOptions): readonly BenchmarkWorkload[] =>
  Object.keys(singleKeySpecs).flatMap((name) =>
    valueSizes.flatMap((bytes) => concurrencyLevels.map((count) => singleKeyWorkload(name, count, bytes, options))),
  );

const quickNames = ['put@1', 'put@256', 'get@256', 'batch-put@16', 'ycsb-a@256', 'ycsb-b@256'] as const;

/** The workloads that the manual shows. */
const headlineNames = [
  'light',
  'put@1',
  'put@16',
  'put@256',
  'get@1',
  'get@256',
  'ycsb-a@256',
  'ycsb-b@256',
  'txn-apart@256',
  'txn-hot@64',
];

/** A broad selection, for the report in docs/internals/benchmark-report.md. */
const pageNames = [
  'light',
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
export function selectWorkloads(
  only: readonly string[] | undefined,
  isQuick: boolean,
  options: CatalogueOptions = defaultCatalogueOptions,
): readonly BenchmarkWorkload[] {
  const knownWorkloads = catalogue(options);
  const names = only ?? (isQuick ? quickNames : ['all']);
  const expandedNames = names.flatMap((name) =>
    name === 'page' ? pageNames : name === 'headlines' ? headlineNames : [name],
  );
  const selectedByName = new Map(
    expandedNames
      .flatMap((name) => workloadsNamed(name, knownWorkloads, options))
      .map((workload) => [workload.name, workload]),
  );
  const rankByName = new Map(knownWorkloads.map(({ name }, index) => [name, index]));
  const rankOf = ({ name, family }: BenchmarkWorkload): number =>
    (rankByName.get(name) ?? knownWorkloads.length) + (family === 'watch' ? knownWorkloads.length + 1 : 0);
  return [...selectedByName.values()].sort((a, b) => rankOf(a) - rankOf(b));
}

function workloadsNamed(
  name: string,
  knownWorkloads: readonly BenchmarkWorkload[],
  options: CatalogueOptions,
): readonly BenchmarkWorkload[] {
  if (name === 'all') return knownWorkloads;
  if (name === 'matrix') return matrixWorkloads(options);
  if (name === 'sizes')
    return knownWorkloads.filter(
      (workload) => workload.family in singleKeySpecs && workload.inFlight === defaultInFlight,
    );
  const exactMatches = knownWorkloads.filter((workload) => workload.name === name);
  if (exactMatches.length > 0) return exactMatches;
  const familyMatches = knownWorkloads.filter((workload) => isInFamily(workload, name));
  return familyMatches.length > 0 ? familyMatches : [parseWorkloadName(name, options)];
}

/**
 * Matches the family or the part of the name before the first `@` or `/`. `put` and the other single-key families
 * include only the default value size.
 */
const isInFamily = ({ name, family }: BenchmarkWorkload, familyName: string): boolean =>
  familyName in singleKeySpecs
    ? family === familyName && !name.includes('/')
    : family === familyName || name.split(/[@/]/)[0] === familyName;

/** Builds a workload that is not in the catalogue, such as `put@64/4KiB`, `ycsb-a@16` or `shards-8/get@64`. */
function parseWorkloadName(name: string, options: CatalogueOptions): BenchmarkWorkload {
  const shardsMatch = /^shards-(\d+)\/(.+)$/.exec(name);
  if (shardsMatch !== null) {
    const shards = parseBoundedCount(shardsMatch[1] as string, name, 4096);
    return shardedWorkload(shards, parseWorkloadName(shardsMatch[2] as string, options));
  }
  const watchMatch = /^(?:watchers-(\d+)\/)?watch@(\d+)$/.exec(name);
  if (watchMatch !== null) {
    const [, watchers = '1', inFlight = ''] = watchMatch;
    return watchWorkload(
      parseBoundedCount(inFlight, name, watchedRecords),
      parseBoundedCount(watchers, name, maxWatchers),
    );
  }
  const [, operation = '', count = '', size] = /^([a-z-]+)@(\d+)(?:\/(.+))?$/.exec(name) ?? [];
  const inFlight = operation === '' ? 0 : parseBoundedCount(count, name, maxInFlight);
  if (Object.hasOwn(singleKeySpecs, operation)) {
    const bytes = size === undefined ? defaultValueBytes : parseSize(size);
    if (bytes < 1 || bytes > maxValueBytes) throw unknownWorkloadError(name, `values have 1 to ${maxValueBytes} bytes`);
    return singleKeyWorkload(operation, inFlight, bytes, options);
  }
  if (Object.hasOwn(batchKinds, operation) && size === undefined) return batchWorkload(operation, inFlight, options);
  if (Object.hasOwn(transactionSpecs, operation) && size === undefined) {
    return transactionWorkload(operation as keyof typeof transactionSpecs, inFlight, options);
  }
  if (Object.hasOwn(ycsbSpecs, operation) && size === undefined) return ycsbWorkload(operation, inFlight, options);
  throw unknownWorkloadError(name, '--list shows what there is');
}

function parseBoundedCount(text: string, name: string, max: number): number {
  const value = Number(text);
  if (value >= 1 && value <= max) return value;
  throw unknownWorkloadError(name, `a number of 1 to ${max} is wanted`);
}

const unknownWorkloadError = (name: string, reason: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `--only: there is no workload ${name}: ${reason}`);
