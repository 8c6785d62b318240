/**
 * Where a watcher stands, as it carries that itself: no node keeps anything of it between two requests, and any node goes on with it.
 *
 *   token    = version:u8 flags:u8 bucket:count selection:u32 vector [vector of what is ahead] [reading]
 *   reading  = vector of targets, removals: shard:count revision:count, last key: length:count bytes
 *   vector   = a count for each shard, in the order of the ring
 *
 * As text it is base64 for addresses, without padding. Numbers are counts: seven bits a byte, the lowest first.
 */
import { crc32 } from 'node:zlib';
import { RingraftError } from '../base/index.js';
import type { Selection } from './waiting.js';

const version = 1;
/** The first byte of a token that has clocks instead of revisions. */
export const leaderlessVersion = 2;
const Flag = { isTold: 1, hasAhead: 2, isReading: 4, hasLast: 8 } as const;
const maxShards = 65_535;

/** By the place of a shard on the ring: a revision. */
export type Revisions = readonly number[];

/** What there is, or has changed while nobody remembered, is being read. */
export type Reading = {
  /** Once it is done, everything up to here is known. */
  readonly targets: Revisions;
  /** Keys that went are told first, shard by shard; undefined: all are. */
  readonly removals: { readonly shard: number; readonly revision: number } | undefined;
  /** Keys up to this one are told; undefined: none is. */
  readonly last: Buffer | undefined;
};

export type Place = {
  readonly bucketId: number;
  /** What is watched: a token says nothing about anything else. */
  readonly selection: number;
  /** Everything up to here was told. */
  readonly since: Revisions;
  /** Keys that changed again were passed over: nothing is whole before it has reached this. */
  readonly ahead: Revisions | undefined;
  /** The watcher knows that it has everything up to `since`. */
  readonly isTold: boolean;
  readonly reading: Reading | undefined;
};

/** A number for what is watched. */
export const selectionOf = (cluster: string, { prefix, isExact }: Selection): number =>
  crc32(prefix, crc32(`${cluster}${isExact ? '=' : '*'}`));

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

  piece(piece: Buffer): void {
    this.count(piece.length);
    for (const byte of piece) this.bytes.push(byte);
  }

  get text(): string {
    return Buffer.from(this.bytes).toString('base64url');
  }
}

export function encodePlace({ bucketId, selection, since, ahead, isTold, reading }: Place): string {
  const writer = new Writer();
  writer.count(version);
  writer.count(
    (isTold ? Flag.isTold : 0) |
      (ahead === undefined ? 0 : Flag.hasAhead) |
      (reading === undefined ? 0 : Flag.isReading) |
      (reading?.last === undefined ? 0 : Flag.hasLast),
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
  return writer.text;
}

const wrong = (what: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `"since" is no token of a watch: ${what}`);

class Reader {
  private at = 0;

  constructor(private readonly bytes: Buffer) {}

  count(): number {
    let value = 0;
    for (let factor = 1; factor <= Number.MAX_SAFE_INTEGER; factor *= 128) {
      const byte = this.bytes[this.at++];
      if (byte === undefined) throw wrong('it ends too early');
      value += (byte & 127) * factor;
      if (byte < 128 && Number.isSafeInteger(value)) return value;
    }
    throw wrong('a number in it is too great');
  }

  vector(length: number): Revisions {
    return Array.from({ length }, () => this.count());
  }

  piece(): Buffer {
    const length = this.count();
    if (length > this.bytes.length - this.at) throw wrong('it ends too early');
    this.at += length;
    return this.bytes.subarray(this.at - length, this.at);
  }

  finish(): void {
    if (this.at < this.bytes.length) throw wrong('it goes on after its end');
  }
}

/** Throws BAD_REQUEST for a text that is no token. undefined: it is one of a leaderless bucket. */
export function decodePlace(text: string): Place | undefined {
  if (!/^[\w-]+$/.test(text)) throw wrong('it has characters that none has');
  const reader = new Reader(Buffer.from(text, 'base64url'));
  const given = reader.count();
  if (given === leaderlessVersion) return undefined;
  if (given !== version) throw wrong(`it is of version ${given}, this node reads ${version}`);
  const flags = reader.count();
  const bucketId = reader.count();
  const selection = reader.count();
  const shards = reader.count();
  if (shards > maxShards) throw wrong('it speaks of too many shards');
  const since = reader.vector(shards);
  const has = (flag: number): boolean => (flags & flag) !== 0;
  const ahead = has(Flag.hasAhead) ? reader.vector(shards).map((more, at) => (since[at] as number) + more) : undefined;
  const reading = has(Flag.isReading) ? readingIn(reader, shards, has(Flag.hasLast)) : undefined;
  reader.finish();
  return { bucketId, selection, since, ahead, isTold: has(Flag.isTold), reading };
}

function readingIn(reader: Reader, shards: number, hasLast: boolean): Reading {
  const targets = reader.vector(shards);
  const shard = reader.count() - 1;
  const revision = reader.count();
  const removals = shard < 0 ? undefined : { shard, revision };
  return { targets, removals, last: hasLast ? reader.piece() : undefined };
}

/** A token from which on all behind `since` is told, and nothing that is older than what was told up to `told`. Both are of one watch. */
export function joinedTokens(since: string, told: string): string {
  const [first, last] = [decodePlace(since), decodePlace(told)];
  if (first === undefined || last === undefined || first.since.length !== last.since.length) return since;
  const ahead = first.since.map((revision, at) =>
    Math.max(revision, first.ahead?.[at] ?? 0, last.since[at] as number, last.ahead?.[at] ?? 0),
  );
  return encodePlace({ ...first, ahead });
}
