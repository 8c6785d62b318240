/**
 * `store.ensureBucket`: a program's declaration of a bucket and its indexes. An administrator creates what is missing.
 * An application may not, so it checks that the bucket is as declared, and the same start-up code runs with both logins.
 */
import {
  checkArgument,
  checkedOptions,
  isRingraftError,
  knownOptions,
  type OptionsOf,
  optionKind,
  optionKinds,
  RingraftError,
} from '../../base/index.js';
import { checkSameSettings, shownBucket } from '../admin/index.js';
import type { Watcher } from '../api/index.js';
import {
  acceptedSettings,
  type BucketInfo,
  type BucketSettings,
  type IndexInfo,
  infoOf,
  requested,
  type StoreAdministration,
} from './administration.js';

const { text, flag } = optionKinds;

const declaring = {
  /** The secondary indexes that the bucket must have, as for `createIndex`. It may have others too. */
  indexes: optionKind<readonly IndexInfo[]>('a list of indexes', Array.isArray),
};

export type EnsureBucketOptions = BucketSettings & OptionsOf<typeof declaring>;

export const knownDeclarations = {
  bucket: knownOptions({ ...acceptedSettings, ...declaring }, 'setting'),
  index: knownOptions({ name: text, on: text, unique: flag }, 'field'),
};

export type EnsureParts = {
  /** Undefined for an application's login. */
  readonly admin: StoreAdministration | undefined;
  readonly watcher: Pick<Watcher, 'describe'>;
};

export async function ensureBucket(
  { admin, watcher }: EnsureParts,
  name: string,
  options: EnsureBucketOptions,
): Promise<BucketInfo> {
  checkArgument('the name of a bucket', name, text);
  const { indexes: given = [], ...settings } = checkedOptions(options, knownDeclarations.bucket);
  const indexes = given.map(checkedIndex);
  if (admin !== undefined) return create(admin, name, settings, indexes);
  const bucket = await describe(watcher, name);
  checkSameSettings(bucket, requested(name, settings));
  const info = infoOf(shownBucket(bucket));
  const [missing] = missingIndexes(info, indexes);
  if (missing === undefined) return info;
  throw needsAdministrator(`bucket ${name} has no ${missing.unique ? 'unique ' : ''}index ${missing.name}`, name);
}

function checkedIndex(index: IndexInfo): IndexInfo {
  const checked = checkedOptions(index, knownDeclarations.index);
  checkArgument('the name of an index', checked.name, text);
  checkArgument('`on` of an index', checked.on, text);
  return checked;
}

async function create(
  admin: StoreAdministration,
  name: string,
  settings: BucketSettings,
  wanted: readonly IndexInfo[],
) {
  const info = await admin.createBucket(name, { ...settings, ifMissing: true });
  const missing = missingIndexes(info, wanted);
  for (const { name: index, on, unique } of missing) await admin.createIndex(name, index, on, { unique });
  return missing.length === 0 ? info : admin.createBucket(name, { ...settings, ifMissing: true });
}

/** Includes an index that is not unique yet, if it should be. Throws CONFLICT for one that indexes something else. */
function missingIndexes(
  { name: bucket, indexes = [] }: BucketInfo,
  wanted: readonly IndexInfo[],
): readonly IndexInfo[] {
  return wanted.filter(({ name, on, unique }) => {
    const known = indexes.find((index) => index.name === name);
    if (known === undefined || known.on === on)
      return known === undefined || (unique === true && known.unique !== true);
    const message = `bucket ${bucket} has an index ${name} over ${known.on} instead of ${on}; nothing was changed`;
    throw new RingraftError('CONFLICT', message, { fields: { bucket, index: name } });
  });
}

async function describe(watcher: EnsureParts['watcher'], name: string) {
  const description = await watcher.describe(name, new AbortController().signal).catch((error: unknown) => {
    if (!isRingraftError(error, 'DENIED')) throw error;
    const message = `${error.message}; checking a bucket needs the right to read all of it`;
    throw new RingraftError('DENIED', message, { fields: error.fields, cause: error });
  });
  if (description === undefined) {
    throw new RingraftError('CONFIG', 'a node of release 0.2 cannot describe a bucket to an application');
  }
  if (description.bucket === undefined) throw needsAdministrator(`there is no bucket ${name}`, name);
  return description.bucket;
}

const needsAdministrator = (what: string, bucket: string): RingraftError =>
  new RingraftError('DENIED', `${what}, and only an administrator can create it`, { fields: { bucket } });
