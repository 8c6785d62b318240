/** One scheduler for each NATS connection, so that all its buckets and `Kvm` objects agree on the order of calls. */

import type { CallTurn } from '../../protocol/calls/index.js';
import { CallScheduler, ClientSessions } from '../core/index.js';
import { KeyCallRunner } from './key-call-runner.js';
import type { KvCall } from './kv-call.js';
import type { Requester } from './requester.js';
import type { NatsConnection } from './types.js';

/** What a node admits without queueing. */
const maxInFlight = 1024;

const schedulers = new WeakMap<NatsConnection, CallScheduler>();

/** Programs open a bucket for each use, so the sessions belong to the connection. Nodes keep those of different buckets apart. */
function dispatcherFor({ random }: Requester): (turn: CallTurn) => void {
  const sessions = new ClientSessions(random);
  return (turn) => void new KeyCallRunner((Array.isArray(turn) ? turn : [turn]) as KvCall[], sessions).run();
}

/**
 * Makes `drain` and `close` wait for the writes that the scheduler holds. A NATS client refuses requests from the moment
 * that either is called, and has no event before it. A frozen object stays as it is.
 */
function finishWritesFirst(connection: NatsConnection, scheduler: CallScheduler): void {
  for (const name of ['drain', 'close']) {
    const method: unknown = Reflect.get(connection, name);
    if (typeof method !== 'function') continue;
    function wrappedMethod(this: unknown, ...args: unknown[]): unknown {
      const callOriginal = (): unknown => Reflect.apply(method as () => unknown, this, args);
      return scheduler.waitForUnsentWrites()?.then(callOriginal) ?? callOriginal();
    }
    Reflect.defineProperty(connection, name, { value: wrappedMethod, writable: true, configurable: true });
  }
}

function newScheduler(requester: Requester): CallScheduler {
  const { connection, clock, random } = requester;
  const scheduler = new CallScheduler({
    clock,
    random,
    maxInFlight,
    maxBulkInFlight: maxInFlight,
    dispatch: dispatcherFor(requester),
    flush: async () => connection.flush?.(),
    // The NATS clients report a lost connection only as an event.
    isConnected: () => true,
  });
  // The NATS client itself fails the requests in flight.
  const close = (): void => scheduler.close();
  connection.closed?.().then(close, close);
  finishWritesFirst(connection, scheduler);
  schedulers.set(connection, scheduler);
  return scheduler;
}

export function submit(call: KvCall): void {
  const { requester } = call.bucket;
  const { connection, clock } = requester;
  if (connection.isClosed?.() === true) {
    // The request fails at once, with the NATS client's own error.
    call.deadlineMs = clock.nowMs() + call.timeoutMs;
    dispatcherFor(requester)(call);
  } else (schedulers.get(connection) ?? newScheduler(requester)).submit(call);
}
