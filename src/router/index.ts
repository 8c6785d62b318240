/** Routes operations to the nodes that hold their keys. Both the direct client and a node's APIs are built on it. */

export { CallReporter } from './call-reporter.js';
export { type ConnectStepRunner, connectRouter, connectRouting } from './connect.js';
export type {
  ForwardedOperation,
  ForwardedTransaction,
  OperationSink,
} from './forwarded-calls.js';
export {
  type CopyStep,
  orderedWriteOperation,
  prefixedTrimOperation,
  type ReplayedVersion,
  type VersionTrim,
} from './ordered-buckets/ordered-calls.js';
export type { StampedCalls } from './ordered-buckets/stamped-calls.js';
export { Router, type RouterParts } from './router.js';
export type { SubmitOperation } from './transactions/steps.js';
export { isUniqueCheckMissing } from './unique/writes.js';
export type { RoutingDeps } from './wiring.js';
