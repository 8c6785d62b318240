/** The process of the program under test. It counts its timers and subscriptions, and has an uplink that can be slow. */

import { type Clock, systemClock, systemRandom } from '../../../src/base/index.js';
import {
  type BusSubscription,
  type Lane,
  type PublishOptions,
  TrafficMeter,
} from '../../../src/protocol/transport/index.js';
import type { Undo } from '../../support/patching.js';
import { type Network, SimEndpoint } from '../world/network.js';
import type { SimProcess } from '../world/sim-process.js';
import type { SimWorld } from '../world/world.js';

export const maxStragglerDelayMs = 2500;
const controlLineBytes = 100;
/** A pong follows the denials of earlier messages, which take as long. */
const roundTripMs = 1;

/** Decides when, and how often, a message is forwarded. */
export type MessageGate = (payload: Buffer, forward: () => void) => void;
export const openGate: MessageGate = (_, forward) => forward();

export class ClientBus extends SimEndpoint {
  bytesPerMs = Number.POSITIVE_INFINITY;
  /** The share of messages in each direction that are held up behind the server, as on a stalled route, while later ones pass. */
  stragglerShare = 0;
  /** These lie behind the server, so a flush does not wait for them. */
  requestGate = openGate;
  responseGate = openGate;
  publishedBytes = 0;
  onPublish: (subject: string, payload: Buffer, options?: PublishOptions) => void = () => {};
  /** The subject of each open subscription. */
  readonly subscriptions = new Map<BusSubscription, string>();
  private readonly meter = new TrafficMeter(() => this.flush());
  private readonly world: SimWorld;
  private backlogEndMs = 0;
  private connectionEpoch = 0;
  private isClosed = false;

  constructor(network: Network, process: SimProcess) {
    super(network, process.name, process);
    this.world = network.world;
  }

  traffic(): TrafficMeter {
    return this.meter;
  }

  override subscribe(...[lane, subject, handler, options]: Parameters<SimEndpoint['subscribe']>): BusSubscription {
    const receive: typeof handler = (message) => {
      this.meter.onReceived(message.payload.length);
      this.passThrough(this.responseGate, message.payload, () => {
        if (this.subscriptions.has(subscription)) handler(message);
      });
    };
    const subscription = super.subscribe(lane, subject, receive, options);
    this.subscriptions.set(subscription, subject);
    const untrack = (): BusSubscription => {
      this.subscriptions.delete(subscription);
      return subscription;
    };
    return { unsubscribe: () => untrack().unsubscribe(), drain: () => untrack().drain() };
  }

  override publish(lane: Lane, subject: string, payload: Buffer, options?: PublishOptions): void {
    const { world, connectionEpoch } = this;
    if (payload.length > this.maxPayloadBytes) super.publish(lane, subject, payload, options);
    if (!this.connected || this.isClosed) return;
    this.onPublish(subject, payload, options);
    this.publishedBytes += payload.length;
    const startMs = Math.max(this.backlogEndMs, world.nowMs);
    this.backlogEndMs = startMs + (payload.length + controlLineBytes) / this.bytesPerMs;
    world.schedule(this.backlogEndMs - world.nowMs, () => {
      if (connectionEpoch === this.connectionEpoch)
        this.passThrough(this.requestGate, payload, () => super.publish(lane, subject, payload, options));
    });
    this.meter.onSent(payload.length);
  }

  private passThrough(gate: MessageGate, payload: Buffer, forward: () => void): void {
    const { world } = this;
    if (world.chance(this.stragglerShare))
      world.schedule(world.fraction() * world.pick([50, maxStragglerDelayMs, maxStragglerDelayMs]), forward);
    else gate(payload, forward);
  }

  /** The backlog is lost with the connection. */
  override setConnected(connected: boolean): void {
    if (!connected) {
      this.connectionEpoch++;
      this.backlogEndMs = 0;
    }
    super.setConnected(connected);
  }

  override flush(): Promise<void> {
    const backlogMs = Math.max(0, this.backlogEndMs - this.world.nowMs);
    return new Promise((resolve) => this.process.schedule(backlogMs + roundTripMs, resolve));
  }

  override async close(): Promise<void> {
    this.isClosed = true;
    await this.flush();
    await super.close();
  }
}

/** The SDK uses the system's clock and random numbers, so a run replaces them. Nodes have their own. */
export class ClientTimers {
  private readonly pendingTimers = new Set<{ readonly delayMs: number; readonly action: () => void }>();

  install(world: SimWorld, { clock }: SimProcess): Undo {
    const originals = { clock: { ...systemClock }, random: { ...systemRandom } };
    const after: Clock['after'] = (delayMs, action) => {
      const pendingTimer = { delayMs, action };
      this.pendingTimers.add(pendingTimer);
      const timer = clock.after(delayMs, () => {
        this.pendingTimers.delete(pendingTimer);
        action();
      });
      return {
        cancel: () => {
          this.pendingTimers.delete(pendingTimer);
          timer.cancel();
        },
      };
    };
    const random = world.fork();
    Object.assign(systemClock, clock, { after });
    Object.assign(systemRandom, { nextU32: () => random.nextU32() });
    return () => {
      Object.assign(systemClock, originals.clock);
      Object.assign(systemRandom, originals.random);
    };
  }

  /** Describes a timer that would keep the process alive. */
  get leakedTimer(): string | undefined {
    const [timer] = this.pendingTimers;
    return timer && `the client has a timer of ${timer.delayMs} ms: ${String(timer.action).slice(0, 200)}`;
  }
}
