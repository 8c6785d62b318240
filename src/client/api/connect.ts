/** From a bus to a client that speaks on the public subjects alone. */
import {
  knownOptions,
  type OptionKind,
  optionKinds,
  RingraftError,
  systemClock,
  systemRandom,
  wrongOption,
} from '../../base/index.js';
import { type Bus, natsOptionNames } from '../../protocol/transport/index.js';
import { connectKinds, defaultTimeoutMs, type KeyClient } from '../direct/index.js';
import { RequestsClient } from './client.js';
import { Exchange } from './exchange.js';
import { Forms } from './forms.js';
import type { RequestsOptions } from './types.js';

/**
 * Three nodes take 3072 requests at once, so a dozen clients may ask for all they can. One that waits for answers over a network has no
 * use for more.
 */
const defaultMaxInFlight = 256;

const { unused } = optionKinds;
/** One object may hold what `connectNats` and `connectClient` take, too. */
const others: Readonly<Record<string, OptionKind>> = Object.fromEntries(natsOptionNames.map((name) => [name, unused]));
const requestsOptions = knownOptions({
  ...others,
  ...connectKinds,
  cluster: unused,
  door: unused,
  prefix: {
    is: 'one or more tokens of a subject',
    accepts: (value) => typeof value === 'string' && /^[^\s.*>]+(\.[^\s.*>]+)*$/.test(value),
  },
});

/**
 * A client with the rights of an application, over a bus that has the `client` lane. It asks nothing until it is used. Throws
 * BAD_REQUEST for options that are wrong.
 */
export function connectRequests(bus: Bus, options: RequestsOptions): KeyClient {
  const wrong = wrongOption(options, requestsOptions);
  if (wrong !== undefined) throw wrong;
  if (options.prefix === undefined) throw new RingraftError('BAD_REQUEST', 'the option prefix is missing');
  const forms = new Forms();
  const exchange = new Exchange({
    bus,
    prefix: options.prefix,
    clock: options.clock ?? systemClock,
    random: options.random ?? systemRandom,
    maxInFlight: options.maxInFlight ?? defaultMaxInFlight,
    onConnected: () => forms.forget(),
    traceparent: options.traceparent,
  });
  return new RequestsClient({
    bus,
    exchange,
    forms,
    prefix: options.prefix,
    timeoutMs: options.timeoutMs ?? defaultTimeoutMs,
    ownsBus: options.ownsBus ?? false,
  });
}
