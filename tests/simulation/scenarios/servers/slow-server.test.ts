/**
 * Goal: nodes leave a nats-server that is late by less than their probes wait. A put passes the server several times.
 * Method: all nodes use one of three servers. Its delay grows in small steps, so that no node takes it for frozen.
 */
import test from '#ava';
import { AvailabilityCheck } from '../../checkers/availability.js';
import { type BrokenPath, breakPath } from '../../world/servers/server-faults.js';
import { SharedLeaf } from '../../world/servers/shared-leaf.js';
import type { SharedEndpoint, SharedNetwork } from '../../world/servers/shared-network.js';
import type { SimServer } from '../../world/servers/sim-server.js';
import { clusterScenario } from '../cluster-scenario.js';

const maxDelayMs = 460;
const stepMs = 60;

const options = {
  servers: { isPinned: false, knowsRemoteStandbys: false },
  shards: 3,
  management: { leaders: 'packed', downAfterMs: 600_000 },
} as const;

test.serial(
  'puts are served while one of three nats-servers is about 450 ms late',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const network = s.network as SharedNetwork;
    const server = network.servers[0] as SimServer;
    for (const node of s.cluster.founders) {
      const endpoint = node.endpoint as SharedEndpoint;
      await s.wait(endpoint.lane('client').moveTo([{ server: server.id }]));
      const connectLeaf = () => new SharedLeaf(endpoint);
      await s.wait(Promise.resolve(node.services?.start({ jetstreamDefault: true, connectLeaf })));
    }
    await s.runFor(2000);
    const availability = new AvailabilityCheck(network, s.cluster);
    await s.wait(availability.connect());
    const slowDown = (delayMs: number) =>
      breakPath(network, { kind: 'server-slow', server, peer: server, dropAfterMs: 0, delayMs });
    // The load of one check is about what the slow server can carry, so two run at once.
    const countServed = (path: BrokenPath) => Promise.all([availability.check(path), availability.check(path)]);
    t.deepEqual(
      await s.wait(countServed(slowDown(0)).catch(String)),
      [3, 3],
      'without the delay, the clients of all servers are served',
    );

    for (let delayMs = stepMs; delayMs < maxDelayMs; delayMs += stepMs) {
      slowDown(delayMs);
      await s.runFor(500);
    }
    const path = slowDown(maxDelayMs);
    t.deepEqual(await s.wait(countServed(path)), [3, 3]);
    path.heal();
  }),
);
