export type { ChangePage, ResetReason, Watched, WatchedChange } from '../requests/index.js';
export type { JetStreamEntry } from '../transport/index.js';
export {
  type Changes,
  type ChangesConnection,
  type ChangesRequest,
  type ConnectRequest,
  checkCredentials,
  connect,
  connectForChanges,
  type ReadingOptions,
  readChanges,
  readJetStream,
} from './connect.js';
export { remoteOf } from './remotes.js';
