/** Injects partitions and other faults into local clusters. */
export { brokerConfig } from './broker-config.js';
export { connectFaultControl } from './control-client.js';
export type { FaultProcesses, FaultTarget, ProcessRunState } from './fault-target.js';
export { healAll, type Injection, injectFault, nodesOf, removeFault } from './injection.js';
export { Ledger, type LedgerEntry } from './ledger.js';
export * from './plan.js';
export { linkEffectsOf } from './plan.js';
export { LinkProxy } from './proxy/link-proxy.js';
export { ShapedLink } from './proxy/shaped-link.js';
export type {
  FaultHost,
  FaultServerConfig,
  ProxyServerConfig,
} from './server-config.js';
export { unshaped } from './shaping.js';
export { SmallDisk } from './small-disk.js';
export { describeFault, type FaultKind, type FaultSpec, faultKinds } from './specs.js';
export * from './types.js';
