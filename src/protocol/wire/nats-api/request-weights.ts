/**
 * The weights of multi-key requests, in single-key requests. A client uses them to keep few expensive requests in
 * flight.
 */

/** A scan goes to every node, and may read many keys. */
export const scanWeight = (limit: number): number => 16 + Math.ceil(limit / 50);
/** A count reads all keys of its range. */
export const countWeight = 256;
