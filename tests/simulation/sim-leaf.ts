/**
 * A node's leaf connection on the simulated network. It fails with the node's other connections, and learns of
 * subscribers late, as a real one does.
 */
import type { Timer } from '../../src/base/index.js';
import type { BusMessage, BusSubscription, LeafPort, PublishOptions } from '../../src/protocol/transport/index.js';
import type { Endpoint, Network } from './network.js';

const announceEveryMs = 20;
/** No consumer waits this long for a subscriber. */
const forgetAfterMs = 6000;
/** The time to connect to another server and to pass the self-test there. */
const moveMs = 30;
/** How long the subscriptions stay at the former server. */
const lingerMs = 100;

type Standby = { readonly join: () => BusSubscription; readonly joined: BusSubscription[] };

export class SimLeaf implements LeafPort {
  onChange: LeafPort['onChange'] = () => {};
  /** What the server has announced, for the subjects that the node has asked about. */
  private readonly interest = new Map<string, { hasSubscriber: boolean; sinceMs: number }>();
  private timer: Timer | undefined;
  private isClosed = false;
  private readonly standbys = new Set<Standby>();
  /** The process at whose server the standbys subscribe. */
  private server: string;
  private followed: string | undefined;

  constructor(
    private readonly network: Network,
    private readonly endpoint: Endpoint,
  ) {
    this.server = endpoint.name;
    endpoint.onConnectionChange((lane) => {
      if (lane === 'client') this.onChange(undefined);
    });
  }

  get problem(): string | undefined {
    return this.endpoint.connected && !this.isClosed ? undefined : 'no leaf connection';
  }

  reaches(subject: string): boolean {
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
    this.timer = endpoint.life.clock.after(announceEveryMs, () => {
      this.timer = undefined;
      const { nowMs } = network.world;
      for (const [subject, known] of interest) {
        const hasSubscriber = network.hasSubscriber(endpoint.name, subject);
        if (hasSubscriber !== known.hasSubscriber) {
          interest.set(subject, { hasSubscriber, sinceMs: nowMs });
          this.onChange(subject);
        } else if (!hasSubscriber && nowMs - known.sinceMs > forgetAfterMs) interest.delete(subject);
      }
      if (interest.size > 0) this.announceLater();
    });
  }

  publish(subject: string, payload: Buffer, options: PublishOptions): boolean {
    const { network, endpoint } = this;
    if (payload.length > this.network.maxPayloadBytes) return false;
    if (this.problem !== undefined || endpoint.life.isDead) return true;
    // nats-server shows the subscriber the subject that follows the `@` of an acknowledgement subject.
    const [, replyTo, shownSubject] = /^(\$JS\.ACK\..*)@(.*)$/.exec(options.replyTo ?? '') ?? [];
    network.publish(endpoint, 'client', subject, payload, { ...options, ...(replyTo && { replyTo }) }, shownSubject);
    return true;
  }

  subscribe(subject: string, queue: string, handler: (message: BusMessage) => void): BusSubscription {
    const member = { owner: this.endpoint, pattern: subject.split('.'), handler, queue, weight: 1, isStandby: true };
    const join = () => this.network.subscribe({ ...member, lane: 'client', server: this.server });
    const standby = { join, joined: [join()] };
    this.standbys.add(standby);
    return {
      unsubscribe: () => {
        this.standbys.delete(standby);
        for (const one of standby.joined) one.unsubscribe();
      },
      drain: async () => {
        this.standbys.delete(standby);
        await Promise.all(standby.joined.map((one) => one.drain()));
      },
    };
  }

  follow(server: string): void {
    if (this.network.knowsRemoteStandbys || server === this.followed) return;
    this.followed = server;
    this.endpoint.life.clock.after(moveMs, () => {
      this.server = server;
      for (const standby of this.standbys) {
        const former = standby.joined.at(-1);
        standby.joined.push(standby.join());
        this.endpoint.life.clock.after(lingerMs - moveMs, () => void former?.drain());
      }
    });
  }

  standsBehind(server: string): boolean {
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
    for (const { joined } of this.standbys) for (const one of joined) one.unsubscribe();
    this.standbys.clear();
  }
}
