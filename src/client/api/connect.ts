/**
 * Creates a client that uses only the public subjects of the NATS API. It needs no cluster map, because any node can serve
 * a request and knows the buckets and their defaults.
 */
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
import { maxPublicBatchOperations } from '../../protocol/wire/index.js';
import { Client, createOrderedScheduler } from '../core/index.js';
import type { ClusterBinding } from './cluster-binding.js';
import { ApiRanges } from './ranges/ranges.js';
import { ApiTransport } from './transport.js';

/** A client on a network gains nothing from more. */
const defaultMaxInFlight = 256;
/** Three full batches keep a node busy. */
const maxBulkBatches = 3;
/** A full batch counts as this many calls of `maxInFlight`. */
const inFlightSlotsPerBatch = 100;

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
 * `RequestForms` explains `prefersKeyForm`.
 */
export function connectRequests(
  bus: Bus,
  options: RequestsOptions,
  binding?: ClusterBinding,
  { prefersKeyForm = false } = {},
): Client<ApiTransport> {
  const optionError = validateOptions(options, requestsOptions);
  if (optionError !== undefined) throw optionError;
  if (options.prefix === undefined) throw new RingraftError('BAD_REQUEST', 'the option prefix is required');
  const { prefix, traceparent } = options;
  const clock = options.clock ?? systemClock;
  const random = options.random ?? systemRandom;
  const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
  const maxInFlight = options.maxInFlight ?? defaultMaxInFlight;
  const ownsBus = options.ownsBus ?? false;
  const transport = new ApiTransport({
    bus,
    binding,
    prefix,
    clock,
    random,
    maxInFlight,
    traceparent,
    ownsBus,
    prefersKeyForm,
  });
  const scheduler = createOrderedScheduler(transport, clock, random, {
    maxInFlight,
    maxBulkInFlight:
      maxPublicBatchOperations * Math.min(maxBulkBatches, Math.ceil(maxInFlight / inFlightSlotsPerBatch)),
    onOverload: () => transport.exchange.reportOverload(),
  });
  const ranges = new ApiRanges(transport, {
    bus,
    clock,
    timeoutMs,
    client: { get: (...args) => client.get(...args) },
    checkOpen: () => client.intake.checkOpen(),
  });
  const client: Client<ApiTransport> = new Client(transport, scheduler, ranges, {
    timeoutMs,
    traceparent,
    capture: 'all',
  });
  return client;
}
