/**
 * `store.ensureBucket`: a program's declaration of a bucket and its indexes. An administrator creates what is missing.
 * An application may not, so it checks that the bucket is as declared, and the same start-up code runs with both logins.
 */
import {
  afterEffect,
  Backoff,
  type Clock,
  checkArgument,
  checkedOptions,
  isRingraftError,
  knownOptions,
  type OptionsOf,
  optionKind,
  optionKinds,
  pause,
  RingraftError,
  withAdviceIfDenied,
} from '../../base/index.js';
import { checkSameSettings, createBucketIfMissing, type RequestedBucketSettings, shownBucket } from '../admin/index.js';
import type { Watcher } from '../api/index.js';
import type { RingraftClient } from '../core/index.js';
import {
  acceptedSettings,
  type BucketInfo,
  type BucketSettings,
  type IndexInfo,
  infoOf,
  requested,
  StoreAdministration,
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
  readonly client: RingraftClient | undefined;
  readonly watcher: Pick<Watcher, 'describe'>;
  readonly timeoutMs: number;
  readonly clock: Clock;
};

type Declared = {
  readonly name: string;
  readonly settings: RequestedBucketSettings;
  readonly indexes: readonly IndexInfo[];
};

const backoff = new Backoff(100, 400);
/** A node learns of a change shortly after the administrator, so a difference counts only if it lasts this many looks. */
const maxLooks = 4;

export async function ensureBucket(
  parts: EnsureParts,
  name: string,
  options: EnsureBucketOptions,
): Promise<BucketInfo> {
  checkArgument('the name of a bucket', name, text);
  const { indexes = [], ...settings } = checkedOptions(options, knownDeclarations.bucket);
  const declared = { name, settings: requested(name, settings), indexes: indexes.map(checkedIndex) };
  return parts.client === undefined ? check(parts, declared) : create(parts.client, parts, declared);
}

function checkedIndex(index: IndexInfo): IndexInfo {
  const checked = checkedOptions(index, knownDeclarations.index);
  checkArgument('the name of an index', checked.name, text);
  checkArgument('`on` of an index', checked.on, text);
  return { ...checked };
}

async function create(
  client: RingraftClient,
  { timeoutMs, clock }: EnsureParts,
  { name, settings, indexes }: Declared,
) {
  const ensure = () => createBucketIfMissing(client, name, settings, timeoutMs);
  const { bucket, isCreated } = await ensure();
  const info = infoOf(shownBucket(bucket));
  const missing = missingIndexes(info, indexes);
  if (missing.length === 0) return info;
  const admin = new StoreAdministration(client, timeoutMs, clock);
  const created = isCreated ? [`bucket ${name}`] : [];
  try {
    for (const { name: index, on, unique } of missing) {
      await admin.createIndex(name, index, on, { unique });
      created.push(`index ${index}`);
    }
    return infoOf(shownBucket((await ensure()).bucket));
  } catch (error) {
    throw created.length === 0 ? error : afterEffect(error, `created ${created.join(', ')}`);
  }
}

/** Like the other calls of a store, it retries until the timeout while no node can respond. */
async function check({ watcher, timeoutMs, clock }: EnsureParts, declared: Declared): Promise<BucketInfo> {
  const deadlineMs = clock.nowMs() + timeoutMs;
  const late = new AbortController();
  const timer = clock.after(timeoutMs, () => {
    late.abort(
      new RingraftError(
        'TIMEOUT',
        `timed out waiting for the settings of bucket ${declared.name}; check that the nodes are running`,
      ),
    );
  });
  try {
    for (let retries = 0, looks = 0; ; retries++) {
      let isDescribed = false;
      try {
        const bucket = await describe(watcher, declared.name, late.signal);
        isDescribed = true;
        return compared(bucket, declared);
      } catch (error) {
        const mayPass = isDescribed ? ++looks < maxLooks : isRingraftError(error) && error.mayRetry;
        if (!mayPass || clock.nowMs() + backoff.delayMs(retries) >= deadlineMs) throw error;
      }
      await pause(clock, backoff.delayMs(retries));
    }
  } finally {
    timer.cancel();
  }
}

/** Throws unless the bucket is as declared. */
function compared(bucket: Awaited<ReturnType<typeof describe>>, { name, settings, indexes }: Declared): BucketInfo {
  if (bucket === undefined) throw needsAdministrator(`bucket ${name} does not exist`, name);
  checkSameSettings(bucket, settings);
  const info = infoOf(shownBucket(bucket));
  const [missing] = missingIndexes(info, indexes);
  if (missing === undefined) return info;
  throw needsAdministrator(`bucket ${name} has no ${missing.unique ? 'unique ' : ''}index ${missing.name}`, name);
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
    const message = `bucket ${bucket} already has an index ${name} on ${known.on} instead of ${on}; nothing was changed. Use another name, or drop that index first`;
    throw new RingraftError('CONFLICT', message, { fields: { bucket, index: name } });
  });
}

async function describe(watcher: EnsureParts['watcher'], name: string, signal: AbortSignal) {
  const description = await watcher.describe(name, signal).catch((error: unknown) => {
    throw withAdviceIfDenied(
      error,
      `ensureBucket reads the settings through this subject, and requires the right to read the whole bucket ${name}. Grant that right, or leave out the call`,
    );
  });
  if (description === undefined) {
    throw new RingraftError(
      'CONFIG',
      'a node of release 0.2 cannot report the settings of a bucket to an application; upgrade all nodes',
    );
  }
  return description.bucket;
}

const needsAdministrator = (what: string, bucket: string): RingraftError =>
  new RingraftError('DENIED', `${what}, and only an administrator can create it`, { fields: { bucket } });
