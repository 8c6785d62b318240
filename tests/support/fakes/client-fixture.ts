/** A client, a cluster of fake nodes and a bus, all on one virtual clock. */
import { nodeId, seededRandom } from '../../../src/base/index.js';
import { connectClient, type RoutedClient } from '../../../src/client/direct/index.js';
import type { ConnectOptions } from '../../../src/protocol/calls/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import { connectNodeClient } from '../node-client.js';
import { VirtualClock } from '../virtual-clock.js';
import { FakeCluster } from './fake-cluster.js';
import { LocalBus } from './local-bus.js';

export type ClientFixture = {
  readonly clock: VirtualClock;
  readonly bus: LocalBus;
  readonly cluster: FakeCluster;
  readonly client: RoutedClient;
};

export type ClientFixtureOptions = Partial<ConnectOptions> & {
  readonly nodes?: number;
  readonly shards?: number;
  readonly maxPayloadBytes?: number;
  readonly seed?: number;
  /** The node in whose process the client runs. */
  readonly localNode?: string;
  /** Whether it is a node's client instead of a program's. */
  readonly isNodeClient?: boolean;
};

export async function startFixture(options: ClientFixtureOptions = {}): Promise<ClientFixture> {
  const {
    nodes,
    shards,
    maxPayloadBytes,
    seed,
    localNode,
    isNodeClient = localNode !== undefined,
    ...clientOptions
  } = options;
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, maxPayloadBytes === undefined ? {} : { maxPayloadBytes });

  await initHash();
  const cluster = new FakeCluster(bus, {
    ...(nodes === undefined ? {} : { nodes }),
    ...(shards === undefined ? {} : { shards }),
  });
  const random = seededRandom(seed ?? 1);
  const door = localNode === undefined ? undefined : cluster.localChannelOf(nodeId(localNode), clock);
  const connect = isNodeClient ? connectNodeClient : connectClient;
  const client = await clock.until<RoutedClient>(
    connect(bus, { cluster: 'test', clock, random, door, ...clientOptions }),
  );
  return { clock, bus, cluster, client };
}

/** Returns the reason for which the promise was rejected. Throws if it was fulfilled. */
export async function rejectionOf(clock: VirtualClock, promise: Promise<unknown>): Promise<unknown> {
  const outcome = await clock.until(
    promise.then(
      (value) => ({ value }),
      (error: unknown) => ({ error }),
    ),
  );
  if ('value' in outcome) throw new Error(`resolved with ${JSON.stringify(outcome.value)}`);
  return outcome.error;
}
