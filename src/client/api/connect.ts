/** Creates a NATS API client on a bus. */
import {
  knownOptions,
  type OptionKind,
  optionKinds,
  RingraftError,
  systemClock,
  systemRandom,
  validateOptions,
} from '../../base/index.js';
import { type Bus, natsOptionNames } from '../../protocol/transport/index.js';
import { connectKinds, defaultTimeoutMs } from '../core/index.js';
import { RequestsClient } from './client.js';
import type { RequestsOptions } from './types.js';

/** A client on a network gains nothing from more. */
const defaultMaxInFlight = 256;

const { unused } = optionKinds;
/** The same object may also hold the options of `connectNats` and `connectClient`. */
const natsOptionKinds: Readonly<Record<string, OptionKind>> = Object.fromEntries(
  natsOptionNames.map((name) => [name, unused]),
);
const requestsOptions = knownOptions({
  ...natsOptionKinds,
  ...connectKinds,
  cluster: unused,
  door: unused,
  prefix: {
    is: 'a NATS subject without wildcards',
    accepts: (value) => typeof value === 'string' && /^[^\s.*>]+(\.[^\s.*>]+)*$/.test(value),
  },
});

/**
 * Creates a client that needs only an application's permissions, on a bus that has the `client` lane. It sends nothing
 * until it is used. Throws BAD_REQUEST for invalid options.
 */
export function connectRequests(bus: Bus, options: RequestsOptions): RequestsClient {
  const optionError = validateOptions(options, requestsOptions);
  if (optionError !== undefined) throw optionError;
  if (options.prefix === undefined) throw new RingraftError('BAD_REQUEST', 'the option prefix is required');
  return new RequestsClient({
    bus,
    prefix: options.prefix,
    clock: options.clock ?? systemClock,
    random: options.random ?? systemRandom,
    maxInFlight: options.maxInFlight ?? defaultMaxInFlight,
    traceparent: options.traceparent,
    timeoutMs: options.timeoutMs ?? defaultTimeoutMs,
    ownsBus: options.ownsBus ?? false,
  });
}
