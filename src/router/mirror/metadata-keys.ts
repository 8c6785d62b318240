/** The keys in `mirrorsBucket` that hold each mirror's metadata, apart from its progress. */

import type { Keys } from '../../protocol/calls/index.js';
import { type MapBucket, type Mirroring, mirrorKeyPrefixOf, mirrorsBucket } from '../../protocol/wire/index.js';
import { decodeStatus, type MirrorStatus } from './status.js';

export type MirroredBucket = MapBucket & { readonly mirror: Mirroring };

export const isMirror = (bucket: MapBucket): bucket is MirroredBucket => bucket.mirror !== undefined;

type BucketRef = Pick<MapBucket, 'id' | 'name'>;

export const statusKeyOf = (bucket: BucketRef): string => `${mirrorKeyPrefixOf(bucket)}/status`;

/** For a leaderless bucket: the key of the token up to which it has the other site's changes. */
export const resumeTokenKeyOf = (bucket: BucketRef): string => `${mirrorKeyPrefixOf(bucket)}/place`;

/** For a leaderless bucket: the key that records how much of it the other site has (`OtherSiteProgress`). */
export const otherSiteProgressKeyOf = (bucket: BucketRef): string => `${mirrorKeyPrefixOf(bucket)}/other`;

/** Returns undefined if no node has started to follow. */
export async function fetchMirrorStatus(
  client: Pick<Keys, 'get'>,
  bucket: BucketRef,
  timeoutMs?: number,
): Promise<MirrorStatus | undefined> {
  const record = await client.get(mirrorsBucket, statusKeyOf(bucket), timeoutMs === undefined ? {} : { timeoutMs });
  return record && decodeStatus(record.value);
}

/** The message for a divergence: its cause, and the two ways to resolve it. */
export const divergedMessage = ({ name, mirror }: MirroredBucket): string =>
  `bucket ${mirror.bucket} of ${mirror.from} has diverged: its history differs from the mirror's, for example because it was created again or restored, or after a rollback or a forced recovery. ` +
  `The mirror has stopped and keeps its data. "kvctl mirror promote ${name} --force" turns it into an independent bucket; ` +
  `"kvctl mirror resync ${name}" replaces its data with the source's current data`;
