/** Every method of a client over a node's router, whose calls start at once instead of passing a scheduler. */
import { Client } from '../../src/client/core/index.js';
import type { Scheduler } from '../../src/client/core/intake.js';
import { UncertainRequestTracker } from '../../src/client/core/scheduler/repeated-writes.js';
import { type RoutedClient, withRouterParts } from '../../src/client/direct/client.js';
import type { ConnectOptions } from '../../src/protocol/calls/index.js';
import type { Bus } from '../../src/protocol/transport/index.js';
import { connectRouting, Router } from '../../src/router/index.js';

export function clientOver(router: Router): RoutedClient {
  const scheduler: Scheduler = {
    submit: (call) => router['submit'](call),
    repeatedWrites: new UncertainRequestTracker(),
    enableFailFast() {},
    failWaitingCalls() {},
    waitForUnsentWrites: () => undefined,
    close() {},
  };
  return withRouterParts(new Client(router, scheduler, router, router.settings));
}

export const connectNodeClient = (bus: Bus, options: ConnectOptions): Promise<RoutedClient> =>
  connectRouting(bus, options, (deps) => clientOver(new Router(deps, options)));
