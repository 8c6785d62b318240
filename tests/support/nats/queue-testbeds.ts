/** A cluster of three nats-servers with leafnode ports, real or simulated, behind one interface. */
import { type Bus, connectNats, LeafLink, type LeafPort } from '../../../src/protocol/transport/index.js';
import { Network } from '../../simulation/world/network.js';
import { SharedLeaf } from '../../simulation/world/servers/shared-leaf.js';
import { SharedNetwork } from '../../simulation/world/servers/shared-network.js';
import { SimLeaf } from '../../simulation/world/sim-leaf.js';
import { SimProcess } from '../../simulation/world/sim-process.js';
import { SimWorld } from '../../simulation/world/world.js';
import { freePort } from '../free-port.js';
import { until } from '../until.js';
import { leafListen, type NatsServer, startNatsServer } from './nats-server.js';

export type TeardownContext = { teardown(work: () => unknown): void };

export type QueueTestbed = {
  /** Connects a client to the server with this index. */
  bus(at: number): Promise<Bus>;
  /** The leaf link of a node whose client connection is at this server. It may use every server. */
  leaf(at: number): Promise<LeafPort>;
  until(description: string, isDone: () => boolean): Promise<unknown>;
};

/** The routes may not be connected yet. */
export async function startLeafCluster(): Promise<readonly NatsServer[]> {
  const servers: NatsServer[] = [];
  const routes: string[] = [];
  while (servers.length < 3) {
    const address = `127.0.0.1:${await freePort()}`;
    const cluster = `cluster { name: test, listen: "${address}", routes: ${JSON.stringify(routes)} }`;
    servers.push(await startNatsServer(`${cluster}\nleafnodes { ${leafListen} }`));
    routes.push(`nats://${address}`);
  }
  return servers;
}

export function realTestbed(t: TeardownContext, servers: readonly NatsServer[]): QueueTestbed {
  const options = { name: 'test', connectTimeoutMs: 60_000 };
  const bus = async (at: number): Promise<Bus> => {
    const connectedBus = await connectNats({ ...options, servers: [(servers[at] as NatsServer).url] }, ['client']);
    t.teardown(() => connectedBus.close());
    return connectedBus;
  };
  const leaf = async (at: number): Promise<LeafPort> => {
    const urls = servers.map(({ leafAddress }) => `nats://${leafAddress}`);
    const link = new LeafLink({ ...options, servers: urls }, await bus(at), () => {});
    t.teardown(() => link.close());
    return link;
  };
  return { bus, leaf, until };
}

export function sharedTestbed(knowsRemoteStandbys: boolean): QueueTestbed {
  const testbed = simulatedTestbed(knowsRemoteStandbys);
  const { world } = testbed.network;
  const network = new SharedNetwork(world, { isPinned: false, knowsRemoteStandbys });
  const process = new SimProcess('test', world, { rate: 1, wallOffsetMs: 0 });
  return {
    until: testbed.until,
    async bus(at) {
      const bus = network.connect(process.name, process, network.servers[at]);
      // A real bus waits until its server has ended the subscriptions.
      bus.close = () => {
        network.disconnect(bus);
        return world.runUntil(world.nowMs + 1);
      };
      return bus;
    },
    leaf: async () => new SharedLeaf(network.connect(process.name, process)),
  };
}

export function simulatedTestbed(knowsRemoteStandbys: boolean) {
  const world = new SimWorld(1);
  const network = Object.assign(new Network(world), { knowsRemoteStandbys });
  const bus = async (at: number) =>
    network.connect(`s${at}`, new SimProcess(`s${at}`, world, { rate: 1, wallOffsetMs: 0 }));
  return {
    network,
    bus,
    leaf: async (at: number) => new SimLeaf(network, await bus(at)),
    async until(description: string, isDone: () => boolean): Promise<void> {
      for (const endMs = world.nowMs + 10_000; !isDone(); await world.runUntil(world.nowMs + 200)) {
        if (world.nowMs > endMs) throw new Error(`it never happened that ${description}`);
      }
    },
  };
}
