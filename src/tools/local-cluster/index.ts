export { localConfig } from './access.js';
export { type PreferredPorts, portOfUrl, portsOf, readAddress, type SavedAddress, saveAddress } from './address.js';
export { commandLineFor } from './advice.js';
export { type BootstrappedCluster, checkCounts, checkFile, readBootstrappedCluster } from './bootstrap-settings.js';
export { localFaultTarget } from './fault-target.js';
export { readMembership, recordAdded, recordRemoved } from './membership.js';
export { findNatsServer, installNatsServer } from './nats-server.js';
export { forgetNode, isClusterRunning, memberIds, startMissingNodes, startNode } from './nodes.js';
export { localClusterAt } from './other-clusters.js';
export { effectiveConfigOf, logTail, prepareStateDirectory } from './paths.js';
export { freePorts } from './ports.js';
export { isRunning, type LocalProcess, statOf } from './process-facts.js';
export {
  allocatorSettings,
  brokerSettings,
  type LocalProcesses,
  smallNodeSettings,
  startDetached,
  systemPorts,
  systemProcesses,
  untilStopped,
} from './processes.js';
export { kvdPath, programPath } from './programs.js';
export { type Connect, untilReady } from './readiness.js';
export {
  type LocalControl,
  type Obstacle,
  type RestartStep,
  requireLocalNode,
  restartLocalNode,
  startLocalNode,
  stoppedByItself,
  untilEnded,
  untilLeadersBalanced,
} from './restart.js';
export { type Backend, backends, type LocalNode, type LocalState, readState, serversOf, serverText } from './state.js';
export { withStartLock } from './state-lock.js';
export {
  defaultConfigName,
  isSecuredDirectory,
  type StateSearch,
  searchedText,
  searchStateDirectory,
  stateDirectoryName,
} from './state-search.js';
export { killLocalCluster, type StartOptions, startLocalCluster, stopLocalCluster } from './supervisor.js';
