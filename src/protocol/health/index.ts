export { ClusterHealth, type Needed, type NotReadyReason } from './cluster-health.js';
export { shardsWithoutQuorum } from './leaderless-quorums.js';
export { marginText, neededText, notReadyText, shortfallText } from './reason-text.js';
export { isLag, isVoting, maxLagBytes, ownReasons, type ReplicaReason, usualLagEntries } from './replica-health.js';
export { isDiskFull, type NodeState, type SurveyedNode } from './reports.js';
export { isServing, type ShardHealth } from './shard-health.js';
