/**
 * Version vectors: for each actor, the number up to which all its writes have been seen.
 *
 * An *actor* numbers the writes of one replica, from 1. The pair (actor, number) is a *dot*, which identifies a write
 * for ever (`event` in identifiers). An actor id is 53 random bits, and a replica draws a new one whenever it may have
 * lost its last number.
 *
 * A version vector is immutable once it has been passed on. The empty one is shared.
 */
import type { ByteReader, ByteWriter } from './bytes.js';

export type VersionVector = ReadonlyMap<number, number>;

export const noContext: VersionVector = new Map();

/** The minimum encoded size of an actor and its number. */
const minPairBytes = 8;

export const covers = (context: VersionVector, actor: number, number: number): boolean =>
  context.size > 0 && (context.get(actor) ?? 0) >= number;

export function joined(one: VersionVector, other: VersionVector): VersionVector {
  if (other.size === 0 || one === other) return one;
  if (one.size === 0) return other;
  let all: Map<number, number> | undefined;
  for (const [actor, number] of other) {
    if ((one.get(actor) ?? 0) >= number) continue;
    all ??= new Map(one);
    all.set(actor, number);
  }
  return all ?? one;
}

export function withDot(context: VersionVector, actor: number, number: number): VersionVector {
  if (covers(context, actor, number)) return context;
  return new Map(context).set(actor, number);
}

/** The part of `context` that `known` does not cover. */
export function beyond(context: VersionVector, known: VersionVector): VersionVector {
  if (context.size === 0) return context;
  let left: Map<number, number> | undefined;
  for (const [actor, number] of context) {
    if ((known.get(actor) ?? 0) >= number) continue;
    left ??= new Map();
    left.set(actor, number);
  }
  return left === undefined ? noContext : left.size === context.size ? context : left;
}

export function writeContext(writer: ByteWriter, context: VersionVector): void {
  writer.count(context.size);
  for (const [actor, number] of context) {
    writer.long(actor);
    writer.count(number);
  }
}

/** Throws CORRUPT. */
export function readContext(reader: ByteReader): VersionVector {
  const count = reader.countOf(minPairBytes);
  if (count === 0) return noContext;
  const context = new Map<number, number>();
  for (let left = count; left > 0; left--) context.set(reader.long(), reader.count());
  return context;
}
