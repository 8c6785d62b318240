/** Routes operations to the nodes that hold their keys. Both the direct client and a node's APIs are built on it. */

export { CallReporter } from './call-reporter.js';
export { RoutingClient } from './client.js';
export { type ConnectStepRunner, connectRouting } from './connect.js';
export {
  connectNodeClient,
  type ForwardedOperation,
  type ForwardedTransaction,
  type NodeClient,
  type OperationSink,
} from './node-client.js';
export {
  type CopyStep,
  orderedCallsOf,
  orderedWriteOperation,
  prefixedTrimOperation,
  type ReplayedVersion,
  type VersionTrim,
} from './ordered-buckets/ordered-calls.js';
export { type StampedCalls, stampedCallsOf } from './ordered-buckets/stamped-calls.js';
export { snapshotsOf } from './scans/snapshots.js';
export type { SubmitOperation } from './transactions/steps.js';
export { isUniqueCheckMissing } from './unique/writes.js';
export type { RoutingDeps } from './wiring.js';
export { pagedWritesOf } from './writes/paged-writes.js';
