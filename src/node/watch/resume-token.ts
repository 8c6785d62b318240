/**
 * Resume tokens. The watcher carries its own position, so no node keeps state for it between requests, and any node can
 * continue the watch.
 *
 *   token    = [identity] version:u8 flags:u8 bucket:count selection:count shards:count
 *              vector [vector of what is ahead] [reading] [numbers]
 *   identity = 3:u8 0:u8 cluster:u64 bucket:u64
 *   reading  = vector of targets, removals: shard:count revision:count, last key: length:count bytes
 *   vector   = a count for each shard, in ring order
 *   numbers  = a u32 for each shard: the number, in its failover log, of the token's highest revision of that shard
 *
 * A count is a varint: seven bits per byte, the lowest first. The text form is base64url without padding.
 *
 * A token without a lineage has neither identity nor numbers. The token of a leaderless bucket has the same identity,
 * followed by its own format.
 */
import { crc32 } from 'node:zlib';
import { ByteReader, ByteWriter, highest, RingraftError } from '../../base/index.js';
import type { KeySelection } from './prefix-index.js';

const tokenVersion = 1;
/** The version byte of a leaderless token, which has version vectors instead of revisions. */
export const leaderlessTokenVersion = 2;
const TokenFlag = {
  isCaughtUpSent: 1,
  hasAhead: 2,
  isReading: 4,
  hasLast: 8,
  hasNumbers: 16,
  isAheadUnsent: 32,
} as const;
/** The first two bytes of an identity, in hexadecimal. */
const identityPrefixHex = '0300';
/**
 * The length of an identity in characters. Its 18 bytes fill them exactly, so the rest of the token can be appended as
 * text.
 */
const identityLength = 24;
const maxShards = 65_535;

/** One revision per shard, in ring order. */
export type Revisions = readonly number[];

/** The progress of a backfill. */
export type BackfillProgress = {
  /** When the backfill ends, the watcher has every change up to these revisions. */
  readonly targets: Revisions;
  /** Removals are sent first, shard by shard. This is their position, or undefined once all have been sent. */
  readonly removals: { readonly shard: number; readonly revision: number } | undefined;
  /** The last key that the scan has passed; undefined before the first. */
  readonly lastKey: Buffer | undefined;
};

/** The identities of the cluster and the bucket, from the cluster map. */
export type TokenIdentity = { readonly cluster: string; readonly bucket: string };

/** A token's claim about one shard's history: this revision was assigned under this number of the failover log. */
export type RevisionClaim = { readonly revision: number; readonly failoverNumber: number };

export type ResumePosition = {
  readonly bucketId: number;
  /** A hash of the watched keys (`selectionHashOf`). A token is valid for that selection only. */
  readonly selection: number;
  /** Every change up to these revisions has been sent. */
  readonly since: Revisions;
  /**
   * Some changes were skipped because their keys changed again. The watcher's state is not consistent until it reaches
   * these revisions.
   */
  readonly ahead: Revisions | undefined;
  /**
   * The watcher was sent no change between `since` and `ahead`. Otherwise it may have one, and must get no older change
   * of that key.
   */
  readonly isAheadUnsent?: boolean | undefined;
  /** The watcher has been told that it is caught up at `since`. */
  readonly isCaughtUpSent: boolean;
  readonly backfillProgress: BackfillProgress | undefined;
  readonly identity?: TokenIdentity | undefined;
  /** The failover numbers of the revisions that `highestRevisionsOf` returns. */
  readonly failoverNumbers?: readonly number[] | undefined;
};

/**
 * For each shard, the highest revision that the token depends on. Its failover number proves all earlier revisions too.
 */
export const highestRevisionsOf = ({
  since,
  ahead,
  backfillProgress,
}: Pick<ResumePosition, 'since' | 'ahead' | 'backfillProgress'>): Revisions =>
  since.map((revision, shardIndex) =>
    Math.max(revision, ahead?.[shardIndex] ?? 0, backfillProgress?.targets[shardIndex] ?? 0),
  );

export function revisionClaimsOf(position: ResumePosition): readonly RevisionClaim[] | undefined {
  const { failoverNumbers } = position;
  return (
    failoverNumbers &&
    highestRevisionsOf(position).map((revision, shardIndex) => ({
      revision,
      failoverNumber: failoverNumbers[shardIndex] as number,
    }))
  );
}

export const withIdentity = (identity: TokenIdentity | undefined, token: string): string =>
  identity === undefined
    ? token
    : Buffer.from(identityPrefixHex + identity.cluster + identity.bucket, 'hex').toString('base64url') + token;

/** Splits a token into its identity, if it has one, and the rest. */
export function splitToken(token: string): {
  readonly identity: TokenIdentity | undefined;
  readonly tokenBody: string;
} {
  const hex = Buffer.from(token.slice(0, identityLength), 'base64url').toString('hex');
  if (hex.length < 36 || !hex.startsWith(identityPrefixHex)) return { identity: undefined, tokenBody: token };
  return { identity: { cluster: hex.slice(4, 20), bucket: hex.slice(20) }, tokenBody: token.slice(identityLength) };
}

/** The revision that a watcher of an ordered bucket gives in place of a token. No token begins with a digit. */
export const parsePlainRevision = (since: string): number | undefined =>
  /^\d{1,15}$/.test(since) ? Number(since) : undefined;

export const hasIdentity = (token: string): boolean => splitToken(token).identity !== undefined;

/** A hash of the cluster name and the watched keys. */
export const selectionHashOf = (cluster: string, { prefix, isExact, filter }: KeySelection): number =>
  crc32(prefix, crc32(`${cluster}${filter === undefined ? '' : ` ${filter.text} `}${isExact ? '=' : '*'}`));

const tokenWriter = new ByteWriter();

function writeVector(writer: ByteWriter, values: Revisions): void {
  for (const value of values) writer.varint(value);
}

export function encodeToken(position: ResumePosition): string {
  const {
    bucketId,
    selection,
    since,
    ahead,
    isAheadUnsent,
    isCaughtUpSent,
    backfillProgress,
    identity,
    failoverNumbers,
  } = position;
  const writer = tokenWriter.reset();
  writer.varint(tokenVersion);
  writer.varint(
    (isCaughtUpSent ? TokenFlag.isCaughtUpSent : 0) |
      (ahead === undefined ? 0 : TokenFlag.hasAhead) |
      (isAheadUnsent === true ? TokenFlag.isAheadUnsent : 0) |
      (backfillProgress === undefined ? 0 : TokenFlag.isReading) |
      (backfillProgress?.lastKey === undefined ? 0 : TokenFlag.hasLast) |
      (failoverNumbers === undefined ? 0 : TokenFlag.hasNumbers),
  );
  writer.varint(bucketId);
  writer.varint(selection);
  writer.varint(since.length);
  writeVector(writer, since);
  if (ahead !== undefined)
    writeVector(
      writer,
      ahead.map((revision, shardIndex) => Math.max(0, revision - (since[shardIndex] as number))),
    );
  if (backfillProgress !== undefined) {
    writeVector(writer, backfillProgress.targets);
    writer.varint(backfillProgress.removals === undefined ? 0 : backfillProgress.removals.shard + 1);
    writer.varint(backfillProgress.removals?.revision ?? 0);
    if (backfillProgress.lastKey !== undefined) writer.lengthPrefixed(backfillProgress.lastKey);
  }
  for (const failoverNumber of failoverNumbers ?? []) writer.u32(failoverNumber);
  return withIdentity(identity, writer.view().toString('base64url'));
}

/** A token that would be longer than `maxLength` omits its failover numbers. */
export function encodeTokenWithin(position: ResumePosition, maxLength = Number.POSITIVE_INFINITY): string {
  const token = encodeToken(position);
  return token.length > maxLength ? encodeToken({ ...position, failoverNumbers: undefined }) : token;
}

const invalidTokenError = (problem: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `invalid resume token: ${problem}; use the token of an earlier watch, or start without one`,
  );

const tokenReaderOf = (text: string): ByteReader => new ByteReader(Buffer.from(text, 'base64url'), invalidTokenError);

const readVector = (reader: ByteReader, length: number): Revisions => Array.from({ length }, () => reader.varint());

/** The fields that the tokens of both kinds of bucket begin with. */
export type TokenHead = {
  readonly identity: TokenIdentity | undefined;
  readonly bucketId: number;
  readonly shards: number;
};

/** Returns undefined if the text is not a token. */
export function parseTokenHead(token: string): TokenHead | undefined {
  const { identity, tokenBody } = splitToken(token);
  const reader = tokenReaderOf(tokenBody.slice(0, identityLength));
  try {
    const [formatVersion, , bucketId, , shards] = readVector(reader, 5) as readonly [
      number,
      number,
      number,
      number,
      number,
    ];
    return formatVersion === tokenVersion || formatVersion === leaderlessTokenVersion
      ? { identity, bucketId, shards }
      : undefined;
  } catch (error) {
    if (error instanceof RingraftError) return undefined;
    throw error;
  }
}

/** Throws BAD_REQUEST if the text is not a token. Returns undefined for the token of a leaderless bucket. */
export function decodeToken(text: string): ResumePosition | undefined {
  if (!/^[\w-]+$/.test(text)) throw invalidTokenError('it has invalid characters');
  if (parsePlainRevision(text) !== undefined)
    throw invalidTokenError('only a watch of an ordered bucket can resume from a revision');
  const { identity, tokenBody } = splitToken(text);
  const reader = tokenReaderOf(tokenBody);
  const formatVersion = reader.varint();
  if (formatVersion === leaderlessTokenVersion) return undefined;
  if (formatVersion !== tokenVersion)
    throw invalidTokenError(`its format version is ${formatVersion}, not ${tokenVersion}`);
  const flags = reader.varint();
  const bucketId = reader.varint();
  const selection = reader.varint();
  const shards = reader.varint();
  if (shards > maxShards) throw invalidTokenError('it lists too many shards');
  const since = readVector(reader, shards);
  const hasFlag = (flag: number): boolean => (flags & flag) !== 0;
  const ahead = hasFlag(TokenFlag.hasAhead)
    ? readVector(reader, shards).map((delta, shardIndex) => (since[shardIndex] as number) + delta)
    : undefined;
  const backfillProgress = hasFlag(TokenFlag.isReading)
    ? readBackfillProgress(reader, shards, hasFlag(TokenFlag.hasLast))
    : undefined;
  const failoverNumbers = hasFlag(TokenFlag.hasNumbers) ? since.map(() => reader.u32()) : undefined;
  if (reader.hasMore) throw invalidTokenError('it has trailing bytes');
  const lineage = { ...(identity && { identity }), ...(failoverNumbers && { failoverNumbers }) };
  const unsentFlag = hasFlag(TokenFlag.isAheadUnsent) && { isAheadUnsent: true };
  return {
    bucketId,
    selection,
    since,
    ahead,
    ...unsentFlag,
    isCaughtUpSent: hasFlag(TokenFlag.isCaughtUpSent),
    backfillProgress,
    ...lineage,
  };
}

function readBackfillProgress(reader: ByteReader, shards: number, hasLast: boolean): BackfillProgress {
  const targets = readVector(reader, shards);
  const shard = reader.varint() - 1;
  const revision = reader.varint();
  const removals = shard < 0 ? undefined : { shard, revision };
  return { targets, removals, lastKey: hasLast ? reader.lengthPrefixed() : undefined };
}

/** The token's highest revision of any shard; 0 for a leaderless bucket. */
export function highestTokenRevision(token: string): number {
  const position = decodeToken(token);
  return position ? highest(highestRevisionsOf(position), 0) : 0;
}

/**
 * Combines two tokens of one watch. The result resumes at the token `since`, but never yields a change of a key that is
 * older than one already delivered up to the token `deliveredToken`.
 */
export function combineTokens(since: string, deliveredToken: string): string {
  const [resumeAt, delivered] = [decodeToken(since), decodeToken(deliveredToken)];
  if (resumeAt === undefined) return since;
  if (delivered === undefined || resumeAt.since.length !== delivered.since.length)
    return resumeAt.isAheadUnsent === true ? encodeToken({ ...resumeAt, isAheadUnsent: false }) : since;
  // A failover number in `deliveredToken` belongs to that token's newest revision, so the combined token must reach that revision
  // too.
  const reachedRevisions = highestRevisionsOf(
    delivered.failoverNumbers === undefined ? { ...delivered, backfillProgress: undefined } : delivered,
  );
  const ahead = resumeAt.since.map((revision, shardIndex) =>
    Math.max(revision, resumeAt.ahead?.[shardIndex] ?? 0, reachedRevisions[shardIndex] as number),
  );
  const failoverNumbers = highestRevisionsOf(resumeAt).map(
    (revision, shardIndex) =>
      ((reachedRevisions[shardIndex] as number) >= revision ? delivered : resumeAt).failoverNumbers?.[shardIndex],
  );
  const identity = resumeAt.identity ?? delivered.identity;
  return encodeToken({
    ...resumeAt,
    ahead,
    isAheadUnsent: false,
    identity,
    failoverNumbers: failoverNumbers.every((failoverNumber) => failoverNumber !== undefined)
      ? failoverNumbers
      : undefined,
  });
}

/** Sets the token of an ordered bucket back to an earlier revision. It still proves the history that it was issued for. */
export function rewindToken(token: string, revision: number): string {
  const position = decodeToken(token);
  if (position?.since.length !== 2) throw invalidTokenError('it does not belong to an ordered bucket');
  return encodeToken({
    ...position,
    since: [revision, position.since[1] as number],
    ahead: highestRevisionsOf(position),
    isCaughtUpSent: false,
  });
}
