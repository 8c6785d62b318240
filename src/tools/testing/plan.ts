/** Checks the arguments of `ringraft/testing`, and fills in the defaults. The supervisor checks names, settings and grants. */
import { randomBytes } from 'node:crypto';
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';
import {
  checkArgument,
  checkedOptions,
  isRecord,
  knownOptions,
  type OptionKind,
  type OptionsOf,
  optionKind,
  optionKinds,
  RingraftError,
} from '../../base/index.js';
import type { ClusterPlan, PlannedBucket, ShardChoice } from '../test-supervisor/index.js';

const { flag, text, textOrBytes, number } = optionKinds;

const defaultNodes = 3;
const defaultShards = 4;

const countKindUpTo = (max: number): OptionKind<number> =>
  optionKind(
    `an integer from 1 to ${max}`,
    (value) => Number.isInteger(value) && Number(value) >= 1 && Number(value) <= max,
  );

const recordKindOf = (valueKind: string): OptionKind<Readonly<Record<string, unknown>>> =>
  optionKind(`an object that maps names to ${valueKind}`, isRecord);

const stringArray = optionKind<readonly string[]>(
  'an array of strings',
  (value) => Array.isArray(value) && value.every(text.accepts),
);

const clusterOptions = {
  nodes: countKindUpTo(9),
  shards: countKindUpTo(256),
  buckets: recordKindOf('bucket settings'),
  secure: optionKind<boolean | object>('true, false or an object', (value) => flag.accepts(value) || isRecord(value)),
};
const secureOptions = { applications: recordKindOf('lists of grants') };
const indexOptions = { on: text, unique: flag };
const choiceOptions = { bucket: text, key: textOrBytes, shard: number };

const checkOptionsAgainst = <Description extends Readonly<Record<string, OptionKind>>>(
  provided: unknown,
  description: Description,
) => checkedOptions(provided as OptionsOf<Description>, knownOptions(description));

/** A list is the form of `ensureBucket`, so that a program and its tests can share one declaration. */
function namedIndexes(bucket: string, indexes: object): readonly (readonly [string, unknown])[] {
  if (!Array.isArray(indexes)) {
    checkArgument(`indexes of bucket ${bucket}`, indexes, recordKindOf('indexes'));
    return Object.entries(indexes);
  }
  return indexes.map((declaration) => {
    checkArgument(`an index of bucket ${bucket}`, declaration, optionKind('an object with name and on', isRecord));
    const { name, ...definition } = declaration;
    checkArgument(`name of an index of bucket ${bucket}`, name, text);
    return [name, definition];
  });
}

function parsePlannedBucket([name, provided]: readonly [string, unknown]): PlannedBucket {
  checkArgument(`bucket ${name}`, provided, optionKind('an object with its settings', isRecord));
  const { indexes = {}, ...settings } = provided as { readonly indexes?: object };
  const plannedIndexes = namedIndexes(name, indexes).map(([index, declaration]) => {
    const { on, unique = false } = checkOptionsAgainst(
      typeof declaration === 'string' ? { on: declaration } : declaration,
      indexOptions,
    );
    checkArgument(`"on" of index ${index}`, on, text);
    return { name: index, on: on as string, unique };
  });
  return { name, settings, indexes: plannedIndexes };
}

function applicationsOf(secure: boolean | object): ClusterPlan['applications'] {
  if (secure === false) return undefined;
  const { applications = {} } = checkOptionsAgainst(secure === true ? {} : secure, secureOptions);
  for (const [name, grants] of Object.entries(applications)) checkArgument(`application ${name}`, grants, stringArray);
  return applications as ClusterPlan['applications'];
}

export function buildClusterPlan(options: object): ClusterPlan {
  const {
    nodes = defaultNodes,
    shards = defaultShards,
    buckets,
    secure = false,
  } = checkOptionsAgainst(options, clusterOptions);
  return {
    directory: resolve(tmpdir(), `ringraft-test-${randomBytes(8).toString('hex')}`),
    nodes: Array.from({ length: nodes }, (_, index) => `n${index + 1}`),
    shards,
    buckets: Object.entries({ default: {}, ...buckets }).map(parsePlannedBucket),
    applications: applicationsOf(secure),
  };
}

export function parseShardChoice(provided: object | undefined): ShardChoice | undefined {
  if (provided === undefined) return undefined;
  const { bucket, key, shard } = checkOptionsAgainst(provided, choiceOptions);
  if (shard === undefined && key !== undefined) return { bucket: bucket ?? 'default', key };
  if (shard !== undefined && key === undefined && bucket === undefined) return { shard };
  throw new RingraftError('BAD_REQUEST', 'a leader must be selected with either { bucket, key } or { shard }');
}
