/** The public API of `ringraft/keyv`. */
export { KeyvRingraft, type KeyvRingraftOptions } from './keyv-ringraft.js';
