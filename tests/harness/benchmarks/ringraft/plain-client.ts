/**
 * Ringraft as a service in any language uses it: one plain NATS request for each operation, with the key in the subject.
 * It shares its request code with the client of JetStream.
 */
import { emptyBytes } from '../../../../src/base/index.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import { type ConnectBus, connectRoundRobin } from '../shared/broker-requester.js';
import { bucketName } from './client.js';
import { singleKeyClient } from './single-keys.js';

function throwIfServiceError(message: BusMessage): BusMessage {
  const error = message.headers?.['Nats-Service-Error'];
  if (error !== undefined) throw new PeerError(/^[A-Z_]+/.exec(error)?.[0] ?? 'REFUSED', error);
  return message;
}

export async function connectPlain(
  urls: readonly string[],
  connectBus: ConnectBus,
  bucket = bucketName,
  timeoutMs?: number,
): Promise<PeerClient> {
  const { request, close } = await connectRoundRobin(urls, connectBus, timeoutMs);
  return singleKeyClient('spread', {
    put: async (key, value) => void throwIfServiceError(await request(`kv.put.${bucket}.${key}`, value)),
    get: async (key) => {
      const response = await request(`kv.get.${bucket}.${key}`, emptyBytes);
      return response.headers?.['Nats-Service-Error-Code'] === '404'
        ? undefined
        : throwIfServiceError(response).payload;
    },
    close,
  });
}
