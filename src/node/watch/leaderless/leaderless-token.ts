/** The resume token of a leaderless bucket, after its identity (`resume-token.ts`). */
import { type BucketId, ByteWriter, emptyBytes, RingraftError, type ShardId } from '../../../base/index.js';
import {
  readVersionVector,
  recordReaderOf,
  type SiteDots,
  type VersionVector,
  writeVersionVector,
} from '../../leaderless/index.js';
import { leaderlessTokenVersion } from '../resume-token.js';
import { readVectors, writeVectors } from './token-vectors.js';

const TokenFlag = { isCaughtUpSent: 1, hasLast: 2, hasMissing: 4, hasSplitShards: 8 } as const;

export type LeaderlessToken = {
  readonly bucketId: number;
  readonly selectionNumber: number;
  readonly isCaughtUpSent: boolean;
  /** One version vector per shard, in ring order. */
  readonly seen: readonly VersionVector[];
  /** During a full listing: the last key that was sent. */
  readonly lastListedKey: Buffer | undefined;
  /** One version vector per shard: see `LeaderlessRequest.missingDots`. The list is empty if no shard has missing dots. */
  readonly missingDots: readonly VersionVector[];
};

/** Returns undefined for a token of another version. Throws CORRUPT. */
export function readToken(bytes: Buffer): LeaderlessToken | undefined {
  const reader = recordReaderOf(bytes);
  if (reader.u8() !== leaderlessTokenVersion) return undefined;
  const flags = reader.u8();
  const bucketId = reader.varint();
  const selectionNumber = reader.varint();
  const length = reader.itemCount(1);
  const seen =
    (flags & TokenFlag.hasSplitShards) === 0
      ? Array.from({ length }, () => readVersionVector(reader))
      : readVectors(reader, length);
  const lastListedKey = Buffer.from(reader.lengthPrefixed());
  const missingDots = (flags & TokenFlag.hasMissing) === 0 ? [] : seen.map(() => readVersionVector(reader));
  const isCaughtUpSent = (flags & TokenFlag.isCaughtUpSent) !== 0;
  return {
    bucketId,
    selectionNumber,
    isCaughtUpSent,
    seen,
    lastListedKey: (flags & TokenFlag.hasLast) !== 0 ? lastListedKey : undefined,
    missingDots,
  };
}

/** `hasSplitShards`: shards have been split, so that many vectors are alike, and are written in a shorter form. */
export function writeToken(token: LeaderlessToken, hasSplitShards: boolean): string {
  const { bucketId, selectionNumber, isCaughtUpSent, seen, lastListedKey, missingDots } = token;
  const writer = new ByteWriter();
  writer.u8(leaderlessTokenVersion);
  writer.u8(
    (isCaughtUpSent ? TokenFlag.isCaughtUpSent : 0) |
      (lastListedKey === undefined ? 0 : TokenFlag.hasLast) |
      (missingDots.length === 0 ? 0 : TokenFlag.hasMissing) |
      (hasSplitShards ? TokenFlag.hasSplitShards : 0),
  );
  writer.varint(bucketId);
  writer.varint(selectionNumber);
  writer.varint(seen.length);
  if (hasSplitShards) writeVectors(writer, seen);
  else for (const vector of seen) writeVersionVector(writer, vector);
  writer.lengthPrefixed(lastListedKey ?? emptyBytes);
  for (const vector of missingDots) writeVersionVector(writer, vector);
  return writer.finish().toString('base64url');
}

/**
 * Given one item for each shard of an older layout, returns one for each of `shards`: that of the shard it was split
 * off. All lists are in ring order. Splits assign ids in ascending order, so the higher ids are the newer shards.
 */
export function inheritFromParents<Item>(shards: readonly ShardId[], items: readonly Item[]): readonly Item[] {
  if (items.length === shards.length) return items;
  let index = -1;
  return shards.map((shardId) => items[shardId <= items.length ? ++index : index] as Item);
}

/**
 * Whether the token covers all these dots of the bucket. `shards` must be in ring order. The token and the dots may be
 * from before a split.
 */
export function tokenCoversDots(
  token: string,
  { id }: { readonly id: BucketId },
  shards: readonly ShardId[],
  dots: SiteDots,
): boolean {
  try {
    const decodedToken = readToken(Buffer.from(token, 'base64url'));
    // A token in the middle of a full listing guarantees nothing yet.
    if (decodedToken === undefined || decodedToken.lastListedKey !== undefined || decodedToken.bucketId !== id)
      return false;
    const clocks = shards.flatMap((shardId) => dots.get(shardId) ?? []);
    if (decodedToken.seen.length > shards.length || clocks.length < dots.size) return false;
    const seen = inheritFromParents(shards, decodedToken.seen);
    return inheritFromParents(shards, clocks).every((clock, index) =>
      [...(clock?.ranges() ?? [])].every(([actor, , lastCounter]) => (seen[index]?.get(actor) ?? 0) >= lastCounter),
    );
  } catch (error) {
    if (error instanceof RingraftError) return false;
    throw error;
  }
}
