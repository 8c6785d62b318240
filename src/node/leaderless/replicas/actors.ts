/**
 * An actor numbers the events of one copy. Its name is 53 random bits, never 0: so no two copies have the same one, whatever their nodes are called,
 * and in whichever cluster they are.
 */
import type { Random } from '../../../base/index.js';

export const newActor = (random: Random): number => (random.nextU32() >>> 11) * 0x1_0000_0000 + random.nextU32() + 1;
