/** Creates a NATS API client on a bus. */
import {
  type Clock,
  knownOptions,
  type Random,
  RingraftError,
  systemClock,
  systemRandom,
  validateOptions,
} from '../../base/index.js';
import { connectKinds, defaultTimeoutMs, type TraceSource } from '../../protocol/calls/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { RequestsClient } from './client.js';
import type { ClusterBinding } from './cluster-binding.js';

/** A client on a network gains nothing from more. */
const defaultMaxInFlight = 256;

const requestsOptions = knownOptions({
  ...connectKinds,
  prefix: {
    is: 'a NATS subject without wildcards',
    accepts: (value) => typeof value === 'string' && /^[^\s.*>]+(\.[^\s.*>]+)*$/.test(value),
  },
});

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

/**
 * Creates a client that needs only an application's permissions, on a bus that has the `client` lane. It sends nothing
 * until it is used. Throws BAD_REQUEST for invalid options. Without a `binding`, any cluster on the prefix may serve it.
 */
export function connectRequests(bus: Bus, options: RequestsOptions, binding?: ClusterBinding): RequestsClient {
  const optionError = validateOptions(options, requestsOptions);
  if (optionError !== undefined) throw optionError;
  if (options.prefix === undefined) throw new RingraftError('BAD_REQUEST', 'the option prefix is required');
  return new RequestsClient({
    bus,
    binding,
    prefix: options.prefix,
    clock: options.clock ?? systemClock,
    random: options.random ?? systemRandom,
    maxInFlight: options.maxInFlight ?? defaultMaxInFlight,
    traceparent: options.traceparent,
    timeoutMs: options.timeoutMs ?? defaultTimeoutMs,
    ownsBus: options.ownsBus ?? false,
  });
}
