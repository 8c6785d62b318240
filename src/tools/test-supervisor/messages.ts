/** The messages between a test process and the supervisor of its cluster. */
import type { ErrorCode, Happened } from '../../base/index.js';
import type { BucketSettings } from '../../client/sdk/index.js';

type PlannedIndex = { readonly name: string; readonly on: string; readonly unique: boolean };

export type PlannedBucket = {
  readonly name: string;
  readonly settings: BucketSettings;
  readonly indexes: readonly PlannedIndex[];
};

export type ClusterPlan = {
  /** It does not exist yet. The supervisor creates it and removes it. */
  readonly directory: string;
  readonly nodes: readonly string[];
  readonly shards: number;
  readonly buckets: readonly PlannedBucket[];
  /** The grants of each application. Undefined if the cluster is not secured. */
  readonly applications: Readonly<Record<string, readonly string[]>> | undefined;
};

export type StartedCluster = {
  readonly url: string;
  /** The paths of the configuration files that hold the logins. */
  readonly adminConfig: string;
  readonly applicationConfigs: Readonly<Record<string, string>>;
};

export type ShardChoice = { readonly bucket: string; readonly key: string | Uint8Array } | { readonly shard: number };

/** The calls that the supervisor serves, one at a time. `start` comes first. */
export type SupervisorCalls = {
  start(plan: ClusterPlan): Promise<StartedCluster>;
  leaderOf(choice: ShardChoice | undefined): Promise<string>;
  killLeader(choice: ShardChoice | undefined): Promise<string>;
  kill(node: string): Promise<void>;
  restart(node: string): Promise<void>;
  partition(nodes: readonly string[]): Promise<void>;
  heal(): Promise<void>;
  reset(): Promise<void>;
};

export type SupervisorRequest = { readonly name: keyof SupervisorCalls; readonly args: readonly unknown[] };

/** Responses come in the order of the requests. */
export type SupervisorResponse =
  | { readonly result: unknown }
  | {
      /** Without a `code` it is not an operating error. */
      readonly error: { readonly message: string; readonly code?: ErrorCode; readonly happened?: Happened };
    };
