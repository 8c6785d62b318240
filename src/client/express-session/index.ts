/** The public API of `ringraft/express-session`. */
export { RingraftStore, type RingraftStoreOptions } from './ringraft-store.js';
