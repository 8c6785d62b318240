/**
 * A client cancels a request with a message on `watch-at`, the one public subject that reaches every node and that every
 * generated login may use. The message has no reply subject, so nodes up to release 0.3 ignore it.
 */

/** On a request: a unique id, by which it can be cancelled. */
export const cancelIdHeader = 'Ringraft-Cancel-Id';
/** On a cancellation: the id. The bucket and keys in its subject must be those in the subject of the request. */
export const cancelHeader = 'Ringraft-Cancel';
export const maxCancelIdLength = 64;
