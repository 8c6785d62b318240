/**
 * What was seen: of each actor all its events up to a number. An *event* is a write; an *actor* gives them out and numbers them from 1, so
 * that (actor, number) names one for ever. Actors are 53 random bits, drawn anew where their last number may have been forgotten.
 *
 * A context is never changed once others have it; the empty one is shared.
 */
import type { ByteReader, ByteWriter } from './bytes.js';

export type VersionVector = ReadonlyMap<number, number>;

export const noContext: VersionVector = new Map();

/** An actor and its number, in bytes, at least. */
const leastPairBytes = 8;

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

export function withEvent(context: VersionVector, actor: number, number: number): VersionVector {
  if (covers(context, actor, number)) return context;
  return new Map(context).set(actor, number);
}

/** What of it the other one does not cover. */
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
  const count = reader.countOf(leastPairBytes);
  if (count === 0) return noContext;
  const context = new Map<number, number>();
  for (let left = count; left > 0; left--) context.set(reader.long(), reader.count());
  return context;
}
