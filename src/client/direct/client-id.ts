/** Whose writes are numbered together. */
import { type Random, randomId } from '../../base/index.js';

/** As latin1: sequences are numbered by it, so no two clients may share it. */
export const newClientId = (random: Random): string => randomId(random).toString('latin1');
