/** The headers with which a count also measures its keys. */

/** `true` on a count: the response has `bytesHeader`. Nodes up to release 0.3 ignore it. */
export const sizesHeader = 'Ringraft-Sizes';

/** The bytes of the counted keys and of their retained versions, in one replica and before compression. */
export const bytesHeader = 'Ringraft-Bytes';
