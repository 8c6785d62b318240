/**
 * Ringraft as a service in any language uses it: one plain NATS request for each operation, with the key in the subject.
 * It shares its request code with the client of JetStream.
 */
import { emptyBytes } from '../../../../src/base/index.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { BrokerRequester } from '../jetstream/broker-requester.js';
import type { ConnectBus } from '../jetstream/client.js';
import { type PeerClient, PeerError } from '../peer.js';
import { bucketName } from './client.js';
import { singleKeyClient } from './single-keys.js';

function throwIfServiceError(message: BusMessage): BusMessage {
  const error = message.headers?.['Nats-Service-Error'];
  if (error !== undefined) throw new PeerError(/^[A-Z_]+/.exec(error)?.[0] ?? 'REFUSED', error);
  return message;
}

/** The requests go round robin over one connection to each server. */
export async function connectPlain(urls: readonly string[], connectBus: ConnectBus): Promise<PeerClient> {
  const servers = (await Promise.all(urls.map(connectBus))).map((bus) => new BrokerRequester(bus));
  let serverIndex = 0;
  const request = (subject: string, payload: Buffer): Promise<BusMessage> => {
    serverIndex = (serverIndex + 1) % servers.length;
    return (servers[serverIndex] as BrokerRequester).request(subject, payload);
  };
  return singleKeyClient('spread', {
    put: async (key, value) => void throwIfServiceError(await request(`kv.put.${bucketName}.${key}`, value)),
    get: async (key) => {
      const response = await request(`kv.get.${bucketName}.${key}`, emptyBytes);
      return response.headers?.['Nats-Service-Error-Code'] === '404'
        ? undefined
        : throwIfServiceError(response).payload;
    },
    close: async () => void (await Promise.all(servers.map((server) => server.close()))),
  });
}
