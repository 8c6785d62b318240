/**
 * The messages with which a coordinator reads keys from a peer's replicas (docs/internals/protocol.md).
 *
 * A read that returns no value requests outlines. The outline of a large object is its entries with empty values, which
 * merge as the full entries do. If the requester's digest shows that it has the same entries, the outline omits them.
 *
 * Invariant: an outline is never `isDurable`, so read repair never writes it to a replica.
 */
import { type ByteReader, type ByteWriter, emptyBytes } from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import { minLargeValueBytes } from '../../../storage/state-machine/index.js';
import {
  type CrdtObject,
  decodeStored,
  emptyObject,
  encodeObject,
  readObject,
  writeObject,
} from '../crdt/crdt-object.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import { readVersionVector, type VersionVector, writeVersionVector } from '../crdt/version-vector.js';
import type { ObjectKey } from '../replicas/object-key.js';

/** One replica's state of a key. */
export type ReplicaKeyState = {
  readonly object: CrdtObject;
  readonly seenDots: VersionVector;
  /** True for a complete replica. Only such a replica counts towards the read quorum. */
  readonly isComplete: boolean;
  /**
   * The object and its dots are on disk, so read repair may pass it on. Otherwise a crash could undo at the source a
   * write that other replicas then keep.
   */
  readonly isDurable: boolean;
  /** In a response: the entries are omitted, because they match the requester's digest. */
  readonly matchesDigest?: boolean;
};

/** A `digest` requests an outline. It is the digest of the requester's own entries, or `noDigest`. */
export type RequestedKey = { readonly key: ObjectKey; readonly digest: bigint | undefined };

const noDigest = 0n;
const versionBytes = 1;

/** Replicas with the same entries may keep different contexts, so the digest excludes the context. */
function contextAndDigestOf(encoded: Buffer): { readonly context: VersionVector; readonly digest: bigint } {
  const reader = recordReaderOf(encoded, versionBytes);
  const context = readVersionVector(reader);
  return { context, digest: hash64(encoded.subarray(reader.offset)) };
}

export function digestOf(localObject: CrdtObject | undefined): bigint {
  const encoded = localObject === undefined ? emptyBytes : encodeObject(localObject);
  return encoded.length < minLargeValueBytes ? noDigest : contextAndDigestOf(encoded).digest;
}

/**
 * Returns undefined if the whole object is to be sent: no outline was requested, the object is small, or it has no
 * value to omit.
 */
export function outlineOf(
  stored: Buffer | undefined,
  digest: bigint | undefined,
): Pick<ReplicaKeyState, 'object' | 'isDurable' | 'matchesDigest'> | undefined {
  if (digest === undefined || stored === undefined || stored.length < minLargeValueBytes) return undefined;
  const { context, digest: ownDigest } = contextAndDigestOf(stored);
  if (digest === ownDigest) return { object: { ...emptyObject, context }, isDurable: false, matchesDigest: true };
  const { entries } = decodeStored(stored);
  if (entries.every(({ value }) => value.length === 0)) return undefined;
  return { object: { entries: entries.map((entry) => ({ ...entry, value: emptyBytes })), context }, isDurable: false };
}

export function writeRequestedKeys(writer: ByteWriter, requestedKeys: readonly RequestedKey[]): void {
  writer.varint(requestedKeys.length);
  for (const { key } of requestedKeys) {
    writer.varint(key.bucketId);
    writer.lengthPrefixed(key.key);
  }
  for (const [index, { digest }] of requestedKeys.entries()) {
    if (digest === undefined) continue;
    writer.varint(index);
    writer.hash(digest);
  }
}

export function readRequestedKeys(reader: ByteReader): readonly RequestedKey[] {
  const requestedKeys: { readonly key: ObjectKey; digest: bigint | undefined }[] = [];
  for (let remaining = reader.itemCount(2); remaining > 0; remaining--) {
    requestedKeys.push({
      key: { bucketId: reader.varint() as ObjectKey['bucketId'], key: reader.lengthPrefixed() },
      digest: undefined,
    });
  }
  while (reader.hasMore) {
    const requestedKey =
      requestedKeys[reader.varint()] ?? reader.throwCorrupt('a digest refers to a key that was not requested');
    requestedKey.digest = reader.hash();
  }
  return requestedKeys;
}

const [presentFlag, completeFlag, durableFlag, digestMatchFlag] = [1, 2, 4, 8];

const flagsOf = (result: ReplicaKeyState): number =>
  presentFlag |
  (result.isComplete ? completeFlag : 0) |
  (result.isDurable ? durableFlag : 0) |
  (result.matchesDigest ? digestMatchFlag : 0);

/** Writes as many results as fit. The requester asks again for the rest. */
export function writeReadResults(
  writer: ByteWriter,
  results: readonly (ReplicaKeyState | undefined)[],
  maxBytes: number,
): void {
  for (const result of results) {
    if (writer.length > maxBytes / 2 && result !== undefined && result.object.entries.length > 0) return;
    writer.u8(result === undefined ? 0 : flagsOf(result));
    if (result === undefined) continue;
    writeVersionVector(writer, result.seenDots);
    writeObject(writer, result.object);
  }
}

/** `localObject` is the object whose digest the request carried. */
export function decodeReadResult(
  reader: ByteReader,
  localObject: CrdtObject = emptyObject,
): ReplicaKeyState | undefined {
  const flags = reader.u8();
  if (flags === 0) return undefined;
  const seenDots = readVersionVector(reader);
  const receivedObject = readObject(reader);
  const object =
    (flags & digestMatchFlag) === 0
      ? receivedObject
      : { entries: localObject.entries, context: receivedObject.context };
  return { isComplete: (flags & completeFlag) !== 0, isDurable: (flags & durableFlag) !== 0, seenDots, object };
}
