export type { JetStreamEntry, JetStreamStream, StreamAddress } from '../../protocol/transport/index.js';
export { type ChangePage, type ResetReason, type Watched, type WatchedChange, WatchPosition } from '../api/index.js';
export {
  type Changes,
  type ChangesConnection,
  type ChangesRequest,
  type ConnectRequest,
  checkCredentials,
  connect,
  connectForChanges,
  findClusterNames,
  findServingClusters,
  openJetStream,
  type ReadingOptions,
  readChanges,
  readJetStream,
} from './connect.js';
export { remoteOf } from './remotes.js';
