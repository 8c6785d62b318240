/** The health model: how many failures each shard tolerates, from the map and the nodes' reports. */
export { ClusterHealth, type NotReadyReason, type StopBlocker } from './cluster-health.js';
export { shardsWithoutQuorum } from './leaderless-quorums.js';
export { marginText, notReadyText, shortfallText, stopBlockerText } from './reason-text.js';
export {
  isLagReason,
  isVoting,
  maxLagBytes,
  normalLagEntries,
  type ReplicaReason,
  selfReportedReasons,
} from './replica-health.js';
export { isDiskFull, type NodeState, type SurveyedNode } from './reports.js';
export { isServing, type ShardHealth } from './shard-health.js';
