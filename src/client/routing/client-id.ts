/** The client id, which identifies the session in which a client numbers its writes. */
import { type Random, randomId } from '../../base/index.js';

/** 8 random bytes as a latin1 string. Writes are deduplicated by (client id, sequence), so it must be unique. */
export const newClientId = (random: Random): string => randomId(random).toString('latin1');
