/**
 * A leaf-node connection to NATS, which can deliver a message to one subject under another. JetStream clients read the
 * key from the subject of a delivered message, and a client connection cannot set that. If a reply subject from a leaf
 * node has the form `$JS.ACK.<seven tokens>@<subject>`, nats-server shows the subscriber that subject
 * (`processMsgResults` in its server/client.go).
 *
 * Invariants:
 * 1. A message is sent only to a subject that this login may publish to, because some servers do not check that. The
 *    server announces subscribers only for such subjects.
 * 2. The link is usable only after a test message has arrived under another subject on the current connection.
 * 3. After a connection was closed for a message's size, the next one refuses that size and all that the client
 *    connection refuses. Newer servers close a leaf connection for a message above the `max_payload` of its account or
 *    user, but announce that limit only to clients.
 * 4. A link that has worked blames a setting only if its login is refused, or if it stays unusable while the client
 *    connection works. A server that stops or starts fails connections and self-tests as a wrong setting does.
 */
import {
  type Clock,
  emptyBytes,
  parseNatsAddress,
  pauseUnlessAborted,
  systemClock,
  type Timer,
} from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription, PublishOptions } from '../bus.js';
import type { MovableLane } from '../lanes/movable-lane.js';
import { type LaneEvents, NatsLane } from '../lanes/nats-lane.js';
import type { NatsOptions } from '../nats-options.js';
import type { WireConnection } from '../wire-client/wire-connection.js';
import { dialWire } from '../wire-client/wire-dial.js';
import { lostMessageAdvice, portAdvice } from './leaf-advice.js';
import { StandbyLink } from './standby-link.js';
import { gatewaysProblem, subscriptionCheck } from './standby-self-test.js';

/** The interface of a leaf connection to the JetStream consumers and to standbys. */
export type LeafPort = {
  /** The connection that `publish` uses. */
  readonly lane?: MovableLane;
  /** Why nothing can be delivered now. Undefined if the link is usable. */
  readonly problem: string | undefined;
  /** Called with a subject whose subscribers have changed, or with undefined if those of any subject may have. */
  onChange: (subject: string | undefined) => void;
  /** Whether the link is usable, and a client subscribes to exactly this subject. */
  hasSubscriber(subject: string): boolean;
  /**
   * Requires that it `hasSubscriber` the subject, or a wildcard that matches it, or that the link is usable and a message on the
   * client connection has arrived there. Returns false, and sends nothing, if the message exceeds the server's limit.
   */
  publish(subject: string, payload: Buffer, options: PublishOptions): boolean;
  /**
   * Joins a queue group as a standby, which gets a message only if no client connection is in the group. While the
   * subscription has a `refusal`, it gets nothing.
   */
  subscribe(subject: string, queue: string, handler: (message: BusMessage) => void): BusSubscription;
  /** Moves the standby subscriptions to the best configured server behind `server`, a result of `Bus.serverOf`. */
  followServer(server: string): void;
  /** Whether standby subscriptions work now, and get no client's message while the group has a member at `server`. */
  isStandbyFor(server: string): boolean;
  /** The listener is called when the connection of the standby subscriptions fails. */
  onStandbyLost(listener: () => void): void;
  /** Why the link does not stand behind the followed server. */
  readonly standbyProblem?: string | undefined;
  /** Whether `problem` is lasting: neither the start of the link nor a restart of NATS explains it. */
  readonly isDown?: boolean;
  /** Resolves when the server has read everything published so far, or the connection has ended. */
  flush(): Promise<unknown>;
  close(): Promise<void>;
};

const selfTestSubject = 'ringraft.self-test';
const testIntervalMs = 20;
/** After this many attempts the test counts as failed, and is repeated more slowly. */
const maxQuickTests = 100;
const slowRetestIntervalMs = 2000;
/** The time for a server to restart and to rejoin its cluster. */
const restartGraceMs = 30_000;
/** The time for a new link to connect and to pass its test. */
const startGraceMs = 5000;

export class LeafLink implements LeafPort {
  problem: string | undefined;
  onChange: LeafPort['onChange'] = () => {};
  readonly lane: NatsLane<WireConnection>;
  private readonly standbyLink: StandbyLink;
  private readonly closeController = new AbortController();
  private refusedMessageBytes = Number.POSITIVE_INFINITY;
  /** The last failure, with its advice, while a restart of NATS may explain it. */
  private withheldProblem: string | undefined;
  private graceTimer: Timer | undefined;
  private readonly startedMs: number;

  /** Connects in the background. `bus` receives the test message. `onProblem` is called when `problem` changes. */
  constructor(
    private readonly options: NatsOptions,
    private readonly bus: Bus,
    private readonly onProblem: (problem: string | undefined) => void,
    private readonly clock: Pick<Clock, 'after' | 'nowMs'> = systemClock,
  ) {
    this.startedMs = clock.nowMs();
    this.problem = this.notConnectedMessage;
    this.standbyLink = new StandbyLink(options, bus);
    let connection: WireConnection;
    const events: LaneEvents = {
      onConnectionChange: (_, isConnected) => {
        connection = this.lane.connection ?? connection;
        if (isConnected) this.onConnected(connection);
        else this.onDisconnected(connection);
      },
      onError: (_, { code, message }) => {
        if (this.problem === undefined) return;
        if (code === 'DENIED') this.endGrace(message);
        else this.onFailure(message);
      },
      onMaxPayloadChange: () => {},
      onInterestChange: (subject) => this.onChange(subject),
    };
    this.lane = new NatsLane('client', options, events, (server, dialOptions, settings) =>
      dialWire(server, dialOptions, { ...settings, keepsInterest: true }),
    );
    bus.onConnectionChange((lane) => {
      if (lane === 'client') this.restartGrace();
    });
    void this.lane.keepDialling();
  }

  private get notConnectedMessage(): string {
    const servers = this.options.servers.map((server) => parseNatsAddress(server).shown);
    return `no leaf connection to NATS at ${servers.join(', ')} (if nats-server has no leafnode port, add \`leafnodes { port: PORT }\` with a login as in docs/existing-nats.md, and restart it; ${portAdvice})`;
  }

  private setProblem(problem: string | undefined): void {
    if (problem === this.problem) return;
    this.problem = problem;
    this.onProblem(problem);
    this.onChange(undefined);
  }

  private onDisconnected({ lastError }: WireConnection): void {
    if (this.problem !== undefined) {
      this.onFailure(this.notConnectedMessage);
      return;
    }
    this.withheldProblem = this.notConnectedMessage;
    this.restartGrace();
    this.setProblem(
      `the leaf connection to NATS was lost${lastError ? ` (${lastError})` : ''}; the node is reconnecting`,
    );
  }

  private onFailure(problem: string): void {
    if (this.withheldProblem === undefined) this.setProblem(problem);
    else this.withheldProblem = problem;
  }

  private restartGrace(): void {
    this.graceTimer?.cancel();
    if (this.withheldProblem === undefined || this.closeController.signal.aborted || !this.bus.isConnected('client'))
      return;
    this.graceTimer = this.clock.after(restartGraceMs, () => this.endGrace(this.withheldProblem));
  }

  private endGrace(problem: string | undefined): void {
    this.graceTimer?.cancel();
    this.withheldProblem = undefined;
    this.setProblem(problem);
  }

  private onConnected(connection: WireConnection): void {
    connection.refusedMessageBytes = this.refusedMessageBytes;
    void connection.closed.then(() => {
      const isTooLarge = /^Maximum Payload Violation/i.test(connection.lastError ?? '');
      // The link may have its own login, with a lower limit than that of the client connection.
      const refusedBytes = Math.min(this.bus.maxPayloadBytes + 1, connection.largestMessageBytes);
      this.refusedMessageBytes = isTooLarge ? refusedBytes : Number.POSITIVE_INFINITY;
    });
    void this.runSelfTest(connection);
  }

  private async runSelfTest(connection: WireConnection): Promise<void> {
    const { closeController } = this;
    const inbox = this.bus.newInbox();
    let receivedSubject: string | undefined;
    const subscription = this.bus.subscribe('client', inbox, ({ subject }) => {
      receivedSubject = subject;
    });
    const isSubscribed = subscriptionCheck(this.bus);
    for (
      let attempt = 1;
      receivedSubject !== selfTestSubject && !connection.isClosed && !closeController.signal.aborted;
      attempt += isSubscribed() ? 1 : 0
    ) {
      const replyTo = `$JS.ACK.test.test.1.1.1.1.0@${selfTestSubject}`;
      if (connection.subscribedSubjects?.has(inbox)) connection.publish(inbox, emptyBytes, 0, { replyTo });
      if (attempt === maxQuickTests) {
        this.onFailure(
          receivedSubject === undefined
            ? `a test message on the leaf connection did not arrive: ${lostMessageAdvice(connection)}`
            : 'this nats-server cannot deliver messages from a leaf connection under another subject, which JetStream consumers require; use another version of nats-server',
        );
      }
      await pauseUnlessAborted(
        systemClock,
        attempt < maxQuickTests ? testIntervalMs : slowRetestIntervalMs,
        closeController.signal,
      );
    }
    subscription.unsubscribe();
    if (receivedSubject === selfTestSubject && !connection.isClosed) this.endGrace(undefined);
  }

  hasSubscriber(subject: string): boolean {
    return this.problem === undefined && this.lane.connection?.subscribedSubjects?.has(subject) === true;
  }

  publish(subject: string, payload: Buffer, options: PublishOptions): boolean {
    return (this.lane.connection as WireConnection).publish(subject, payload, payload.length, options);
  }

  subscribe(subject: string, queue: string, handler: (message: BusMessage) => void): BusSubscription {
    return this.standbyLink.subscribe({ subject, queue, handler });
  }

  followServer(server: string): void {
    this.standbyLink.followServer(server);
  }

  isStandbyFor(server: string): boolean {
    return this.standbyLink.isStandbyFor(server);
  }

  onStandbyLost(listener: () => void): void {
    this.standbyLink.lossListeners.push(listener);
  }

  get isDown(): boolean {
    const isStarting = this.clock.nowMs() - this.startedMs < startGraceMs;
    return this.problem !== undefined && this.withheldProblem === undefined && !isStarting;
  }

  get standbyProblem(): string | undefined {
    const { problem } = this.standbyLink;
    // A wrong port or login affects both connections, and this one's problem names the setting. Only a login reveals
    // gateways, and the standby logs in nowhere if the receiver is in another NATS cluster.
    return problem && (this.problem ?? (this.lane.connection?.hasGateways ? gatewaysProblem : problem));
  }

  async flush(): Promise<unknown> {
    return this.lane.connection?.flush();
  }

  async close(): Promise<void> {
    this.closeController.abort();
    this.graceTimer?.cancel();
    await Promise.all([this.lane.close(), this.standbyLink.close()]);
  }
}
