/** The keys in `mirrorsBucket` that hold each mirror's metadata, apart from its progress. */

import { type MapBucket, type Mirroring, mirrorsBucket, notesPrefixOf } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';
import { decodeStatus, type MirrorStatus } from './status.js';

export type MirroredBucket = MapBucket & { readonly mirror: Mirroring };

export const isMirror = (bucket: MapBucket): bucket is MirroredBucket => bucket.mirror !== undefined;

type BucketName = Pick<MapBucket, 'id' | 'name'>;

export const statusKeyOf = (bucket: BucketName): string => `${notesPrefixOf(bucket)}/status`;

/** For a leaderless bucket: the key of the token up to which it has the other site's changes. */
export const placeKeyOf = (bucket: BucketName): string => `${notesPrefixOf(bucket)}/place`;

/** For a leaderless bucket: the key that records how much of it the other site has (`OtherSite`). */
export const otherKeyOf = (bucket: BucketName): string => `${notesPrefixOf(bucket)}/other`;

/** Returns undefined if no node has started to follow. */
export async function fetchMirrorStatus(
  client: Pick<RingraftClient, 'get'>,
  bucket: BucketName,
  timeoutMs?: number,
): Promise<MirrorStatus | undefined> {
  const found = await client.get(mirrorsBucket, statusKeyOf(bucket), timeoutMs === undefined ? {} : { timeoutMs });
  return found && decodeStatus(found.value);
}

/** The message for a divergence: its cause, and the two ways to resolve it. */
export const divergedWords = ({ name, mirror }: MirroredBucket): string =>
  `bucket ${mirror.bucket} of ${mirror.from} has diverged: its history differs from what was mirrored, for example after a rollback or in a new cluster. ` +
  `The mirror has stopped and keeps its data. "kvctl mirror promote ${name} --force" turns it into an independent bucket; ` +
  `"kvctl mirror resync ${name}" replaces its data with the source's current data`;
