/**
 * A nats-server that several processes share. It learns of other servers' subscriptions through the routes that carry
 * the messages, so it keeps stale interest behind a silent route until that is dropped.
 *
 * A message crosses at most one route, unless its queue member has left meanwhile (tests/conformance/queue-groups.test.ts).
 */
import { emptyBytes } from '../../../../src/base/index.js';
import type { ServerInfo } from '../../../../src/protocol/transport/connections/connection.js';
import type { Lane } from '../../../../src/protocol/transport/index.js';
import { matches } from '../../../support/fakes/local-bus.js';
import type { SimListener, SimMessage } from '../network.js';
import { type PathCondition, Pipe } from './pipe.js';
import type { SharedNetwork } from './shared-network.js';

export type Envelope = {
  /** The publishing process. */
  readonly from: string;
  readonly sentAtMs: number;
  readonly lane: Lane;
  /** The subject that selects the subscribers. A leaf connection may show them another. */
  readonly subject: string;
  readonly message: SimMessage;
};

/** What a server sends to one of its connections. */
export type ServerClient = {
  sendMessage(listener: SimListener, message: SimMessage): void;
  sendInterest(subject: string, hasSubscriber: boolean): void;
  sendLameDuck(): void;
  sendClose(): void;
};

/** One subscription on one connection. */
export type Interest = { readonly listener: SimListener; readonly subject: string; readonly client: ServerClient };

type RouteEnd = { readonly peer: SimServer; readonly output: Pipe; readonly input: Pipe };

const hasWildcard = ({ listener: { pattern } }: Interest): boolean => pattern.includes('*') || pattern.includes('>');

export class SimServer {
  state: 'up' | 'lameDuck' | 'down' = 'up';
  /** Applies to all that the server reads. A frozen server reads nothing. */
  readonly input: PathCondition = { isStalled: false, delayMs: 0 };
  private startCount = 1;
  private readonly clients = new Set<ServerClient>();
  private readonly routes = new Map<SimServer, RouteEnd>();
  private readonly paths = new Map<SimServer, PathCondition>();
  /** All known subscriptions, each with its server. */
  private readonly interests = new Map<Interest, SimServer>();
  private readonly bySubject = new Map<string, Interest[]>();
  private readonly wildcards = new Set<Interest>();
  private readonly wildcardCache = new Map<string, readonly Interest[]>();

  constructor(
    private readonly network: SharedNetwork,
    readonly name: string,
  ) {}

  get id(): string {
    return `${this.name}-${this.startCount}`;
  }

  get info(): ServerInfo {
    const version = this.network.knowsRemoteStandbys ? '2.11.0' : '2.9.0';
    return { server_id: this.id, cluster: 'sim', version, max_payload: this.network.maxPayloadBytes };
  }

  /** The network from this server to the peer. */
  pathTo(peer: SimServer): PathCondition {
    const path = this.paths.get(peer) ?? { isStalled: false, delayMs: 0 };
    this.paths.set(peer, path);
    return path;
  }

  /** Whether a client of this server gets responses from a client of the peer. */
  reaches(peer: SimServer): boolean {
    if ([this, peer].some(({ state, input }) => state === 'down' || input.isStalled)) return false;
    return peer === this || (this.routes.has(peer) && !this.pathTo(peer).isStalled && !peer.pathTo(this).isStalled);
  }

  connectRoute(peer: SimServer): void {
    if (this.routes.has(peer)) return;
    const output = new Pipe(this.network.world, [this.pathTo(peer), peer.input]);
    const input = new Pipe(this.network.world, [peer.pathTo(this), this.input]);
    this.openRouteEnd({ peer, output, input });
    peer.openRouteEnd({ peer: this, output: input, input: output });
  }

  private openRouteEnd(route: RouteEnd): void {
    this.routes.set(route.peer, route);
    for (const [interest, server] of this.interests)
      if (server === this) route.output.send(() => route.peer.subscribe(interest, this));
  }

  dropRoute(peer: SimServer): void {
    this.closeRouteEnd(peer);
    peer.closeRouteEnd(this);
  }

  /** A frozen server first reads what has waited in its socket. */
  private closeRouteEnd(peer: SimServer): void {
    const input = this.routes.get(peer)?.input;
    const close = (): void => {
      input?.close();
      this.routes.delete(peer);
      for (const [interest, server] of this.interests) if (server === peer) this.unsubscribe(interest);
    };
    if (this.input.isStalled) input?.send(close);
    else close();
  }

  enterLameDuckMode(): void {
    this.state = 'lameDuck';
    for (const client of this.clients) client.sendLameDuck();
  }

  kill(): void {
    this.state = 'down';
    for (const client of this.clients) client.sendClose();
    this.clients.clear();
    for (const peer of this.routes.keys()) this.dropRoute(peer);
    for (const interest of this.interests.keys()) this.unsubscribe(interest);
  }

  restart(): void {
    this.kill();
    this.state = 'up';
    this.startCount++;
  }

  accept(client: ServerClient): void {
    this.clients.add(client);
    for (const subject of this.bySubject.keys()) client.sendInterest(subject, true);
  }

  disconnect(client: ServerClient): void {
    this.clients.delete(client);
    for (const interest of this.interests.keys()) if (interest.client === client) this.unsubscribe(interest);
  }

  subscribe(interest: Interest, server: SimServer = this): void {
    this.interests.set(interest, server);
    this.updateIndex(interest, true);
    if (server !== this) return;
    for (const { peer, output } of this.routes.values()) output.send(() => peer.subscribe(interest, this));
  }

  unsubscribe(interest: Interest): void {
    const server = this.interests.get(interest);
    this.interests.delete(interest);
    this.updateIndex(interest, false);
    if (server !== this) return;
    for (const { peer, output } of this.routes.values()) output.send(() => peer.unsubscribe(interest));
  }

  private updateIndex(interest: Interest, isAdded: boolean): void {
    if (hasWildcard(interest)) {
      if (isAdded) this.wildcards.add(interest);
      else this.wildcards.delete(interest);
      this.wildcardCache.clear();
    }
    const { subject } = interest;
    const others = this.bySubject.get(subject)?.filter((other) => other !== interest) ?? [];
    if (isAdded || others.length > 0) this.bySubject.set(subject, isAdded ? [...others, interest] : others);
    else this.bySubject.delete(subject);
    if (others.length === 0) for (const client of this.clients) client.sendInterest(subject, isAdded);
  }

  private interestsIn(subject: string): readonly Interest[] {
    let wildcards = this.wildcardCache.get(subject);
    if (wildcards === undefined) {
      const tokens = subject.split('.');
      wildcards = [...this.wildcards].filter(
        (interest) => interest.subject !== subject && matches(interest.listener.pattern, tokens),
      );
      this.wildcardCache.set(subject, wildcards);
    }
    return this.bySubject.get(subject)?.concat(wildcards) ?? wildcards;
  }

  publish(sender: ServerClient, envelope: Envelope): void {
    const { replyTo } = envelope.message;
    if (this.distribute(envelope) || replyTo === undefined) return;
    const status = {
      subject: replyTo,
      payload: emptyBytes,
      replyTo: undefined,
      headers: undefined,
      noResponders: true,
    };
    const inbox = this.interestsIn(replyTo).find(({ client }) => client === sender);
    if (inbox !== undefined) sender.sendMessage(inbox.listener, status);
  }

  /** A message from a route names the queue groups that it is for. Returns whether the message had a recipient. */
  private distribute(envelope: Envelope, routedQueues?: readonly string[]): boolean {
    const { network, interests } = this;
    const { from, lane, subject, message } = envelope;
    const known = this.interestsIn(subject).filter(({ listener }) => network.hasRoute(from, listener.owner.name));
    network.onServerRead(envelope);
    const isRouted = routedQueues !== undefined;
    const recipients = known.filter(
      (interest) => interest.listener.queue === undefined && (!isRouted || interests.get(interest) === this),
    );
    for (const queue of routedQueues ?? new Set(known.flatMap(({ listener }) => listener.queue ?? []))) {
      const members = known.filter(({ listener }) => listener.queue === queue);
      if (members.length > 0) recipients.push(this.chooseMember(members, isRouted));
    }
    for (const { peer, output } of this.routes.values()) {
      const remote = recipients.filter((interest) => interests.get(interest) === peer);
      if (remote.length === 0) continue;
      const queues = remote.flatMap(({ listener }) => listener.queue ?? []);
      output.send(() => peer.distribute(envelope, queues));
    }
    for (const { listener, client } of recipients.filter((interest) => interests.get(interest) === this)) {
      const to = listener.owner.name;
      if (network.intercept({ from, to, lane, message }) && !network.isLinkCut(from, to))
        client.sendMessage(listener, message);
    }
    return recipients.length > 0;
  }

  private chooseMember(members: readonly Interest[], isRouted: boolean): Interest {
    const candidates = isRouted ? members.filter((member) => this.interests.get(member) === this) : members;
    if (candidates.length === 0) return this.network.world.pick(members);
    const listeners = candidates.map(({ listener }) => listener);
    return candidates[listeners.indexOf(this.network.chooseMember(this.name, listeners))] as Interest;
  }
}
