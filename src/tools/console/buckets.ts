/** The console's requests for one bucket: its size, its settings and its indexes. */
import { RingraftError } from '../../base/index.js';
import { findLiveBucket } from '../../protocol/wire/index.js';
import {
  createUniqueIndex,
  fetchBucket,
  hasBucket,
  measureBucket,
  runBucketCommand,
} from '../../router/admin-tasks/index.js';
import { indexProgress, surveyNodes } from '../health/index.js';
import { type ConsoleDeps, nodeTimeoutMs } from './deps.js';
import { invalidFieldError, requireTypedConfirmation } from './fields.js';
import type { BucketDetail, BucketSizeView } from './messages/buckets.js';
import type { ConsoleCommandFields, ConsoleQueryFields } from './messages/requests.js';
import { describeDataLoss, parseSettings, settingViewsOf } from './settings-form.js';

export async function describeBucket(
  { client, timeoutMs }: ConsoleDeps,
  query: ConsoleQueryFields['bucket'],
): Promise<BucketDetail> {
  const map = await client.latestMap(hasBucket(query.bucket), timeoutMs);
  const bucket = findLiveBucket(map.buckets, query.bucket);
  if (bucket === undefined) throw new RingraftError('NOT_FOUND', `bucket ${query.bucket} not found`);
  const ids = bucket.indexes === undefined ? [] : map.nodes.map(({ id }) => id);
  const indexes = indexProgress(bucket, map, await surveyNodes(client, ids, nodeTimeoutMs));
  return { settings: settingViewsOf(bucket), indexes };
}

/** Counting scans the keys, so only a user's explicit request gets the higher limit. */
const defaultCountLimits = { maxKeys: 100_000, timeoutMs: 3000 };
const fullCountLimits = { timeoutMs: 60_000 };

export const sizeOfBucket = (
  { client, clock }: ConsoleDeps,
  { bucket, all }: ConsoleQueryFields['size'],
): Promise<BucketSizeView> =>
  measureBucket(client, bucket, { clock, ...(all === undefined ? defaultCountLimits : fullCountLimits) });

/**
 * A change that deletes data needs the typed name. Without it, the error names the field `typed` and states the loss.
 * The manager has no conditional change, so the comparison with the shown settings is not atomic.
 */
export async function configureBucket(
  { client, timeoutMs }: ConsoleDeps,
  { bucket: name, typed, shown = {}, ...settingTexts }: ConsoleCommandFields['configure-bucket'],
): Promise<object> {
  const settings = parseSettings(settingTexts);
  if (Object.keys(settings).length === 0) throw new RingraftError('BAD_REQUEST', 'at least one setting is required');
  const { map } = await client.map(timeoutMs);
  const { bucket: current } = await fetchBucket(client, map.cluster, name, timeoutMs);
  const changed = settingViewsOf(current).find(({ name, text }) => (shown[name] ?? text) !== text);
  if (changed !== undefined)
    throw new RingraftError(
      'CONFLICT',
      `nothing was saved: ${changed.label} has been changed to ${changed.text} meanwhile`,
    );
  const dataLossWarning = describeDataLoss(current, settings);
  if (typed !== undefined) requireTypedConfirmation(typed, name);
  else if (dataLossWarning !== undefined) throw invalidFieldError('typed', dataLossWarning);
  const { bucket } = await runBucketCommand(client, { op: 'configureBucket', name, ...settings }, timeoutMs);
  return { settings: settingViewsOf(bucket) };
}

/** For a unique index, the response waits until the index is built and all values are compared. */
export async function createIndex(
  { client, clock, timeoutMs, closeSignal }: ConsoleDeps & { readonly closeSignal: AbortSignal },
  { bucket: name, index, on, unique }: ConsoleCommandFields['create-index'],
): Promise<object> {
  const result = unique
    ? await createUniqueIndex(client, { name, index, on }, { clock, signal: closeSignal, timeoutMs })
    : await runBucketCommand(client, { op: 'createIndex', name, index, on }, timeoutMs);
  if (result === undefined)
    throw new RingraftError(
      'CLOSED',
      `the console stopped before index ${index} was verified as unique; create the index again`,
      { happened: 'unknown' },
    );
  return { epoch: result.epoch };
}

export async function dropIndex(
  { client, timeoutMs }: ConsoleDeps,
  { bucket: name, index, typed }: ConsoleCommandFields['drop-index'],
): Promise<object> {
  requireTypedConfirmation(typed, index);
  const { epoch } = await runBucketCommand(client, { op: 'dropIndex', name, index }, timeoutMs);
  return { epoch };
}
