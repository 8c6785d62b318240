/** `ringraft/kv` on a test's bus, in place of a connection of a NATS package. */
import { type Clock, systemClock, systemRandom } from '../../../src/base/index.js';
import { KvClient } from '../../../src/client/nats-kv/client.js';
import { JetStreamApiError, Kvm } from '../../../src/client/nats-kv/index.js';
import type { Bus, BusHeaders, BusMessage } from '../../../src/protocol/transport/index.js';
import { errorHeaders, responseHeaders } from '../../../src/protocol/wire/index.js';
import { LocalBus } from './local-bus.js';

export const kvClientOn = (bus: Bus, clock: Clock = systemClock): KvClient =>
  new KvClient({
    bus,
    clock,
    random: systemRandom,
    prefix: 'kv',
    toTimeoutError: async (cause) => new JetStreamApiError(cause),
  });

/** An object is sent as JSON, and as an error if it has the field `error`. */
export type ScriptedResponse = { readonly body?: object | string; readonly headers?: BusHeaders };

/** A `Kvm` whose requests `respond` gets, with the second token of their subject. Undefined loses the request. */
export function scriptedKvm(
  respond: (operation: string, request: BusMessage) => ScriptedResponse | undefined,
  clock: Clock = systemClock,
  maxPayloadBytes = 1024 * 1024,
) {
  const bus = new LocalBus(clock, { latencyMs: 0, maxPayloadBytes });
  const requests: BusMessage[] = [];
  const receive = (request: BusMessage): void => {
    if (request.replyTo === undefined) return;
    requests.push(request);
    const response = respond(request.subject.split('.')[1] as string, request);
    if (response === undefined) return;
    const { body = '', headers } = response;
    const isError = typeof body === 'object' && 'error' in body;
    bus.publish('client', request.replyTo, Buffer.from(typeof body === 'string' ? body : JSON.stringify(body)), {
      headers: { [responseHeaders.revision]: '1', ...(isError && { [errorHeaders.errorCode]: '400' }), ...headers },
    });
  };
  for (const subject of ['kv.>', '_kv.>']) bus.subscribe('client', subject, receive);
  /** NATS refuses the messages whose subject matches. */
  const deny = (subjects: RegExp): void => {
    bus.filter = ({ subject }) => {
      if (subjects.test(subject)) clock.after(0, () => bus.denySubject(subject));
      return !subjects.test(subject);
    };
  };
  const client = kvClientOn(bus, clock);
  return { bus, client, requests, deny, kvm: new Kvm(client, { cluster: 'c' }) };
}
