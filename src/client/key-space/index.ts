/** What the stores for Keyv and express-session share. */
export { checkBucket, escapeKey, KeySpace, openOnce, storedTtlMs, storeOption } from './key-space.js';
