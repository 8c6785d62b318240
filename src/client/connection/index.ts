/** Creates a client from server addresses and a cluster name. */
export type { JetStreamStream, StreamAddress } from '../../protocol/transport/index.js';
export {
  type ChangePage,
  type ResetReason,
  type WatchedChange,
  type WatchedKeyRange,
  WatchPosition,
} from '../api/index.js';
export {
  type ChangePageReader,
  type ChangesConnection,
  type ConnectRequest,
  checkCredentials,
  checkPublicSubjects,
  connect,
  connectForChanges,
  findClusterNames,
  findRunningFounders,
  findServingClusterIds,
  openJetStream,
  type ReadChangesOptions,
  readChanges,
  remoteConnectRequest,
} from './connect.js';
