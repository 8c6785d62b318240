/** The services of simulated nodes, and JSON or protobuf requests to their NATS API. */
import type { BusHeaders, BusMessage } from '../../../src/protocol/transport/index.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import type { ClusterScenario } from './cluster-scenario.js';

export type ScenarioService = {
  request(subject: string, payload: Buffer, headers?: BusHeaders): Promise<BusMessage>;
  json(subject: string, body: object): Promise<unknown>;
};

/** Starts the services of a running node, and returns its router. */
export async function startNodeServices(s: Pick<ClusterScenario, 'wait' | 'world'>, { id, services }: SimNode) {
  const started = services && (await s.wait(services.start()));
  if (started === undefined) throw new Error(`${id} is not running`);
  // The other servers must learn of the subscriptions.
  await s.wait(s.world.sleep(1));
  return started.router;
}

/** Call after the scenario has begun. */
export async function startScenarioService(s: ClusterScenario): Promise<ScenarioService> {
  const { network, founders } = s.cluster;
  for (const node of founders) await startNodeServices(s, node);
  const bus = network.connect('user', new SimProcess('user', s.world, { rate: 1, wallOffsetMs: 0 }));
  const request: ScenarioService['request'] = (subject, payload, headers = {}) =>
    s.wait(
      new Promise((resolve) => {
        const replyTo = bus.newInbox();
        bus.subscribe('client', replyTo, resolve);
        bus.publish('client', subject, payload, { replyTo, headers });
      }),
    );
  const json: ScenarioService['json'] = async (subject, body) =>
    JSON.parse((await request(subject, Buffer.from(JSON.stringify(body)))).payload.toString());
  return { request, json };
}
