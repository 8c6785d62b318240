/** The options of the NATS API client. */
import type { Clock, Random } from '../../base/index.js';
import type { TraceSource } from '../core/index.js';

export type RequestsOptions = {
  /** The first token or tokens of the public subjects: the cluster's `subjectPrefix`. */
  readonly prefix: string;
  /** The default timeout of an operation, including all retries. */
  readonly timeoutMs?: number;
  /** Whether `close` closes the bus too. */
  readonly ownsBus?: boolean;
  /** The maximum number of requests in flight. Further requests wait in the client. */
  readonly maxInFlight?: number;
  /** Called for each request. Returns the `traceparent` of the caller's trace, if there is one. */
  readonly traceparent?: TraceSource | undefined;
  readonly clock?: Clock;
  readonly random?: Random;
};
