/**
 * The option `failFast`: calls fail while the store has no connection to NATS, instead of waiting for one.
 *
 * Invariants:
 * 1. A call that is made without a connection sends nothing, even if the connection returns before it has failed.
 * 2. It fails in the next turn of the event loop. A program that retried an immediate refusal would never let the store
 *    reconnect.
 * 3. A move to another server within one turn of the event loop interrupts no call.
 */
import { type Happened, RingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { StoreLifetime } from './store-lifetime.js';

export const disconnectedError = (happened: Happened): RingraftError =>
  new RingraftError('UNREACHABLE', 'not connected to NATS, and the option failFast is set', { happened });

export class FailFast {
  private readonly listeners = new Set<() => void>();
  private readonly refusals: ((error: RingraftError) => void)[] = [];

  constructor(
    private readonly bus: Bus,
    private readonly lifetime: StoreLifetime,
  ) {
    bus.onConnectionChange(() => {
      if (this.isDisconnected) lifetime.defer(this.interruptCalls);
    });
  }

  /** False for a closed store, whose calls fail with CLOSED. */
  get isDisconnected(): boolean {
    return !this.lifetime.isClosed && !this.bus.isConnected('client');
  }

  /** The listener is called whenever the connection is lost, and must fail the calls in progress. */
  addListener(listener: () => void): void {
    this.listeners.add(listener);
  }

  private readonly interruptCalls = (): void => {
    if (this.isDisconnected) for (const listener of [...this.listeners]) listener();
  };

  /** Fails a call that has not started. */
  refuse(fail: (error: RingraftError) => void): void {
    if (this.refusals.push(fail) > 1) return;
    this.lifetime.defer(() => {
      const error = disconnectedError('no');
      for (const refusal of this.refusals.splice(0)) refusal(error);
    });
  }

  /** Starts a call if there is a connection. Once started, it outlasts a disconnect. */
  start<T>(call: () => Promise<T>): Promise<T> {
    return this.isDisconnected ? new Promise((_resolve, reject) => this.refuse(reject)) : call();
  }

  /** Like `start` for a call that changes nothing. It also fails when the connection is lost, and `cancel` must then end it. */
  read<T>(call: () => Promise<T>, cancel: () => void): Promise<T> {
    return this.start(
      () =>
        new Promise((resolve, reject) => {
          const interrupt = (): void => {
            this.listeners.delete(interrupt);
            reject(disconnectedError('no'));
            cancel();
          };
          call()
            .then(resolve, reject)
            .finally(() => this.listeners.delete(interrupt));
          this.listeners.add(interrupt);
        }),
    );
  }
}

/** Like `FailFast.start`, for a store that may not have the option. */
export const startIfConnected = <T>(failFast: FailFast | undefined, call: () => Promise<T>): Promise<T> =>
  failFast === undefined ? call() : failFast.start(call);
