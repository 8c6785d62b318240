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
import {
  Backoff,
  type Clock,
  isRingraftError,
  pauseUnlessAborted,
  RingraftError,
  systemClock,
} from '../../../base/index.js';
import type { Bus, BusSubscription } from '../bus.js';
import type { ServerInfo } from '../connections/connection.js';
import { isConnection } from '../connections/nats-dial.js';
import { closeWhenSilent } from '../connections/pings.js';
import { attemptTimeoutMsOf } from '../lanes/nats-lane.js';
import { type PooledServer, ServerPool } from '../lanes/server-pool.js';
import type { NatsOptions } from '../nats-options.js';
import type { WireConnection } from '../wire-client/wire-connection.js';
import { dialWire } from '../wire-client/wire-dial.js';
import { type LeafQueueSubscription, LeafQueues } from './leaf-queues.js';
import {
  fitnessWithOldServers,
  isDefaultJetStreamSubject,
  permitsSubject,
  standbyFitness,
  supportsRemoteStandbys,
} from './standby-rules.js';
import { testDefaultSubjects, testStandby } from './standby-self-test.js';

/** The pause grows slowly, because behind a load balancer it takes several attempts to reach one server. */
const retryBackoff = { firstMs: 50, factor: 1.5, maxMs: 30_000 };
/** The pause after a login that led to no standby. Each login makes the server list all subscriptions of the account. */
const loginBackoff = new Backoff(2000, retryBackoff.maxMs);
/** The time for the other servers to learn of the subscriptions that replace those of a former connection. */
const overlapMs = 100;
const noServerProblem =
  "the standby has no leaf connection to the receiver's nats-server: if this persists, jetstreamLeafServers must name that server or, " +
  'from nats-server 2.10.23 on, another of its cluster';

type StandbyConnection = {
  readonly info: ServerInfo;
  readonly queues: LeafQueues;
  defaultSubjects: 'untested' | 'testing' | 'delivered' | 'denied';
};

function denialReason(
  { info, defaultSubjects }: StandbyConnection,
  { subject }: LeafQueueSubscription,
): string | undefined {
  if (!permitsSubject(subject, info.import))
    return `NATS does not permit the leaf connection to subscribe to ${subject}`;
  if (!isDefaultJetStreamSubject(subject) || defaultSubjects === 'delivered') return undefined;
  if (defaultSubjects !== 'denied') return `the leaf connection is being tested for ${subject}`;
  return `NATS does not send ${subject} to leaf connections: set default_js_domain: { "${info.remote_account}": "" }`;
}

export class StandbyLink {
  readonly lossListeners: (() => void)[] = [];
  private readonly queueSubscriptions = new Set<LeafQueueSubscription>();
  /** All open connections: the current one, those under test, and former ones. */
  private readonly links = new Set<StandbyConnection>();
  /** The addresses of the servers from before 2.10.23. */
  private readonly oldServers = new Set<PooledServer>();
  private currentLink: StandbyConnection | undefined;
  private followedServer: string | undefined;
  private lastFailure: string | undefined;
  private readonly closeController = new AbortController();
  /** Aborted and replaced when a new attempt is promising. Undefined until the link is first used. */
  private retryController: AbortController | undefined;

  constructor(
    private readonly options: NatsOptions,
    private readonly bus: Bus,
    private readonly clock: Clock = systemClock,
  ) {
    setMaxListeners(0, this.closeController.signal);
  }

  get problem(): string | undefined {
    if (this.currentLink !== undefined) return undefined;
    const [oldServer] = this.oldServers;
    if (oldServer === undefined || !this.followedServer?.includes('@')) return this.lastFailure ?? noServerProblem;
    return `NATS has servers from both before and after 2.10.23: upgrade ${oldServer.shown}`;
  }

  subscribe(subscription: LeafQueueSubscription): BusSubscription {
    this.start();
    this.queueSubscriptions.add(subscription);
    this.addQueueSubscription(subscription);
    const currentDenial = (): string | undefined => this.currentLink && denialReason(this.currentLink, subscription);
    return {
      get refusal() {
        const reason = currentDenial();
        return reason === undefined
          ? undefined
          : new RingraftError('DENIED', reason, { fields: { subject: subscription.subject } });
      },
      unsubscribe: () => {
        this.queueSubscriptions.delete(subscription);
        for (const { queues } of this.links) queues.remove(subscription);
      },
      drain: async () => {
        this.queueSubscriptions.delete(subscription);
        await Promise.all([...this.links].map(({ queues }) => queues.drain(subscription)));
      },
    };
  }

  followServer(server: string): void {
    if (server === this.followedServer) return;
    this.followedServer = server;
    this.lastFailure = undefined;
    if (this.standbyFitnessAt(this.currentLink?.info) === standbyFitness.none) this.switchLink(undefined);
    if (this.retryController === undefined) this.start();
    else this.retryNow();
  }

  isStandbyFor(server: string): boolean {
    this.start();
    return this.standbyFitnessAt(this.currentLink?.info, server) !== standbyFitness.none;
  }

  private start(): void {
    if (this.retryController !== undefined) return;
    this.retryNow();
    this.bus.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && isConnected) this.retryNow();
    });
    // Each address has its own loop, so that a frozen server delays no other.
    for (const server of new ServerPool(this.options.servers).all) void this.dialLoop(server);
  }

  private retryNow(): void {
    this.retryController?.abort();
    this.retryController = new AbortController();
    setMaxListeners(0, this.retryController.signal);
  }

  private standbyFitnessAt(info: ServerInfo | undefined, receiver = this.followedServer): number {
    return info === undefined ? standbyFitness.none : fitnessWithOldServers(this.oldServers.size > 0, info, receiver);
  }

  private recordServerVersion(server: PooledServer, info: ServerInfo): void {
    if (supportsRemoteStandbys(info)) this.oldServers.delete(server);
    else this.oldServers.add(server);
    if (this.currentLink === undefined || this.standbyFitnessAt(this.currentLink?.info) !== standbyFitness.none) return;
    this.switchLink(undefined);
    this.retryNow();
    for (const listener of this.lossListeners) listener();
  }

  private isBetterThanCurrent(info: ServerInfo): boolean {
    return (
      !this.closeController.signal.aborted &&
      this.standbyFitnessAt(info) > this.standbyFitnessAt(this.currentLink?.info)
    );
  }

  private async dialLoop(server: PooledServer): Promise<void> {
    let wastedLogins = 0;
    for (let delayMs = retryBackoff.firstMs; !this.closeController.signal.aborted;) {
      const { signal } = this.retryController as AbortController;
      const canImprove = this.standbyFitnessAt(this.currentLink?.info) < standbyFitness.best;
      const link = canImprove ? await this.dial(server) : undefined;
      if (typeof link === 'object') await this.testAndAdopt(link);
      const isLoginWasted = link !== undefined && link !== this.currentLink;
      await pauseUnlessAborted(this.clock, isLoginWasted ? loginBackoff.delayMs(wastedLogins++) : delayMs, signal);
      if (signal.aborted) wastedLogins = 0;
      delayMs = signal.aborted ? retryBackoff.firstMs : Math.min(delayMs * retryBackoff.factor, retryBackoff.maxMs);
    }
  }

  /** Resolves with undefined if the attempt ended before the login. */
  private async dial(server: PooledServer): Promise<StandbyConnection | 'loginFailed' | undefined> {
    // A server closes a leaf connection when another one with its name arrives.
    const options = { ...this.options, name: `${this.options.name} standby ${randomBytes(4).toString('hex')}` };
    let isBetterServer = false;
    const acceptsServer = (info: ServerInfo): boolean => {
      this.recordServerVersion(server, info);
      isBetterServer = this.isBetterThanCurrent(info);
      return isBetterServer;
    };
    const dialLimits = { timeoutMs: attemptTimeoutMsOf(options), signal: this.closeController.signal };
    try {
      const attempt = await dialWire(server, options, {
        ...dialLimits,
        lane: 'client',
        isLeaf: true,
        sendsOriginCluster: true,
        acceptsServer,
      });
      if (isConnection(attempt)) return this.createLink(attempt);
      if (isBetterServer) this.lastFailure = attempt.messageTemplate.replace('PLACES', () => server.shown);
    } catch (error) {
      // Certificate and key files may be missing briefly while they are renewed.
      if (!isRingraftError(error)) throw error;
      this.lastFailure = error.message;
    }
    return isBetterServer ? 'loginFailed' : undefined;
  }

  private createLink(connection: WireConnection): StandbyConnection {
    const info = connection.info as ServerInfo;
    const link: StandbyConnection = { queues: new LeafQueues(connection), info, defaultSubjects: 'untested' };
    let isRefused = false;
    // After an error, such as too many subscriptions, it is unknown which subscriptions the server has.
    const onError = (text: string): void => {
      this.lastFailure = `NATS reports on the standby's leaf connection: ${text}`;
      isRefused = !/stale connection/i.test(text);
      connection.destroy();
    };
    connection.events = { onInfo: () => {}, onError, onViolation: ({ subject }) => onError(`${subject} is denied`) };
    this.links.add(link);
    void closeWhenSilent(connection);
    void connection.closed.then(() => {
      this.links.delete(link);
      if (link !== this.currentLink) return;
      this.currentLink = undefined;
      if (!isRefused) this.retryNow();
      for (const listener of this.lossListeners) listener();
    });
    return link;
  }

  /** Tests a new connection, and moves to it if it is still better than the current one. */
  private async testAndAdopt(link: StandbyConnection): Promise<void> {
    const { connection } = link.queues;
    const isBetterServer = (): boolean => !connection.isClosed && this.isBetterThanCurrent(link.info);
    const isBehindOwnServer =
      this.standbyFitnessAt(link.info, this.bus.serverOf?.('client') ?? '') !== standbyFitness.none;
    const problem = isBetterServer() ? await testStandby(link.queues, this.bus, isBehindOwnServer) : undefined;
    const needsDefaultSubjects = [...this.queueSubscriptions].some(({ subject }) => isDefaultJetStreamSubject(subject));
    if (problem === undefined && needsDefaultSubjects && isBetterServer()) await this.probeDefaultSubjects(link);
    if (isBetterServer()) this.lastFailure = problem;
    if (problem === undefined && isBetterServer()) this.switchLink(link);
    else connection.destroy();
  }

  private async probeDefaultSubjects(link: StandbyConnection): Promise<void> {
    link.defaultSubjects = 'testing';
    const isDelivered = await testDefaultSubjects(link.queues, this.bus);
    if (isDelivered === undefined) link.queues.connection.destroy();
    else link.defaultSubjects = isDelivered ? 'delivered' : 'denied';
    if (link === this.currentLink)
      for (const subscription of this.queueSubscriptions) this.addQueueSubscription(subscription);
  }

  private addQueueSubscription(subscription: LeafQueueSubscription): void {
    const link = this.currentLink;
    if (link === undefined) return;
    if (denialReason(link, subscription) === undefined) link.queues.add(subscription);
    else if (link.defaultSubjects === 'untested' && isDefaultJetStreamSubject(subscription.subject))
      void this.probeDefaultSubjects(link);
  }

  private switchLink(nextLink: StandbyConnection | undefined): void {
    const previousLink = this.currentLink;
    this.currentLink = nextLink;
    for (const subscription of this.queueSubscriptions) this.addQueueSubscription(subscription);
    if (previousLink !== undefined) void this.retireLink(previousLink, nextLink);
  }

  private async retireLink(previousLink: StandbyConnection, nextLink: StandbyConnection | undefined): Promise<void> {
    await nextLink?.queues.connection.flush();
    await pauseUnlessAborted(this.clock, overlapMs, this.closeController.signal);
    await previousLink.queues.close();
  }

  async close(): Promise<void> {
    this.closeController.abort();
    this.retryController?.abort();
    this.currentLink = undefined;
    await Promise.all([...this.links].map(({ queues }) => queues.close()));
  }
}
