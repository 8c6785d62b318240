/** The process that runs a test cluster, and ends it when the test process ends. */
export type {
  ClusterPlan,
  PlannedBucket,
  ShardChoice,
  SupervisorCalls,
  SupervisorRequest,
  SupervisorResponse,
} from './messages.js';
