/** How an application reaches the public subjects of a cluster. */
import type { Clock, Random } from '../../base/index.js';
import type { TraceSource } from '../direct/index.js';

export type RequestsOptions = {
  /** First token or tokens of the public subjects: the cluster's `subjectPrefix`. */
  readonly prefix: string;
  /** Default time an operation may take with all its retries. */
  readonly timeoutMs?: number;
  /** Whether `close` closes the bus too. */
  readonly ownsBus?: boolean;
  /** Requests in flight beyond which new ones wait in the client. */
  readonly maxInFlight?: number;
  /** Called at each call: the `traceparent` of its caller, if he is in a trace. */
  readonly traceparent?: TraceSource | undefined;
  readonly clock?: Clock;
  readonly random?: Random;
};
