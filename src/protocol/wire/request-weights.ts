/** For how many requests on one key a client counts those that read many, so that it keeps few of them in flight. */

/** It asks every node, and may look at many keys. */
export const scanWeight = (limit: number): number => 16 + Math.ceil(limit / 50);
/** It looks at all of them. */
export const countWeight = 256;
