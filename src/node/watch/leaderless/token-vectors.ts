/**
 * The version vectors in the token of a leaderless bucket whose shards have been split. The halves of a shard share all
 * the actors from before the split, so a vector is written as its difference from the previous one if that is shorter.
 *
 *   vector = 0:u8 context | 1:u8 context of the actors that differ, with 0 for an actor that is gone
 */

import type { ByteReader, ByteWriter } from '../../../base/index.js';
import { emptyVector, readVersionVector, type VersionVector, writeVersionVector } from '../../leaderless/index.js';

export function writeVectors(writer: ByteWriter, vectors: readonly VersionVector[]): void {
  let previous = emptyVector;
  for (const vector of vectors) {
    const differences = new Map([...vector].filter(([actor, counter]) => previous.get(actor) !== counter));
    for (const actor of previous.keys()) if (!vector.has(actor)) differences.set(actor, 0);
    const isShorter = differences.size < vector.size;
    writer.u8(isShorter ? 1 : 0);
    writeVersionVector(writer, isShorter ? differences : vector);
    previous = vector;
  }
}

/** Far above any real token. Each vector may repeat the previous one, so a short token could otherwise fill the memory. */
const maxTotalActors = 2 ** 21;

/** Throws CORRUPT. */
export function readVectors(reader: ByteReader, count: number): readonly VersionVector[] {
  let [previous, totalActors] = [emptyVector, 0];
  return Array.from({ length: count }, () => {
    const vector = new Map(reader.u8() === 1 ? previous : emptyVector);
    for (const [actor, counter] of readVersionVector(reader)) {
      if (counter === 0) vector.delete(actor);
      else vector.set(actor, counter);
    }
    totalActors += vector.size;
    if (totalActors > maxTotalActors) reader.throwCorrupt('a resume token lists too many writers');
    previous = vector;
    return vector;
  });
}
