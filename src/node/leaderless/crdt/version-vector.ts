/**
 * Version vectors: for each actor, the counter up to which all its writes have been seen.
 *
 * An *actor* numbers the writes of one replica, from 1. The pair (actor, counter) is a *dot*, which identifies a write
 * for ever. An actor id is 53 random bits, and a replica draws a new one whenever it may have
 * lost its last counter.
 *
 * A version vector is immutable once it has been passed on. The empty one is shared.
 */

import type { ByteReader, ByteWriter, Random } from '../../../base/index.js';

export type VersionVector = ReadonlyMap<number, number>;

export const emptyVector: VersionVector = new Map();

/** The minimum encoded size of an actor and its number. */
const minPairBytes = 8;

/** Draws an actor id. It is never 0, and is unique across replicas and clusters, whatever the nodes are named. */
export const newActor = (random: Random): number => (random.nextU32() >>> 11) * 0x1_0000_0000 + random.nextU32() + 1;

export const covers = (context: VersionVector, actor: number, counter: number): boolean =>
  context.size > 0 && (context.get(actor) ?? 0) >= counter;

export function joinVectors(a: VersionVector, b: VersionVector): VersionVector {
  if (b.size === 0 || a === b) return a;
  if (a.size === 0) return b;
  let union: Map<number, number> | undefined;
  for (const [actor, counter] of b) {
    if ((a.get(actor) ?? 0) >= counter) continue;
    union ??= new Map(a);
    union.set(actor, counter);
  }
  return union ?? a;
}

export function withDot(context: VersionVector, actor: number, counter: number): VersionVector {
  if (covers(context, actor, counter)) return context;
  return new Map(context).set(actor, counter);
}

/** The part of `context` that `base` does not cover. */
export function uncoveredBy(context: VersionVector, base: VersionVector): VersionVector {
  if (context.size === 0) return context;
  let uncovered: Map<number, number> | undefined;
  for (const [actor, counter] of context) {
    if ((base.get(actor) ?? 0) >= counter) continue;
    uncovered ??= new Map();
    uncovered.set(actor, counter);
  }
  return uncovered === undefined ? emptyVector : uncovered.size === context.size ? context : uncovered;
}

export function writeVersionVector(writer: ByteWriter, context: VersionVector): void {
  writer.varint(context.size);
  for (const [actor, counter] of context) {
    writer.uint53(actor);
    writer.varint(counter);
  }
}

/** Throws CORRUPT. */
export function readVersionVector(reader: ByteReader): VersionVector {
  const count = reader.itemCount(minPairBytes);
  if (count === 0) return emptyVector;
  const context = new Map<number, number>();
  for (let remaining = count; remaining > 0; remaining--) context.set(reader.uint53(), reader.varint());
  return context;
}
