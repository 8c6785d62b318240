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
 * Release 0.2 knows neither identity nor numbers, and it ignores and drops the flag `isAheadUnsent`. The token of a
 * leaderless bucket has the same identity, followed by its own format.
 */
import { crc32 } from 'node:zlib';
import { highest, RingraftError } from '../../base/index.js';
import type { Selection } from './prefix-index.js';

const version = 1;
/** The version byte of a leaderless token, which has version vectors instead of revisions. */
export const leaderlessVersion = 2;
const Flag = { isTold: 1, hasAhead: 2, isReading: 4, hasLast: 8, hasNumbers: 16, isAheadUnsent: 32 } as const;
/** The first two bytes of an identity, in hexadecimal. */
const identityMark = '0300';
/**
 * The length of an identity in characters. Its 18 bytes fill them exactly, so the rest of the token can be appended as
 * text.
 */
const identityLength = 24;
const maxShards = 65_535;

/** One revision per shard, in ring order. */
export type Revisions = readonly number[];

/** The progress of a backfill. */
export type Reading = {
  /** When the backfill ends, the watcher has every change up to these revisions. */
  readonly targets: Revisions;
  /** Removals are sent first, shard by shard. This is their position, or undefined once all have been sent. */
  readonly removals: { readonly shard: number; readonly revision: number } | undefined;
  /** The last key that the scan has passed; undefined before the first. */
  readonly last: Buffer | undefined;
};

/** The identities of the cluster and the bucket, from the cluster map. */
export type Identity = { readonly cluster: string; readonly bucket: string };

/** A token's claim about one shard's history: this revision was assigned under this number of the failover log. */
export type Claim = { readonly revision: number; readonly number: number };

export type Place = {
  readonly bucketId: number;
  /** A hash of the watched keys (`selectionOf`). A token is valid for that selection only. */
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
  readonly isTold: boolean;
  readonly reading: Reading | undefined;
  readonly identity?: Identity | undefined;
  /** The failover numbers of the revisions that `newestOf` returns. */
  readonly numbers?: readonly number[] | undefined;
};

/**
 * For each shard, the highest revision that the token depends on. Its failover number proves all earlier revisions too.
 */
export const newestOf = ({ since, ahead, reading }: Pick<Place, 'since' | 'ahead' | 'reading'>): Revisions =>
  since.map((revision, at) => Math.max(revision, ahead?.[at] ?? 0, reading?.targets[at] ?? 0));

export function claimsOf(place: Place): readonly Claim[] | undefined {
  const { numbers } = place;
  return numbers && newestOf(place).map((revision, at) => ({ revision, number: numbers[at] as number }));
}

export const withIdentity = (identity: Identity | undefined, token: string): string =>
  identity === undefined
    ? token
    : Buffer.from(identityMark + identity.cluster + identity.bucket, 'hex').toString('base64url') + token;

/** Splits a token into its identity, if it has one, and the rest. */
export function partsOfToken(token: string): { readonly identity: Identity | undefined; readonly rest: string } {
  const hex = Buffer.from(token.slice(0, identityLength), 'base64url').toString('hex');
  if (hex.length < 36 || !hex.startsWith(identityMark)) return { identity: undefined, rest: token };
  return { identity: { cluster: hex.slice(4, 20), bucket: hex.slice(20) }, rest: token.slice(identityLength) };
}

/** The revision that a watcher of an ordered bucket gives in place of a token. No token begins with a digit. */
export const revisionIn = (since: string): number | undefined => (/^\d{1,15}$/.test(since) ? Number(since) : undefined);

export const hasIdentity = (token: string): boolean => partsOfToken(token).identity !== undefined;

/** A hash of the cluster name and the watched keys. */
export const selectionOf = (cluster: string, { prefix, isExact, filter }: Selection): number =>
  crc32(prefix, crc32(`${cluster}${filter === undefined ? '' : ` ${filter.text} `}${isExact ? '=' : '*'}`));

class Writer {
  private readonly bytes: number[] = [];

  count(value: number): void {
    let left = value;
    while (left > 127) {
      this.bytes.push((left % 128) | 128);
      left = Math.floor(left / 128);
    }
    this.bytes.push(left);
  }

  vector(values: Revisions): void {
    for (const value of values) this.count(value);
  }

  u32(value: number): void {
    this.bytes.push(value >>> 24, (value >>> 16) & 255, (value >>> 8) & 255, value & 255);
  }

  piece(piece: Buffer): void {
    this.count(piece.length);
    for (const byte of piece) this.bytes.push(byte);
  }

  get text(): string {
    return Buffer.from(this.bytes).toString('base64url');
  }
}

export function encodePlace(place: Place): string {
  const { bucketId, selection, since, ahead, isAheadUnsent, isTold, reading, identity, numbers } = place;
  const writer = new Writer();
  writer.count(version);
  writer.count(
    (isTold ? Flag.isTold : 0) |
      (ahead === undefined ? 0 : Flag.hasAhead) |
      (isAheadUnsent === true ? Flag.isAheadUnsent : 0) |
      (reading === undefined ? 0 : Flag.isReading) |
      (reading?.last === undefined ? 0 : Flag.hasLast) |
      (numbers === undefined ? 0 : Flag.hasNumbers),
  );
  writer.count(bucketId);
  writer.count(selection);
  writer.count(since.length);
  writer.vector(since);
  if (ahead !== undefined) writer.vector(ahead.map((revision, at) => Math.max(0, revision - (since[at] as number))));
  if (reading !== undefined) {
    writer.vector(reading.targets);
    writer.count(reading.removals === undefined ? 0 : reading.removals.shard + 1);
    writer.count(reading.removals?.revision ?? 0);
    if (reading.last !== undefined) writer.piece(reading.last);
  }
  for (const number of numbers ?? []) writer.u32(number);
  return withIdentity(identity, writer.text);
}

const wrong = (what: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `invalid resume token: ${what}; use the token of an earlier watch, or start without one`,
  );

class Reader {
  private at = 0;

  constructor(private readonly bytes: Buffer) {}

  count(): number {
    let value = 0;
    for (let factor = 1; factor <= Number.MAX_SAFE_INTEGER; factor *= 128) {
      const byte = this.bytes[this.at++];
      if (byte === undefined) throw wrong('it is truncated');
      value += (byte & 127) * factor;
      if (byte < 128 && Number.isSafeInteger(value)) return value;
    }
    throw wrong('a number in it is too large');
  }

  vector(length: number): Revisions {
    return Array.from({ length }, () => this.count());
  }

  u32(): number {
    if (this.bytes.length - this.at < 4) throw wrong('it is truncated');
    this.at += 4;
    return this.bytes.readUInt32BE(this.at - 4);
  }

  piece(): Buffer {
    const length = this.count();
    if (length > this.bytes.length - this.at) throw wrong('it is truncated');
    this.at += length;
    return this.bytes.subarray(this.at - length, this.at);
  }

  finish(): void {
    if (this.at < this.bytes.length) throw wrong('it has trailing bytes');
  }
}

/** The fields that the tokens of both kinds of bucket begin with. */
export type TokenHead = { readonly identity: Identity | undefined; readonly bucketId: number; readonly shards: number };

/** Returns undefined if the text is not a token. */
export function headOf(token: string): TokenHead | undefined {
  const { identity, rest } = partsOfToken(token);
  const reader = new Reader(Buffer.from(rest.slice(0, identityLength), 'base64url'));
  try {
    const [given, , bucketId, , shards] = reader.vector(5) as readonly [number, number, number, number, number];
    return given === version || given === leaderlessVersion ? { identity, bucketId, shards } : undefined;
  } catch (error) {
    if (error instanceof RingraftError) return undefined;
    throw error;
  }
}

/** Throws BAD_REQUEST if the text is not a token. Returns undefined for the token of a leaderless bucket. */
export function decodePlace(text: string): Place | undefined {
  if (!/^[\w-]+$/.test(text)) throw wrong('it has invalid characters');
  if (revisionIn(text) !== undefined) throw wrong('only a watch of an ordered bucket can resume from a revision');
  const { identity, rest } = partsOfToken(text);
  const reader = new Reader(Buffer.from(rest, 'base64url'));
  const given = reader.count();
  if (given === leaderlessVersion) return undefined;
  if (given !== version) throw wrong(`its format version is ${given}, not ${version}`);
  const flags = reader.count();
  const bucketId = reader.count();
  const selection = reader.count();
  const shards = reader.count();
  if (shards > maxShards) throw wrong('it lists too many shards');
  const since = reader.vector(shards);
  const has = (flag: number): boolean => (flags & flag) !== 0;
  const ahead = has(Flag.hasAhead) ? reader.vector(shards).map((more, at) => (since[at] as number) + more) : undefined;
  const reading = has(Flag.isReading) ? readingIn(reader, shards, has(Flag.hasLast)) : undefined;
  const numbers = has(Flag.hasNumbers) ? since.map(() => reader.u32()) : undefined;
  reader.finish();
  const lineage = { ...(identity && { identity }), ...(numbers && { numbers }) };
  const unsent = has(Flag.isAheadUnsent) && { isAheadUnsent: true };
  return { bucketId, selection, since, ahead, ...unsent, isTold: has(Flag.isTold), reading, ...lineage };
}

function readingIn(reader: Reader, shards: number, hasLast: boolean): Reading {
  const targets = reader.vector(shards);
  const shard = reader.count() - 1;
  const revision = reader.count();
  const removals = shard < 0 ? undefined : { shard, revision };
  return { targets, removals, last: hasLast ? reader.piece() : undefined };
}

/** Converts a token to the format that release 0.2 reads. Throws BAD_REQUEST if the text is not a token. */
export function withoutLineage(token: string): string {
  const place = decodePlace(token);
  return place ? encodePlace({ ...place, identity: undefined, numbers: undefined }) : partsOfToken(token).rest;
}

/** The token's highest revision of any shard; 0 for a leaderless bucket. */
export function greatestRevision(token: string): number {
  const place = decodePlace(token);
  return place ? highest(newestOf(place), 0) : 0;
}

/**
 * Combines two tokens of one watch. The result resumes at the token `since`, but never yields a change of a key that is
 * older than one already delivered up to the token `told`.
 */
export function joinedTokens(since: string, told: string): string {
  const [first, last] = [decodePlace(since), decodePlace(told)];
  if (first === undefined) return since;
  if (last === undefined || first.since.length !== last.since.length)
    return first.isAheadUnsent === true ? encodePlace({ ...first, isAheadUnsent: false }) : since;
  // A failover number in `told` belongs to that token's newest revision, so the combined token must reach that revision
  // too.
  const reached = newestOf(last.numbers === undefined ? { ...last, reading: undefined } : last);
  const ahead = first.since.map((revision, at) => Math.max(revision, first.ahead?.[at] ?? 0, reached[at] as number));
  const numbers = newestOf(first).map(
    (revision, at) => ((reached[at] as number) >= revision ? last : first).numbers?.[at],
  );
  const identity = first.identity ?? last.identity;
  return encodePlace({
    ...first,
    ahead,
    isAheadUnsent: false,
    identity,
    numbers: numbers.every((number) => number !== undefined) ? numbers : undefined,
  });
}

/** Sets the token of an ordered bucket back to an earlier revision. It still proves the history that it was issued for. */
export function rewoundToken(token: string, revision: number): string {
  const place = decodePlace(token);
  if (place?.since.length !== 2) throw wrong('it does not belong to an ordered bucket');
  return encodePlace({ ...place, since: [revision, place.since[1] as number], ahead: newestOf(place), isTold: false });
}
