/**
 * Draws an actor id. An actor numbers the writes of one replica. Its id is 53 random bits and never 0, so it is unique
 * across replicas and clusters, whatever the nodes are named.
 */
import type { Random } from '../../../base/index.js';

export const newActor = (random: Random): number => (random.nextU32() >>> 11) * 0x1_0000_0000 + random.nextU32() + 1;
