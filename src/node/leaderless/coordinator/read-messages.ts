/**
 * The messages with which a coordinator reads keys from a peer's replicas (docs/internals/protocol.md).
 *
 * A read that returns no value requests outlines. The outline of a large object is its entries with empty values, which
 * merge as the full entries do. If the requester's digest shows that it has the same entries, the outline omits them.
 *
 * Invariant: an outline is never `isLasting`, so read repair never writes it to a replica.
 */
import { emptyBytes } from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import { minHeadedBytes } from '../../../storage/state-machine/index.js';
import { ByteReader, type ByteWriter } from '../crdt/bytes.js';
import { type CrdtObject, encodeObject, noObject, objectIn, readObject, writeObject } from '../crdt/crdt-object.js';
import { readContext, type VersionVector, writeContext } from '../crdt/version-vector.js';
import type { ObjectKey } from '../replicas/object-key.js';

/** One replica's state of a key. */
export type Found = {
  readonly object: CrdtObject;
  readonly seen: VersionVector;
  /** True for a complete replica. Only such a replica counts towards the read quorum. */
  readonly isWhole: boolean;
  /**
   * The object and its dots are on disk, so read repair may pass it on. Otherwise a crash could undo at the source a
   * write that other replicas then keep.
   */
  readonly isLasting: boolean;
  /** In a response: the entries are omitted, because they match the requester's digest. */
  readonly isAsDigest?: boolean;
};

/** A `digest` requests an outline. It is the digest of the requester's own entries, or `noDigest`. */
export type WantedKey = { readonly key: ObjectKey; readonly digest: bigint | undefined };

const noDigest = 0n;
const versionBytes = 1;

/** Replicas with the same entries may keep different contexts, so the digest excludes the context. */
function split(encoded: Buffer): { readonly context: VersionVector; readonly digest: bigint } {
  const reader = new ByteReader(encoded, versionBytes);
  const context = readContext(reader);
  return { context, digest: hash64(encoded.subarray(reader.place)) };
}

export function digestOf(own: CrdtObject | undefined): bigint {
  const encoded = own === undefined ? emptyBytes : encodeObject(own);
  return encoded.length < minHeadedBytes ? noDigest : split(encoded).digest;
}

/**
 * Returns undefined if the whole object is to be sent: no outline was requested, the object is small, or it has no
 * value to omit.
 */
export function outlineOf(
  stored: Buffer | undefined,
  digest: bigint | undefined,
): Pick<Found, 'object' | 'isLasting' | 'isAsDigest'> | undefined {
  if (digest === undefined || stored === undefined || stored.length < minHeadedBytes) return undefined;
  const { context, digest: ownDigest } = split(stored);
  if (digest === ownDigest) return { object: { ...noObject, context }, isLasting: false, isAsDigest: true };
  const { entries } = objectIn(stored);
  if (entries.every(({ value }) => value.length === 0)) return undefined;
  return { object: { entries: entries.map((entry) => ({ ...entry, value: emptyBytes })), context }, isLasting: false };
}

export function writeWanted(writer: ByteWriter, wanted: readonly WantedKey[]): void {
  writer.count(wanted.length);
  for (const { key } of wanted) {
    writer.count(key.bucketId);
    writer.piece(key.key);
  }
  for (const [at, { digest }] of wanted.entries()) {
    if (digest === undefined) continue;
    writer.count(at);
    writer.hash(digest);
  }
}

export function readWanted(reader: ByteReader): readonly WantedKey[] {
  const wanted: { readonly key: ObjectKey; digest: bigint | undefined }[] = [];
  for (let left = reader.countOf(2); left > 0; left--) {
    wanted.push({ key: { bucketId: reader.count() as ObjectKey['bucketId'], key: reader.piece() }, digest: undefined });
  }
  while (reader.hasMore) {
    const one = wanted[reader.count()] ?? reader.refuse('a digest refers to a key that was not requested');
    one.digest = reader.hash();
  }
  return wanted;
}

const [isThere, isWhole, isLasting, isAsDigest] = [1, 2, 4, 8];

const flagsOf = (found: Found): number =>
  isThere | (found.isWhole ? isWhole : 0) | (found.isLasting ? isLasting : 0) | (found.isAsDigest ? isAsDigest : 0);

/**
 * Writes as many results as fit. The requester asks again for the rest; a node of release 0.2 treats them as
 * unanswered.
 */
export function writeAllFound(writer: ByteWriter, all: readonly (Found | undefined)[], maxBytes: number): void {
  for (const found of all) {
    if (writer.length > maxBytes / 2 && found !== undefined && found.object.entries.length > 0) return;
    writer.u8(found === undefined ? 0 : flagsOf(found));
    if (found === undefined) continue;
    writeContext(writer, found.seen);
    writeObject(writer, found.object);
  }
}

/** `own` is the object whose digest the request carried. */
export function readFound(reader: ByteReader, own: CrdtObject = noObject): Found | undefined {
  const flags = reader.u8();
  if (flags === 0) return undefined;
  const seen = readContext(reader);
  const sent = readObject(reader);
  const object = (flags & isAsDigest) === 0 ? sent : { entries: own.entries, context: sent.context };
  return { isWhole: (flags & isWhole) !== 0, isLasting: (flags & isLasting) !== 0, seen, object };
}
