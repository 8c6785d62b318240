/**
 * `store.ensureBucket`: a program's declaration of a bucket and its indexes. An administrator creates what is missing.
 * An application may not, so it checks that the bucket is as declared, and the same start-up code runs with both logins.
 */
import {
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
  withUnknownOutcome,
} from '../../base/index.js';
import { CallDeadline } from '../../protocol/calls/index.js';
import { checkSameSettings, createBucketIfMissing, runBucketCommand } from '../../router/admin-tasks/index.js';
import type { WatchClient } from '../api/index.js';
import type { DirectClient } from '../direct/index.js';
import {
  acceptedSettings,
  type BucketInfo,
  type BucketRequest,
  type BucketSettings,
  type IndexInfo,
  StoreAdministration,
  toBucketInfo,
  toBucketRequest,
} from './administration.js';

const { text, flag } = optionKinds;

const ensureOptionKinds = {
  /** The secondary indexes that the bucket must have, as for `createIndex`. It may have others too. */
  indexes: optionKind<readonly IndexInfo[]>('a list of indexes', Array.isArray),
};

export type EnsureBucketOptions = BucketSettings & OptionsOf<typeof ensureOptionKinds>;

const acceptedDeclarationFields = {
  bucket: knownOptions({ ...acceptedSettings, ...ensureOptionKinds }, 'setting'),
  index: knownOptions({ name: text, on: text, unique: flag }, 'field'),
};

export type EnsureDeps = {
  /** Undefined for an application's login. */
  readonly client: DirectClient | undefined;
  readonly watcher: Pick<WatchClient, 'describe'>;
  readonly timeoutMs: number;
  readonly clock: Clock;
};

type BucketDeclaration = BucketRequest & {
  readonly name: string;
  readonly indexes: readonly IndexInfo[];
};

const backoff = new Backoff(100, 400);
/** While no manager responds, a node describes a bucket by a map that may lag. So a difference counts only after this many checks. */
const maxMismatchChecks = 4;

export async function ensureBucket(deps: EnsureDeps, name: string, options: EnsureBucketOptions): Promise<BucketInfo> {
  checkArgument('the name of a bucket', name, text);
  const { indexes = [], ...settings } = checkedOptions(options, acceptedDeclarationFields.bucket);
  const declaration = { name, ...toBucketRequest(name, settings), indexes: indexes.map(checkedIndex) };
  return deps.client === undefined ? verifyBucket(deps, declaration) : createMissing(deps.client, deps, declaration);
}

function checkedIndex(index: IndexInfo): IndexInfo {
  const checked = checkedOptions(index, acceptedDeclarationFields.index);
  checkArgument('the name of an index', checked.name, text);
  checkArgument('`on` of an index', checked.on, text);
  return { ...checked };
}

async function createMissing(
  client: DirectClient,
  { timeoutMs, clock }: EnsureDeps,
  { name, settings, kind, indexes }: BucketDeclaration,
) {
  let deadline = new CallDeadline(clock, timeoutMs);
  const ensure = () => createBucketIfMissing(client, name, settings, deadline, kind);
  const { bucket, isCreated } = await ensure();
  const info = toBucketInfo(bucket);
  const missing = missingIndexes(info, indexes);
  if (missing.length === 0) return info;
  const admin = new StoreAdministration(client, timeoutMs, clock);
  const createdItems = isCreated ? [`bucket ${name}`] : [];
  try {
    for (const { name: index, on, unique } of missing) {
      const stepMs = deadline.nextStepMs();
      if (unique) {
        // Comparing the values takes as long as the bucket's size requires, so the timeout starts again after it.
        await admin.createIndex(name, index, on, { unique });
        deadline = new CallDeadline(clock, timeoutMs);
      } else await runBucketCommand(client, { op: 'createIndex', name, index, on }, stepMs);
      createdItems.push(`index ${index}`);
    }
    return toBucketInfo((await ensure()).bucket);
  } catch (error) {
    throw createdItems.length === 0 ? error : withUnknownOutcome(error, `created ${createdItems.join(', ')}`);
  }
}

/** Like the other calls of a store, it retries until the timeout while no node can respond. */
async function verifyBucket(
  { watcher, timeoutMs, clock }: EnsureDeps,
  declaration: BucketDeclaration,
): Promise<BucketInfo> {
  const deadlineMs = clock.nowMs() + timeoutMs;
  const timeoutController = new AbortController();
  const timer = clock.after(timeoutMs, () => {
    timeoutController.abort(
      new RingraftError(
        'TIMEOUT',
        `timed out waiting for the settings of bucket ${declaration.name}; check that the nodes are running`,
      ),
    );
  });
  try {
    for (let retries = 0, checkCount = 0; ; retries++) {
      let isDescribed = false;
      try {
        const bucket = await fetchBucketSettings(watcher, declaration.name, timeoutController.signal);
        isDescribed = true;
        return checkAgainstDeclaration(bucket, declaration);
      } catch (error) {
        const isTransient = isDescribed ? ++checkCount < maxMismatchChecks : isRingraftError(error) && error.mayRetry;
        if (!isTransient || clock.nowMs() + backoff.delayMs(retries) >= deadlineMs) throw error;
      }
      await pause(clock, backoff.delayMs(retries));
    }
  } finally {
    timer.cancel();
  }
}

/** Throws unless the bucket is as declared. */
function checkAgainstDeclaration(
  bucket: Awaited<ReturnType<typeof fetchBucketSettings>>,
  { name, settings, kind, indexes }: BucketDeclaration,
): BucketInfo {
  if (bucket === undefined) throw needsAdministratorError(`bucket ${name} does not exist`, name);
  checkSameSettings(bucket, settings, kind);
  const info = toBucketInfo(bucket);
  const [missing] = missingIndexes(info, indexes);
  if (missing === undefined) return info;
  throw needsAdministratorError(`bucket ${name} has no ${missing.unique ? 'unique ' : ''}index ${missing.name}`, name);
}

/** Includes an index that is not unique yet, if it should be. Throws CONFLICT for one that indexes something else. */
function missingIndexes(
  { name: bucket, indexes = [] }: BucketInfo,
  declaredIndexes: readonly IndexInfo[],
): readonly IndexInfo[] {
  return declaredIndexes.filter(({ name, on, unique }) => {
    const existingIndex = indexes.find((index) => index.name === name);
    if (existingIndex === undefined || existingIndex.on === on)
      return existingIndex === undefined || (unique === true && existingIndex.unique !== true);
    const message = `bucket ${bucket} already has an index ${name} on ${existingIndex.on} instead of ${on}; nothing was changed. Use another name, or drop that index first`;
    throw new RingraftError('CONFLICT', message, { fields: { bucket, index: name } });
  });
}

async function fetchBucketSettings(watcher: EnsureDeps['watcher'], name: string, signal: AbortSignal) {
  const description = await watcher.describe(name, signal).catch((error: unknown) => {
    throw withAdviceIfDenied(
      error,
      `ensureBucket reads the settings through this subject, and requires the right to read the whole bucket ${name}. Grant that right, or leave out the call`,
    );
  });
  return description.bucket;
}

const needsAdministratorError = (problem: string, bucket: string): RingraftError =>
  new RingraftError('DENIED', `${problem}, and only an administrator can create it`, { fields: { bucket } });
