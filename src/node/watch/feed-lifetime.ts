/** How long a node keeps following a bucket that has no watcher on it, in case one returns. */

export const idleFeedLifetimeMs = 60_000;
/**
 * Following a busy bucket soon costs more than starting again would. So a feed also stops once it has received this many
 * responses with changes since it was last used.
 */
export const maxUnusedResponses = 128;
