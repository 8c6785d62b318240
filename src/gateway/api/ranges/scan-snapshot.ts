/**
 * The snapshot of an API scan or count. Its id names the nodes that have it, so the next request may reach any node.
 */
import { checkSnapshotLevel, ignoreFailure, inSnapshot, type ScanOptions } from '../../../protocol/calls/index.js';
import type { RangeReadBudget } from '../admission/range-read-admission.js';
import type { PreparedRequest, RequestContext } from '../endpoint.js';
import { badRequest, type RequestFieldReader } from '../requests/fields.js';
import { timeoutOf } from '../requests/options.js';
import type { EncodedResponse } from '../responses/response.js';

/** A request that waits for a snapshot occupies a slot that other scans need, so it soon leaves retries to its client. */
const retryForMs = 500;

/** Without `id`, the request takes a new snapshot. */
export type RequestedSnapshot = { readonly id: string | undefined };

/** Returns undefined if the request is not for a snapshot. */
export function parseSnapshotRequest(fields: RequestFieldReader, options: ScanOptions): RequestedSnapshot | undefined {
  const isRequested = fields.boolean('snapshot');
  const id = fields.string('snapshotId');
  if (id !== undefined && isRequested === false) {
    throw badRequest(`${fields.nameOf('snapshotId')} cannot be used when ${fields.nameOf('snapshot')} is false`);
  }
  if (id === undefined && isRequested !== true) return undefined;
  checkSnapshotLevel(options);
  return { id };
}

/**
 * Runs `read` with the options that select the snapshot. `more` in its result says whether the caller gets the id. A new
 * snapshot is released if the caller does not; one that the caller named stays, because the response may be lost.
 */
export async function withSnapshot<T extends { readonly more: boolean }>(
  { router, cancellations, cancelKey }: RequestContext,
  { remainingMs }: RangeReadBudget,
  { bucket, snapshotRequest }: { readonly bucket: string; readonly snapshotRequest: RequestedSnapshot | undefined },
  read: (options: ScanOptions, id: string | undefined) => Promise<T>,
): Promise<T> {
  if (snapshotRequest === undefined) return read({}, undefined);
  const snapshots = router.snapshots;
  const { id } = snapshotRequest;
  const snapshot = await (id === undefined
    ? snapshots.take(bucket, { leftMs: remainingMs, retryForMs })
    : snapshots.named(bucket, id));
  let result: T | undefined;
  try {
    result = await read({ snapshot: true, [inSnapshot]: snapshot }, snapshot.id);
    return result;
  } finally {
    if (id === undefined && result?.more !== true) await snapshot.tell('release').catch(ignoreFailure);
    else if (result?.more === false) await snapshot.tell('finish').catch(ignoreFailure);
    else if (id === undefined && cancelKey !== undefined) cancellations.retain(cancelKey, releaserOf(snapshot.tell));
  }
}

/** For a client that never gets the response with the id. The closure must not retain the page. */
const releaserOf = (sendNotice: (notice: 'release') => Promise<void>) => ({
  cancel: () => void sendNotice('release').catch(ignoreFailure),
});

/** The work of a scan request that only renews or releases its snapshot. Undefined for any other request. */
export function prepareRenewOrRelease(
  fields: RequestFieldReader,
  bucket: string,
  emptyResponse: () => EncodedResponse,
): PreparedRequest | undefined {
  const [notice, conflictingNotice] = (['renew', 'release'] as const).filter((name) => fields.boolean(name) === true);
  if (notice === undefined) return undefined;
  if (conflictingNotice !== undefined)
    throw badRequest(`${fields.nameOf(notice)} cannot be combined with ${fields.nameOf(conflictingNotice)}`);
  const id = fields.string('snapshotId');
  if (id === undefined) throw badRequest(`${fields.nameOf(notice)} requires ${fields.nameOf('snapshotId')}`);
  // A caller with rights to some keys must name them in the subject of every request.
  fields.bytes('prefix');
  // A program may state a timeout in all its requests. A notice has one of its own.
  timeoutOf(fields);
  fields.finish();
  const run = async ({ router }: RequestContext) => {
    await (await router.snapshots.named(bucket, id)).tell(notice);
    return emptyResponse();
  };
  return { weight: 1, run };
}
