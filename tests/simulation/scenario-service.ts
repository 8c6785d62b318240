/** The NATS API in front of a simulated cluster, and JSON or protobuf requests to it. */
import { nodeId, RingraftError } from '../../src/base/index.js';
import { startService } from '../../src/node/api/index.js';
import type { BusHeaders, BusMessage } from '../../src/protocol/transport/index.js';
import type { ClusterScenario } from './cluster-scenario.js';
import { Life } from './life.js';

export type ScenarioService = {
  request(subject: string, payload: Buffer, headers?: BusHeaders): Promise<BusMessage>;
  json(subject: string, body: object): Promise<unknown>;
};

/** Call after the scenario has begun. */
export function startScenarioService(s: ClusterScenario): ScenarioService {
  const { network } = s.cluster;
  const { life, raw } = s.client;
  startService(network.connect('api', life), raw, {
    ...{ prefix: 'kv', cluster: 'sim', version: '0', nodeId: nodeId('api'), clock: life.clock },
    watches: {
      ask: (_, asker) => asker.fail(new RingraftError('BAD_REQUEST', 'no watches here')),
      stop: () => {},
      shardCount: 1,
    },
  });
  const bus = network.connect('user', new Life('user', s.world, { rate: 1, wallOffsetMs: 0 }));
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
