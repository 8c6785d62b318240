/** The direct client: a client whose transport is a router in the program's own process. */
import type { CaptureMode, ClusterClient, ConnectOptions } from '../../protocol/calls/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  CallReporter,
  type ConnectStepRunner,
  connectRouting,
  Router,
  type RouterParts,
  type RoutingDeps,
} from '../../router/index.js';
import { Client, createOrderedScheduler, type KeyClient } from '../core/index.js';

const defaultMaxInFlight = 8192;

/** The parts of its router that a direct client offers as its own. */
type OfferedParts = ClusterClient & Pick<RouterParts, 'ordered' | 'paged' | 'scanReplicas' | 'restoreMany'>;

/** All that a program with an administrator's login can do. */
export type DirectClient = KeyClient & OfferedParts;

/** A direct client with access to its router, which is its `transport`. */
export type RoutedClient = Client<Router> & OfferedParts;

export function withRouterParts(client: Client<Router>): RoutedClient {
  const { admin, bucketNamed, map, latestMap, ordered, paged, scanReplicas, restoreMany } = client.transport;
  return Object.assign(client, { admin, bucketNamed, map, latestMap, ordered, paged, scanReplicas, restoreMany });
}

function createClient(deps: RoutingDeps, options: ConnectOptions, capture: CaptureMode): RoutedClient {
  const reporter = new CallReporter(deps);
  const router = new Router(deps, options, { capture, reporter, intake: () => client.intake });
  const maxInFlight = options.maxInFlight ?? defaultMaxInFlight;
  const scheduler = createOrderedScheduler(router, deps.clock, deps.random, {
    maxInFlight,
    maxBulkInFlight: maxInFlight,
    writer: router.writer,
    onError: reporter.onError,
  });
  const client: Client<Router> = new Client(router, scheduler, router, router.settings);
  return withRouterParts(client);
}

/**
 * Connects to one cluster over a bus that has the `client` lane. Rejects with UNREACHABLE, naming the subject, if no
 * node responds within `options.timeoutMs`, or sooner if the subject has no responders. On failure it closes the bus if
 * the client owns it.
 *
 * The client does not copy keys, values or the bounds of a scan, so do not modify their bytes until the call has ended.
 */
export function connectClient(bus: Bus, options: ConnectOptions): Promise<RoutedClient> {
  return connectRouting(bus, options, (deps) => createClient(deps, options, 'allButBytes'));
}

/** Like `connectClient`, for a store, whose calls copy all their arguments. */
export const connectCopyingClient = (
  bus: Bus,
  options: ConnectOptions,
  runStep: ConnectStepRunner,
): Promise<RoutedClient> => connectRouting(bus, options, (deps) => createClient(deps, options, 'all'), runStep);
