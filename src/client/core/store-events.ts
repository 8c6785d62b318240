/**
 * A store's connection state, and the errors that no caller awaits.
 *
 * Invariants:
 * 1. An error goes to the `error` listeners, or to a process warning if there are none.
 * 2. A listener that throws affects neither the store nor the other listeners.
 * 3. `closed` is the last state.
 */
import {
  type Clock,
  checkArgument,
  guardCallback,
  type NodeId,
  oneOf,
  optionKinds,
  queueMicrotask,
  type RingraftError,
  warnOfError,
} from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { nodeOperationsSubject } from '../../protocol/wire/index.js';

/** The state of the connection to NATS. In `denied`, NATS refuses the login, and the store keeps trying. */
export type StoreState = 'connected' | 'reconnecting' | 'denied' | 'closed';

/** What the listeners of each event receive. */
export type StoreEventMap = { readonly state: StoreState; readonly error: RingraftError };

type EventName = keyof StoreEventMap;
type Listener<Name extends EventName> = (value: StoreEventMap[Name]) => unknown;

/** NATS does not announce that a subject is permitted again. While it is denied, each resend renews the denial. */
const publishDenialLifetimeMs = 5000;

export class StoreEvents {
  state: StoreState = 'connected';
  private readonly listeners: { readonly [Name in EventName]: Set<Listener<Name>> } = {
    state: new Set(),
    error: new Set(),
  };
  private bus: Bus | undefined;
  private loginRefusal: RingraftError | undefined;
  private publishDenial: { readonly error: RingraftError; readonly untilMs: number } | undefined;

  constructor(private readonly clock: Clock) {}

  /** Takes the state from the bus from now on. */
  follow(bus: Bus, cluster: string): void {
    this.bus = bus;
    const onConnectionChange = (isConnected: boolean): void => {
      if (isConnected) this.setState('connected');
      // A borrowed connection reports the refusal before the disconnect.
      else if (this.state === 'connected') this.setState('reconnecting');
    };
    onConnectionChange(bus.isConnected('client'));
    bus.onConnectionChange((lane, isConnected) => lane === 'client' && onConnectionChange(isConnected));
    const operationsPrefix = nodeOperationsSubject(cluster, '' as NodeId);
    bus.onError((lane, error) => {
      if (lane !== 'client' || error.code === 'CLOSED' || this.state === 'closed') return;
      const { subject } = error.fields;
      if (typeof subject !== 'string') this.onConnectionError(error);
      // The denial of any other subject fails its request, or makes the client use another form.
      else if (subject.startsWith(operationsPrefix))
        this.publishDenial = { error, untilMs: this.clock.nowMs() + publishDenialLifetimeMs };
    });
  }

  private onConnectionError(error: RingraftError): void {
    if (error.code === 'DENIED') {
      this.loginRefusal = error;
      this.setState('denied');
    } else if (this.state === 'denied') this.setState('reconnecting');
    this.report(error);
  }

  /** The refusal by NATS that currently keeps calls from getting a response, if there is one. */
  get refusal(): RingraftError | undefined {
    if (this.state !== 'connected') return this.state === 'denied' ? this.loginRefusal : undefined;
    const publishDenial = this.publishDenial;
    if (publishDenial !== undefined && this.clock.nowMs() < publishDenial.untilMs) return publishDenial.error;
    return this.bus?.inboxRefusal?.('client');
  }

  on<Name extends EventName>(name: Name, listener: Listener<Name>): void {
    checkArgument('the listener', listener, optionKinds.action);
    this.listenersOf(name).add(listener);
  }

  off<Name extends EventName>(name: Name, listener: Listener<Name>): void {
    this.listenersOf(name).delete(listener);
  }

  private listenersOf<Name extends EventName>(name: Name): Set<Listener<Name>> {
    checkArgument('the event', name, oneOf(Object.keys(this.listeners)));
    return this.listeners[name];
  }

  readonly report = (error: RingraftError): void => {
    if (this.listeners.error.size === 0) warnOfError(error);
    else this.emit('error', error, warnOfError);
  };

  setState(state: StoreState): void {
    if (state === this.state || this.state === 'closed') return;
    this.state = state;
    this.emit('state', state, this.report);
  }

  /** Listeners run after the code that caused the event, because they may call the store, and even close it. */
  private emit<Name extends EventName>(name: Name, value: StoreEventMap[Name], onFailure: typeof warnOfError): void {
    for (const listener of this.listeners[name])
      queueMicrotask(() => guardCallback(`a listener of the event ${name}`, listener, onFailure)(value));
  }
}
