/**
 * The snapshot of an API scan or count. Its id names the nodes that have it, so the next request may reach any node.
 */
import { checkSnapshotLevel, ignoreFailure, inSnapshot, type ScanOptions } from '../../client/core/index.js';
import { snapshotsOf } from '../../client/routing/index.js';
import type { Serving, Work } from './endpoint.js';
import { badRequest, type Fields } from './fields.js';
import type { RangeTurn } from './range-reads.js';
import type { Answer } from './response.js';

/** A request that waits for a snapshot occupies a slot that other scans need, so it soon leaves retries to its client. */
const retryForMs = 500;

/** Without `id`, the request takes a new snapshot. */
export type AskedSnapshot = { readonly id: string | undefined };

/** Returns undefined if the request is not for a snapshot. */
export function askedSnapshot(fields: Fields, options: ScanOptions): AskedSnapshot | undefined {
  const isAsked = fields.boolean('snapshot');
  const id = fields.string('snapshotId');
  if (id !== undefined && isAsked === false) {
    throw badRequest(`${fields.nameOf('snapshotId')} cannot be used when ${fields.nameOf('snapshot')} is false`);
  }
  if (id === undefined && isAsked !== true) return undefined;
  checkSnapshotLevel(options);
  return { id };
}

/**
 * Runs `read` with the options that select the snapshot. `more` in its result says whether the caller gets the id. A new
 * snapshot is released if the caller does not; one that the caller named stays, because the response may be lost.
 */
export async function withSnapshot<T extends { readonly more: boolean }>(
  { client, cancellations, cancelKey }: Serving,
  { leftMs }: RangeTurn,
  { bucket, asked }: { readonly bucket: string; readonly asked: AskedSnapshot | undefined },
  read: (options: ScanOptions, id: string | undefined) => Promise<T>,
): Promise<T> {
  if (asked === undefined) return read({}, undefined);
  const snapshots = snapshotsOf(client);
  const { id } = asked;
  const snapshot = await (id === undefined
    ? snapshots.take(bucket, { leftMs, retryForMs })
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
const releaserOf = (tell: (notice: 'release') => Promise<void>) => ({
  cancel: () => void tell('release').catch(ignoreFailure),
});

/** The work of a scan request that only renews or releases its snapshot. Undefined for any other request. */
export function prepareNotice(fields: Fields, bucket: string, response: () => Answer): Work | undefined {
  const [first, second] = (['renew', 'release'] as const).filter((name) => fields.boolean(name) === true);
  if (first === undefined) return undefined;
  if (second !== undefined)
    throw badRequest(`${fields.nameOf(first)} cannot be combined with ${fields.nameOf(second)}`);
  const id = fields.string('snapshotId');
  if (id === undefined) throw badRequest(`${fields.nameOf(first)} requires ${fields.nameOf('snapshotId')}`);
  // A caller with rights to some keys must name them in the subject of every request.
  fields.bytes('prefix');
  fields.finish();
  const run = async ({ client }: Serving) => {
    await (await snapshotsOf(client).named(bucket, id)).tell(first);
    return response();
  };
  return { weight: 1, run };
}
