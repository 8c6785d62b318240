/**
 * One client for each connection of the program and subject prefix, so that all its buckets and `Kvm` objects agree on the
 * order of calls. The program cannot close the client, so it ends with the connection.
 */
import { type RingraftError, systemClock, systemRandom } from '../../base/index.js';
import { type Bus, borrowedBus } from '../../protocol/transport/index.js';
import { KvClient } from './client.js';
import { JetStreamApiError } from './errors.js';
import type { NatsConnection } from './types.js';

const clients = new WeakMap<NatsConnection, Map<string, KvClient>>();

/**
 * Makes `drain` and `close` wait for the writes that the client holds. A NATS client refuses requests from the moment
 * that either is called, and has no event before it. A frozen object stays as it is.
 */
function finishWritesFirst(connection: NatsConnection, client: KvClient): void {
  for (const name of ['drain', 'close']) {
    const method: unknown = Reflect.get(connection, name);
    if (typeof method !== 'function') continue;
    function wrappedMethod(this: unknown, ...args: unknown[]): unknown {
      const callOriginal = (): unknown => Reflect.apply(method as () => unknown, this, args);
      return client.waitForUnsentWrites()?.then(callOriginal) ?? callOriginal();
    }
    Reflect.defineProperty(connection, name, { value: wrappedMethod, writable: true, configurable: true });
  }
}

/**
 * The class of a timeout belongs to the program's copy of its NATS package, which cannot be imported from here. So a
 * subscription that gets no message supplies an error of that class. Undefined if the connection ends first.
 */
function sampleTimeoutError(connection: NatsConnection, bus: Bus): Promise<Error | undefined> {
  return new Promise((resolve) => {
    if (connection.isClosed() || connection.isDraining()) return resolve(undefined);
    void connection.closed().then(() => resolve(undefined));
    const callback = (error: Error): void => {
      subscription.unsubscribe();
      resolve(error);
    };
    const subscription = connection.subscribe(`${bus.newInbox()}.*`, { timeout: 1, callback });
  });
}

function newClient(connection: NatsConnection, prefix: string): KvClient {
  const bus = borrowedBus(connection);
  let samplePromise: Promise<Error | undefined> | undefined;
  const toTimeoutError = async (cause: RingraftError): Promise<Error> => {
    samplePromise ??= sampleTimeoutError(connection, bus);
    const sample = await samplePromise;
    if (sample === undefined) return new JetStreamApiError(cause);
    return Object.assign(Object.setPrototypeOf(new Error(sample.message), Object.getPrototypeOf(sample)), sample, {
      cause,
    });
  };
  const client = new KvClient({ bus, clock: systemClock, random: systemRandom, prefix, toTimeoutError });
  // Calls wait in the client until the bus is open, which fails only if the connection ends.
  bus.open().catch(() => client.close());
  void connection.closed().then(() => client.close());
  finishWritesFirst(connection, client);
  return client;
}

export const borrowClient = (connection: NatsConnection, prefix: string): KvClient =>
  clients.getOrInsert(connection, new Map()).getOrInsertComputed(prefix, () => newClient(connection, prefix));
