/** The resume token of a leaderless bucket, after its identity (`resume-token.ts`). */
import { type BucketId, emptyBytes, RingraftError, type ShardId } from '../../base/index.js';
import {
  ByteReader,
  ByteWriter,
  readContext,
  type SiteDots,
  type VersionVector,
  writeContext,
} from '../leaderless/index.js';
import { leaderlessVersion } from './resume-token.js';
import { readVectors, writeVectors } from './token-vectors.js';

const Flag = { isTold: 1, hasLast: 2, hasMissing: 4, hasHalves: 8 } as const;

export type LeaderlessToken = {
  readonly bucketId: number;
  readonly selectionNumber: number;
  readonly isTold: boolean;
  /** One version vector per shard, in ring order. */
  readonly seen: readonly VersionVector[];
  /** During a full listing: the last key that was sent. */
  readonly last: Buffer | undefined;
  /** One version vector per shard: see `LeaderlessRequest.missing`. The list is empty if no shard has missing dots. */
  readonly missing: readonly VersionVector[];
};

/** Returns undefined for a token of another version. Throws CORRUPT. */
export function readToken(bytes: Buffer): LeaderlessToken | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== leaderlessVersion) return undefined;
  const flags = reader.u8();
  const bucketId = reader.count();
  const selectionNumber = reader.count();
  const length = reader.countOf(1);
  const seen =
    (flags & Flag.hasHalves) === 0 ? Array.from({ length }, () => readContext(reader)) : readVectors(reader, length);
  const last = Buffer.from(reader.piece());
  const missing = (flags & Flag.hasMissing) === 0 ? [] : seen.map(() => readContext(reader));
  const isTold = (flags & Flag.isTold) !== 0;
  return { bucketId, selectionNumber, isTold, seen, last: (flags & Flag.hasLast) !== 0 ? last : undefined, missing };
}

/** `hasHalves`: shards have been split, so that many vectors are alike, and are written in a shorter form. */
export function writeToken(token: LeaderlessToken, hasHalves: boolean): string {
  const { bucketId, selectionNumber, isTold, seen, last, missing } = token;
  const writer = new ByteWriter();
  writer.u8(leaderlessVersion);
  writer.u8(
    (isTold ? Flag.isTold : 0) |
      (last === undefined ? 0 : Flag.hasLast) |
      (missing.length === 0 ? 0 : Flag.hasMissing) |
      (hasHalves ? Flag.hasHalves : 0),
  );
  writer.count(bucketId);
  writer.count(selectionNumber);
  writer.count(seen.length);
  if (hasHalves) writeVectors(writer, seen);
  else for (const vector of seen) writeContext(writer, vector);
  writer.piece(last ?? emptyBytes);
  for (const vector of missing) writeContext(writer, vector);
  return writer.finish().toString('base64url');
}

/**
 * Given one item for each shard of an older layout, returns one for each of `shards`: that of the shard it was split
 * off. All lists are in ring order. Splits assign ids in ascending order, so the higher ids are the newer shards.
 */
export function inherited<Item>(shards: readonly ShardId[], items: readonly Item[]): readonly Item[] {
  if (items.length === shards.length) return items;
  let at = -1;
  return shards.map((shardId) => items[shardId <= items.length ? ++at : at] as Item);
}

/**
 * Whether the token covers all these dots of the bucket. `shards` must be in ring order. The token and the dots may be
 * from before a split.
 */
export function hasSeen(
  token: string,
  { id }: { readonly id: BucketId },
  shards: readonly ShardId[],
  events: SiteDots,
): boolean {
  try {
    const told = readToken(Buffer.from(token, 'base64url'));
    // A token in the middle of a full listing guarantees nothing yet.
    if (told === undefined || told.last !== undefined || told.bucketId !== id) return false;
    const clocks = shards.flatMap((shardId) => events.get(shardId) ?? []);
    if (told.seen.length > shards.length || clocks.length < events.size) return false;
    const seen = inherited(shards, told.seen);
    return inherited(shards, clocks).every((clock, at) =>
      [...(clock?.stretches() ?? [])].every(([actor, , last]) => (seen[at]?.get(actor) ?? 0) >= last),
    );
  } catch (error) {
    if (error instanceof RingraftError) return false;
    throw error;
  }
}
