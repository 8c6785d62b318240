/**
 * A node's leaf connection on the simulated network. It fails with the node's other connections, and learns of
 * subscribers late, as a real one does.
 */
import type { Timer } from '../../../src/base/index.js';
import type { BusMessage, BusSubscription, LeafPort, PublishOptions } from '../../../src/protocol/transport/index.js';
import type { Network, SimEndpoint } from './network.js';

const announceEveryMs = 20;
/** No consumer waits this long for a subscriber. */
const forgetAfterMs = 6000;
/** The time to connect to another server and to pass the self-test there. */
const moveMs = 30;
/** How long the subscriptions stay at the former server. */
const lingerMs = 100;

type Standby = { readonly join: () => BusSubscription; readonly subscriptions: BusSubscription[] };

/** nats-server shows the subscriber the subject that follows the `@` of an acknowledgement subject. */
export function splitAckSubject(options: PublishOptions): [options: PublishOptions, shownSubject: string | undefined] {
  const [, replyTo, shownSubject] = /^(\$JS\.ACK\..*)@(.*)$/.exec(options.replyTo ?? '') ?? [];
  return [{ ...options, ...(replyTo && { replyTo }) }, shownSubject];
}

export class SimLeaf implements LeafPort {
  onChange: LeafPort['onChange'] = () => {};
  /** What the server has announced, for the subjects that the node has asked about. */
  private readonly interest = new Map<string, { hasSubscriber: boolean; sinceMs: number }>();
  private timer: Timer | undefined;
  private isClosed = false;
  private readonly standbys = new Set<Standby>();
  /** The process at whose server the standbys subscribe. */
  private server: string;
  private followedServer: string | undefined;

  constructor(
    private readonly network: Network,
    private readonly endpoint: SimEndpoint,
  ) {
    this.server = endpoint.name;
    endpoint.onConnectionChange((lane) => {
      if (lane === 'client') this.onChange(undefined);
    });
  }

  get problem(): string | undefined {
    return this.endpoint.connected && !this.isClosed ? undefined : 'no leaf connection';
  }

  hasSubscriber(subject: string): boolean {
    const { network, endpoint, interest } = this;
    if (!interest.has(subject)) {
      const hasSubscriber = network.hasSubscriber(endpoint.name, subject) && network.world.chance(0.7);
      interest.set(subject, { hasSubscriber, sinceMs: network.world.nowMs });
      this.announceLater();
    }
    return this.problem === undefined && this.interest.get(subject)?.hasSubscriber === true;
  }

  private announceLater(): void {
    if (this.timer !== undefined) return;
    const { network, endpoint, interest } = this;
    this.timer = endpoint.process.clock.after(announceEveryMs, () => {
      this.timer = undefined;
      const { nowMs } = network.world;
      for (const [subject, announced] of interest) {
        const hasSubscriber = network.hasSubscriber(endpoint.name, subject);
        if (hasSubscriber !== announced.hasSubscriber) {
          interest.set(subject, { hasSubscriber, sinceMs: nowMs });
          this.onChange(subject);
        } else if (!hasSubscriber && nowMs - announced.sinceMs > forgetAfterMs) interest.delete(subject);
      }
      if (interest.size > 0) this.announceLater();
    });
  }

  publish(subject: string, payload: Buffer, options: PublishOptions): boolean {
    const { network, endpoint } = this;
    if (payload.length > this.network.maxPayloadBytes) return false;
    if (this.problem !== undefined || endpoint.process.isDead) return true;
    network.publish(endpoint, 'client', subject, payload, ...splitAckSubject(options));
    return true;
  }

  subscribe(subject: string, queue: string, handler: (message: BusMessage) => void): BusSubscription {
    const member = { owner: this.endpoint, pattern: subject.split('.'), handler, queue, weight: 1, isStandby: true };
    const join = () => this.network.subscribe({ ...member, lane: 'client', server: this.server });
    const standby = { join, subscriptions: [join()] };
    this.standbys.add(standby);
    return {
      unsubscribe: () => {
        this.standbys.delete(standby);
        for (const subscription of standby.subscriptions) subscription.unsubscribe();
      },
      drain: async () => {
        this.standbys.delete(standby);
        await Promise.all(standby.subscriptions.map((subscription) => subscription.drain()));
      },
    };
  }

  followServer(server: string): void {
    if (this.network.knowsRemoteStandbys || server === this.followedServer) return;
    this.followedServer = server;
    this.endpoint.process.clock.after(moveMs, () => {
      this.server = server;
      for (const standby of this.standbys) {
        const previous = standby.subscriptions.at(-1);
        standby.subscriptions.push(standby.join());
        this.endpoint.process.clock.after(lingerMs - moveMs, () => void previous?.drain());
      }
    });
  }

  isStandbyFor(server: string): boolean {
    const { network, endpoint } = this;
    if (this.problem !== undefined || !network.isReachable(this.server, endpoint.name)) return false;
    return network.knowsRemoteStandbys || server === this.server;
  }

  onStandbyLost(listener: () => void): void {
    this.endpoint.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && !isConnected) listener();
    });
  }

  async flush(): Promise<void> {}

  async close(): Promise<void> {
    this.isClosed = true;
    for (const { subscriptions } of this.standbys) for (const subscription of subscriptions) subscription.unsubscribe();
    this.standbys.clear();
  }
}
