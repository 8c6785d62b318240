/**
 * Standby subscriptions, on a leaf connection of their own. It moves with the receiver, which must not interrupt the
 * deliveries to JetStream clients.
 *
 * Invariants:
 * 1. A connection gets subscriptions only after its self-test, and only at a server behind the followed one.
 * 2. A move leaves no gap: the former connection is drained after the next one has subscribed.
 * 3. A subject that the server would not deliver is not subscribed to. Other servers would still send its messages
 *    there, and clients would time out instead of getting "no responders".
 */
import { randomBytes } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { isRingraftError, pauseUnlessAborted, RingraftError, systemClock } from '../../base/index.js';
import type { Bus, BusSubscription } from './bus.js';
import type { ServerInfo } from './connection.js';
import { LeafQueues, type QueueMember } from './leaf-queues.js';
import { isConnection } from './nats-dial.js';
import { attemptMsOf } from './nats-lane.js';
import type { NatsOptions } from './nats-options.js';
import { endWhenSilent } from './pings.js';
import { type PooledServer, ServerPool } from './server-pool.js';
import { fitness, fitnessAmong, isJetStreamDefault, knowsRemoteStandbys, permits } from './standby-rules.js';
import { testDefaultSubjects, testStandby } from './standby-test.js';
import type { WireConnection } from './wire-connection.js';
import { dialWire } from './wire-dial.js';

/** The pause grows slowly, because behind a load balancer it takes several attempts to reach one server. */
const retry = { firstMs: 50, factor: 1.5, maxMs: 30_000 };
/** The time for the other servers to learn of the subscriptions that replace those of a former connection. */
const overlapMs = 100;
const noServer =
  "the standby has no leaf connection to the receiver's nats-server: if this persists, jetstreamLeafServers must name that server or, " +
  'from nats-server 2.10.23 on, another of its cluster';

type Link = {
  readonly info: ServerInfo;
  readonly queues: LeafQueues;
  defaultSubjects: 'untested' | 'testing' | 'delivered' | 'denied';
};

function whyDenied({ info, defaultSubjects }: Link, { subject }: QueueMember): string | undefined {
  if (!permits(subject, info.import)) return `NATS does not permit the leaf connection to subscribe to ${subject}`;
  if (!isJetStreamDefault(subject) || defaultSubjects === 'delivered') return undefined;
  if (defaultSubjects !== 'denied') return `the leaf connection is being tested for ${subject}`;
  return `NATS does not send ${subject} to leaf connections: set default_js_domain: { "${info.remote_account}": "" }`;
}

export class StandbyLink {
  readonly lossListeners: (() => void)[] = [];
  private readonly members = new Set<QueueMember>();
  /** All open connections: the current one, those under test, and former ones. */
  private readonly links = new Set<Link>();
  /** The addresses of the servers from before 2.10.23. */
  private readonly oldServers = new Set<PooledServer>();
  private current: Link | undefined;
  private followed: string | undefined;
  private failure: string | undefined;
  private readonly closing = new AbortController();
  /** Aborted and replaced when a new attempt is promising. Undefined until the link is first used. */
  private round: AbortController | undefined;

  constructor(
    private readonly options: NatsOptions,
    private readonly bus: Bus,
  ) {
    setMaxListeners(0, this.closing.signal);
  }

  get problem(): string | undefined {
    if (this.current !== undefined) return undefined;
    const [old] = this.oldServers;
    if (old === undefined || !this.followed?.includes('@')) return this.failure ?? noServer;
    return `NATS has servers from both before and after 2.10.23: upgrade ${old.shown}`;
  }

  subscribe(member: QueueMember): BusSubscription {
    this.start();
    this.members.add(member);
    this.join(member);
    const denial = (): string | undefined => this.current && whyDenied(this.current, member);
    return {
      get refusal() {
        const why = denial();
        return why === undefined
          ? undefined
          : new RingraftError('DENIED', why, { fields: { subject: member.subject } });
      },
      unsubscribe: () => {
        this.members.delete(member);
        for (const { queues } of this.links) queues.remove(member);
      },
      drain: async () => {
        this.members.delete(member);
        await Promise.all([...this.links].map(({ queues }) => queues.drain(member)));
      },
    };
  }

  follow(server: string): void {
    if (server === this.followed) return;
    this.followed = server;
    this.failure = undefined;
    if (this.fitnessAt(this.current?.info) === fitness.none) this.replace(undefined);
    if (this.round === undefined) this.start();
    else this.retryNow();
  }

  standsBehind(server: string): boolean {
    this.start();
    return this.fitnessAt(this.current?.info, server) !== fitness.none;
  }

  private start(): void {
    if (this.round !== undefined) return;
    this.retryNow();
    this.bus.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && isConnected) this.retryNow();
    });
    // Each address has its own loop, so that a frozen server delays no other.
    for (const server of new ServerPool(this.options.servers).all) void this.keepTrying(server);
  }

  private retryNow(): void {
    this.round?.abort();
    this.round = new AbortController();
    setMaxListeners(0, this.round.signal);
  }

  private fitnessAt(info: ServerInfo | undefined, receiver = this.followed): number {
    return info === undefined ? fitness.none : fitnessAmong(this.oldServers.size > 0, info, receiver);
  }

  private noteVersion(server: PooledServer, info: ServerInfo): void {
    if (knowsRemoteStandbys(info)) this.oldServers.delete(server);
    else this.oldServers.add(server);
    if (this.current === undefined || this.fitnessAt(this.current?.info) !== fitness.none) return;
    this.replace(undefined);
    this.retryNow();
    for (const listener of this.lossListeners) listener();
  }

  private isBetter(info: ServerInfo): boolean {
    return !this.closing.signal.aborted && this.fitnessAt(info) > this.fitnessAt(this.current?.info);
  }

  private async keepTrying(server: PooledServer): Promise<void> {
    for (let delayMs = retry.firstMs; !this.closing.signal.aborted; ) {
      const { signal } = this.round as AbortController;
      if (this.fitnessAt(this.current?.info) < fitness.best) {
        const link = await this.dial(server);
        if (link !== undefined) await this.consider(link);
      }
      await pauseUnlessAborted(systemClock, delayMs, signal);
      delayMs = signal.aborted ? retry.firstMs : Math.min(delayMs * retry.factor, retry.maxMs);
    }
  }

  private async dial(server: PooledServer): Promise<Link | undefined> {
    // A server closes a leaf connection when another one with its name arrives.
    const options = { ...this.options, name: `${this.options.name} standby ${randomBytes(4).toString('hex')}` };
    let isWanted = false;
    const accepts = (info: ServerInfo): boolean => {
      this.noteVersion(server, info);
      isWanted = this.isBetter(info);
      return isWanted;
    };
    const limits = { timeoutMs: attemptMsOf(options), signal: this.closing.signal };
    try {
      const attempt = await dialWire(server, options, {
        ...limits,
        lane: 'client',
        isLeaf: true,
        namesCluster: true,
        accepts,
      });
      if (isConnection(attempt)) return this.open(attempt);
      if (isWanted) this.failure = attempt.what.replace('PLACES', () => server.shown);
    } catch (error) {
      // Certificate and key files may be missing briefly while they are renewed.
      if (!isRingraftError(error)) throw error;
      this.failure = error.message;
    }
    return undefined;
  }

  private open(connection: WireConnection): Link {
    const info = connection.info as ServerInfo;
    const link: Link = { queues: new LeafQueues(connection), info, defaultSubjects: 'untested' };
    let isRefused = false;
    // After an error, such as too many subscriptions, it is unknown which subscriptions the server has.
    const onError = (text: string): void => {
      this.failure = `NATS reports on the standby's leaf connection: ${text}`;
      isRefused = !/stale connection/i.test(text);
      connection.destroy();
    };
    connection.events = { onInfo: () => {}, onError, onViolation: ({ subject }) => onError(`${subject} is denied`) };
    this.links.add(link);
    void endWhenSilent(connection);
    void connection.closed.then(() => {
      this.links.delete(link);
      if (link !== this.current) return;
      this.current = undefined;
      if (!isRefused) this.retryNow();
      for (const listener of this.lossListeners) listener();
    });
    return link;
  }

  /** Tests a new connection, and moves to it if it is still better than the current one. */
  private async consider(link: Link): Promise<void> {
    const { connection } = link.queues;
    const isWanted = (): boolean => !connection.isClosed && this.isBetter(link.info);
    const isBehindSelf = this.fitnessAt(link.info, this.bus.serverOf?.('client') ?? '') !== fitness.none;
    const problem = isWanted() ? await testStandby(link.queues, this.bus, isBehindSelf) : undefined;
    const needsDefault = [...this.members].some(({ subject }) => isJetStreamDefault(subject));
    if (problem === undefined && needsDefault && isWanted()) await this.probe(link);
    if (isWanted()) this.failure = problem;
    if (problem === undefined && isWanted()) this.replace(link);
    else connection.destroy();
  }

  private async probe(link: Link): Promise<void> {
    link.defaultSubjects = 'testing';
    const isDelivered = await testDefaultSubjects(link.queues, this.bus);
    if (isDelivered === undefined) link.queues.connection.destroy();
    else link.defaultSubjects = isDelivered ? 'delivered' : 'denied';
    if (link === this.current) for (const member of this.members) this.join(member);
  }

  private join(member: QueueMember): void {
    const link = this.current;
    if (link === undefined) return;
    if (whyDenied(link, member) === undefined) link.queues.add(member);
    else if (link.defaultSubjects === 'untested' && isJetStreamDefault(member.subject)) void this.probe(link);
  }

  private replace(next: Link | undefined): void {
    const former = this.current;
    this.current = next;
    for (const member of this.members) this.join(member);
    if (former !== undefined) void this.retire(former, next);
  }

  private async retire(former: Link, next: Link | undefined): Promise<void> {
    await next?.queues.connection.flush();
    await pauseUnlessAborted(systemClock, overlapMs, this.closing.signal);
    await former.queues.close();
  }

  async close(): Promise<void> {
    this.closing.abort();
    this.round?.abort();
    this.current = undefined;
    await Promise.all([...this.links].map(({ queues }) => queues.close()));
  }
}
