/**
 * A node's leaf connection on the simulated network. It fails with the node's other connections, and learns of
 * subscribers late, as a real one does.
 */
import type { Timer } from '../../src/base/index.js';
import type { LeafPort, PublishOptions } from '../../src/protocol/transport/index.js';
import type { Endpoint, Network } from './network.js';

const announceEveryMs = 20;
/** No consumer waits this long for a subscriber. */
const forgetAfterMs = 6000;

export class SimLeaf implements LeafPort {
  onChange: LeafPort['onChange'] = () => {};
  /** What the server has announced, for the subjects that the node has asked about. */
  private readonly interest = new Map<string, { hasSubscriber: boolean; sinceMs: number }>();
  private timer: Timer | undefined;
  private isClosed = false;

  constructor(
    private readonly network: Network,
    private readonly endpoint: Endpoint,
  ) {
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

  async flush(): Promise<void> {}

  async close(): Promise<void> {
    this.isClosed = true;
  }
}
