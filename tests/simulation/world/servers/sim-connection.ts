/** A process's connection to a shared server. Its times are those of the product's connections. */
import { pause } from '../../../../src/base/index.js';
import type { ServerInfo } from '../../../../src/protocol/transport/connections/connection.js';
import type { Lane, PublishOptions, WatchedConnection } from '../../../../src/protocol/transport/index.js';
import type { SimListener, SimMessage } from '../network.js';
import { Pipe } from './pipe.js';
import type { SharedEndpoint } from './shared-network.js';
import type { Interest, ServerClient, SimServer } from './sim-server.js';

const dialTimeoutMs = 5000;
const pingIntervalMs = 1000;
const maxSilentPings = 2;

/** A subscription before it is at any server. */
export type UnboundListener = Omit<SimListener, 'server'>;

export class SimConnection implements WatchedConnection, ServerClient {
  reads = 0;
  isClosed = false;
  onClosed = (): void => {};
  onLameDuck = (): void => {};
  readonly info: ServerInfo;
  /** On a leaf connection: the subjects that the server has announced. */
  readonly subscribedSubjects = new Set<string>();
  private readonly output: Pipe;
  private readonly input: Pipe;
  private readonly interests = new Map<UnboundListener, Interest>();
  private readonly pendingPings: ((isAnswered: boolean) => void)[] = [];

  /** With `onInterest`, it is a leaf connection. */
  constructor(
    private readonly owner: SharedEndpoint,
    readonly server: SimServer,
    private readonly onInterest?: (subject: string) => void,
  ) {
    this.info = server.info;
    this.output = new Pipe(owner.world, [server.input]);
    this.input = new Pipe(owner.world, [], () => owner.process.isPaused);
    owner.connections.add(this);
    if (server.state === 'up') server.accept(this);
    else this.sendClose();
  }

  /** Waits for the server's greeting and for the login. Resolves with whether both have succeeded. */
  async logIn(): Promise<boolean> {
    const timer = this.owner.process.clock.after(dialTimeoutMs, () => this.destroy());
    await this.flush();
    await this.flush();
    timer.cancel();
    if (this.server.state !== 'up') this.destroy();
    void this.closeWhenSilent();
    return !this.isClosed;
  }

  async closeWhenSilent(): Promise<void> {
    for (let silentPings = 0; !this.isClosed;) {
      const { reads } = this;
      void this.flush();
      await pause(this.owner.process.clock, pingIntervalMs);
      silentPings = this.reads === reads ? silentPings + 1 : 0;
      if (silentPings >= maxSilentPings) this.destroy();
    }
  }

  subscribe(unbound: UnboundListener): void {
    const handler: SimListener['handler'] = (message) => {
      if (this.interests.has(unbound)) unbound.handler(message);
    };
    const listener = { ...unbound, handler, server: this.server.name };
    const interest = { listener, subject: listener.pattern.join('.'), client: this };
    this.interests.set(unbound, interest);
    this.write(() => this.server.subscribe(interest));
  }

  unsubscribe(listener: UnboundListener): void {
    this.endInterest(listener);
    this.interests.delete(listener);
  }

  async drain(listener: UnboundListener): Promise<void> {
    if (!this.interests.has(listener)) return;
    this.endInterest(listener);
    await this.flush();
    this.interests.delete(listener);
  }

  private endInterest(listener: UnboundListener): void {
    const interest = this.interests.get(listener);
    if (interest !== undefined) this.write(() => this.server.unsubscribe(interest));
  }

  publish(lane: Lane, subject: string, payload: Buffer, options: PublishOptions = {}, shownSubject = subject): void {
    const { replyTo, headers, status } = options;
    const message = {
      subject: shownSubject,
      payload,
      replyTo,
      headers,
      noResponders: false,
      ...(status && { status }),
    };
    const envelope = { from: this.owner.name, sentAtMs: this.owner.world.nowMs, lane, subject, message };
    this.write(() => this.server.publish(this, envelope));
  }

  /** Resolves with whether the server has responded. */
  flush(): Promise<boolean> {
    if (this.isClosed) return Promise.resolve(false);
    this.write(() => this.read(() => this.pendingPings.shift()?.(true)));
    return new Promise((resolve) => this.pendingPings.push(resolve));
  }

  async close(): Promise<void> {
    for (const listener of this.interests.keys()) this.endInterest(listener);
    await this.flush();
    this.destroy();
  }

  /** The server still reads what was sent before. */
  destroy(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.owner.connections.delete(this);
    this.input.close();
    this.output.send(() => this.server.disconnect(this));
    this.owner.process.schedule(0, () => {
      this.onClosed();
      for (const settle of this.pendingPings.splice(0)) settle(false);
    });
  }

  private write(action: () => void): void {
    if (!this.isClosed && !this.owner.process.isDead) this.output.send(action);
  }

  private read(action: () => void): void {
    this.input.send(() => {
      this.reads++;
      this.owner.process.run(action);
    });
  }

  sendMessage({ handler }: SimListener, message: SimMessage): void {
    this.read(() => {
      this.owner.world.addToDigest(message.payload.length);
      handler({ ...message, payload: Buffer.from(message.payload) });
    });
  }

  sendInterest(subject: string, hasSubscriber: boolean): void {
    if (this.onInterest === undefined) return;
    this.read(() => {
      if (hasSubscriber) this.subscribedSubjects.add(subject);
      else this.subscribedSubjects.delete(subject);
      this.onInterest?.(subject);
    });
  }

  sendLameDuck(): void {
    this.read(() => this.onLameDuck());
  }

  sendClose(): void {
    this.output.close();
    this.input.send(() => this.destroy());
  }
}
