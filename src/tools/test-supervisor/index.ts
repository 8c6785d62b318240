export type {
  ClusterPlan,
  PlannedBucket,
  ShardChoice,
  SupervisorCalls,
  SupervisorRequest,
  SupervisorResponse,
} from './messages.js';
