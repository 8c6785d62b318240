/** Creates, resumes and restarts clusters on this machine. */
export { localAdminConfig } from './access.js';
export { type PreferredPorts, portOfUrl, portsOf, readAddress, type SavedAddress, saveAddress } from './address.js';
export { commandLineFor } from './advice.js';
export {
  type BootstrappedCluster,
  checkConfigMatchesCluster,
  checkShardAndNodeCounts,
  lastSecureDirectory,
  readBootstrappedCluster,
} from './bootstrap-settings.js';
export { reloadChangedBrokers } from './broker-reload.js';
export { ledgerOf, localFaultTarget } from './fault-target.js';
export { type LocalLogEntry, LocalLogReader, logSourcesOf } from './logs.js';
export { readMembership, recordAdded, recordNodeRemoved } from './membership.js';
export { findNatsServer, installNatsServer } from './nats-server.js';
export { isClusterRunning, memberNodeIds, removeNodeFromState, startMissingNodes, startNode } from './nodes.js';
export { localClusterAt } from './other-clusters.js';
export { effectiveConfigPathOf, logTail, prepareStateDirectory } from './paths.js';
export { freePorts } from './ports.js';
export { isRunning, type LocalProcess, procStatFields } from './process-info.js';
export {
  allocatorEnv,
  brokerEnv,
  type LocalProcesses,
  realSystem,
  smallNodeEnv,
  startDetached,
  systemProcesses,
  waitUntilStopped,
} from './processes.js';
export { kvdPath, programPath } from './programs.js';
export { type Connect, waitUntilReady } from './readiness.js';
export {
  type LocalControl,
  nodeCrashedError,
  type RestartStep,
  requireLocalNode,
  restartLocalNode,
  startLocalNode,
  waitForNodeExit,
  waitUntilLeadersBalanced,
} from './restart.js';
export {
  type LocalNode,
  type LocalState,
  readState,
  serverUrlsOf,
  serverUrlsText,
} from './state.js';
export { withStartLock } from './state-lock.js';
export {
  defaultConfigName,
  isSecuredDirectory,
  type StateSearch,
  searchLocationText,
  searchStateDirectory,
  stateDirectoryName,
} from './state-search.js';
export { killLocalCluster, type StartOptions, startLocalCluster, stopLocalCluster } from './supervisor.js';
export { type PlanNetwork, planProxyNetwork } from './topology.js';
