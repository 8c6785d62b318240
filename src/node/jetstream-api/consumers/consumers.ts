/**
 * The JetStream consumers of one node. A consumer lives on the node that received its creation. Any node may receive
 * later requests for it, and relays them.
 *
 * Invariant: nothing is delivered to a subject that a response could not go to.
 */

import { randomBytes } from 'node:crypto';
import { type Clock, isRingraftError, type Logger, type NodeId, pause, RingraftError } from '../../../base/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import type { Bus, BusSubscription, LeafPort, MessageStatus } from '../../../protocol/transport/index.js';
import { Inbox } from '../../../protocol/transport/index.js';
import { bucketNamePattern, consumerSubject, leafAuthorization, type MapBucket } from '../../../protocol/wire/index.js';
import { isOrdered } from '../../watch/index.js';
import { badRequest, noConsumer, noStream, type Refusal, unserved } from '../errors.js';
import { MessageSearch } from '../message-search.js';
import { bucketOf, leaderlessRefusal, onBucket, streamOf } from '../streams.js';
import { AcknowledgedSource } from './acknowledged-source.js';
import type { Source, SourceParts } from './base-source.js';
import { Budget } from './budget.js';
import type { Consumer, ConsumerParts } from './consumer.js';
import { type ContinuingParts, ContinuingSource } from './continuing-source.js';
import { Interest, reachesInbox } from './interest.js';
import { namesAt, serveNames } from './names.js';
import { PullConsumer } from './pull.js';
import { badPull, maxPullRequestBytes } from './pull-request.js';
import { PushConsumer } from './push.js';
import {
  type ConsumerSettings,
  consumerNamePattern,
  type PullSettings,
  type PushSettings,
  settingsOf,
} from './settings.js';
import { mayProbe } from './subscriber-probe.js';

export type ConsumersParts = {
  readonly bus: Bus;
  readonly client: RingraftClient;
  readonly watches: SourceParts['watches'];
  /** Without it, the node only relays requests to the consumers of other nodes. */
  readonly leaf: LeafPort | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cluster: string;
  /** Without it, the node does not tell the names of its consumers. */
  readonly nodeId?: NodeId | undefined;
  readonly level?: () => number;
  readonly mayAnswer: (subject: string) => boolean;
  /**
   * The memory for all listings. The pages being delivered, large configurations and unacknowledged entries each have as
   * much again, and the known keys a quarter.
   */
  readonly maxBytes: number;
};

type Held = {
  readonly consumer: Consumer;
  readonly subscription: BusSubscription;
  /** What its configuration has charged to the budget. */
  readonly chargedBytes: number;
};

const maxConsumers = 4096;
/** The number of consumers bounds the memory of configurations up to this size. Larger ones are charged to a budget. */
const maxFreeConfigBytes = 16 * 1024;
/** A configuration is kept both as it was sent and as a filter, in strings with their own overhead. */
const memoryPerConfigByte = 8;
/** The fields of a consumer's info besides its configuration. */
const besideConfigBytes = 1024;
const maxWaitingPulls = 16_384;
/** How long a creation waits for the leaf connection, which follows the node's start or a server's restart. */
const leafWaitMs = 2500;
/** How long a stopping node lets listings finish. */
const finishMs = 3000;
const relayTimeoutMs = 1000;
/** The subscription of a new consumer may not have reached this node's server yet. */
const relayPausesMs = [20, 100];
const pollMs = 20;
const warnEveryMs = 60_000;
const noResponders = { code: 503, description: 'No Responders' };

export class Consumers {
  /** By their relay subjects, oldest first. */
  private readonly held = new Map<string, Held>();
  /** The relay subjects of missing consumers whose pull request this node has refused, oldest first. */
  private readonly missing = new Set<string>();
  private readonly waitingSlots = { free: maxWaitingPulls };
  private readonly link: Pick<ConsumerParts, 'leaf' | 'interest'> | undefined;
  private readonly budgets: Pick<ContinuingParts, 'listingBudget' | 'pageBudget' | 'knownKeys'>;
  private readonly configBudget: Budget;
  private readonly ackBudget: Budget;
  private readonly inbox: Inbox;
  private readonly namesSubscription: BusSubscription | undefined;
  private opening = 0;
  private warnedMs = -Infinity;

  constructor(private readonly parts: ConsumersParts) {
    this.budgets = {
      listingBudget: new Budget(parts.maxBytes, () => this.endOldest('isIdle')),
      pageBudget: new Budget(parts.maxBytes, () => this.endOldest('isStuck')),
      knownKeys: { members: new Set(), freeBytes: parts.maxBytes / 4 },
    };
    this.configBudget = new Budget(parts.maxBytes, () => this.endOldest('isIdle', (held) => held.chargedBytes > 0));
    this.ackBudget = new Budget(parts.maxBytes, () => this.endOldest('isIdle', (held) => !!held.consumer.acks));
    this.inbox = new Inbox(parts.bus, parts.clock);
    this.namesSubscription =
      parts.nodeId && serveNames(parts.bus, parts.cluster, parts.nodeId, (bucket) => this.namesIn(bucket));
    this.link = parts.leaf && { leaf: parts.leaf, interest: new Interest(parts.leaf) };
  }

  private get all(): readonly Consumer[] {
    return [...this.held.values()].map(({ consumer }) => consumer);
  }

  private namesIn(bucket: string): readonly string[] {
    const root = consumerSubject(this.parts.cluster, bucket, '');
    return [...this.held.keys()].flatMap((subject) => (subject.startsWith(root) ? subject.slice(root.length) : []));
  }

  /** The sorted names of a stream's consumers on all nodes. */
  async names(stream: string): Promise<readonly string[] | Refusal> {
    const { client, cluster } = this.parts;
    const name = bucketOf(stream);
    if (name === undefined) return noStream;
    const [{ map }] = await Promise.all([client.map(), client.bucketNamed(name)]);
    const nodes = map.nodes.filter(({ condition }) => condition !== 'down');
    const lists = await Promise.all(nodes.map(({ id }) => namesAt(this.inbox, cluster, id, name)));
    return [...new Set(lists.flat())].sort();
  }

  /** Returns false if there is no such consumer. */
  private endOldest(kind: 'isIdle' | 'isStuck', makesSpace = (_: Held): boolean => true): boolean {
    for (const held of this.held.values()) {
      const { consumer } = held;
      if (!consumer[kind] || !makesSpace(held)) continue;
      // A client that acknowledges may have no heartbeats to miss.
      consumer.end(consumer.acks === undefined ? 'deleted' : 'lost');
      return true;
    }
    return false;
  }

  /**
   * `rest` is `<stream>[.<name>[.<filter>]]`, and `flowRoot` the prefix of the client's answers to flow control.
   * Rejects with a RingraftError if the store refuses the listing.
   */
  async create(rest: string, config: unknown, flowRoot: string, replyTo: string): Promise<object | Refusal> {
    const { bus, client, mayAnswer } = this.parts;
    const [stream = '', name, ...filter] = rest.split('.');
    const bucketName = bucketOf(stream);
    if (bucketName === undefined || !bucketNamePattern.test(bucketName)) return noStream;
    const link = this.link;
    if (link === undefined) return withoutLeaf(bucketName);
    const { leaf } = link;
    const named = { name, replyTo, filter: filter.length === 0 ? undefined : filter.join('.') };
    const settings = settingsOf(bucketName, named, config, randomBytes(8).toString('hex'));
    if ('error' in settings) return settings;
    if (settings.type === 'push' && !mayAnswer(settings.deliverSubject))
      return badRequest('deliver_subject is reserved for the cluster; use an inbox subject');
    const configBytes = Buffer.byteLength(JSON.stringify(settings.config));
    if (configBytes + besideConfigBytes > bus.maxPayloadBytes)
      return badRequest(`the consumer config is too large for a response of ${bus.maxPayloadBytes} bytes`);
    const bucket = await client.bucketNamed(bucketName);
    if (bucket.merging !== undefined) return leaderlessRefusal('CONSUMER.CREATE', bucket);
    if (settings.seek !== undefined && !isOrdered(bucket) && !(settings.seek === 'last' && settings.filter.isOneKey))
      return unserved(
        'CONSUMER.CREATE',
        'deliver_policy by_start_time, or deliver_policy last for several keys, requires an ordered bucket',
      );
    await this.untilDeliverable(leaf, () => isHidden(leaf, settings, replyTo));
    if (this.held.size + this.opening >= maxConsumers && !this.endOldest('isIdle')) {
      throw new RingraftError(
        'BUSY',
        `this node has reached its limit of ${maxConsumers} consumers; stop unused watchers, or retry later`,
      );
    }
    const chargedBytes = configBytes > maxFreeConfigBytes ? configBytes * memoryPerConfigByte : 0;
    this.configBudget.charge(chargedBytes);
    const source = await onBucket(client, bucketName, (current) => this.open(current, settings)).catch((error) => {
      this.configBudget.release(chargedBytes);
      throw error;
    });
    return this.add(link, flowRoot, bucketName, settings, source, chargedBytes);
  }

  /** Throws UNREACHABLE after a short wait. Clients retry this error, and no refusal of the request itself. */
  private async untilDeliverable(leaf: LeafPort, isClientHidden: () => boolean): Promise<void> {
    const { clock, logger } = this.parts;
    for (let waitedMs = 0; ; waitedMs += pollMs) {
      if (leaf.problem === undefined && !isClientHidden()) return;
      if (waitedMs >= leafWaitMs) break;
      await pause(clock, pollMs);
    }
    // Some clients retry for minutes before they show the error. The link logs its own problems.
    if (leaf.problem === undefined && clock.nowMs() - this.warnedMs >= warnEveryMs) {
      this.warnedMs = clock.nowMs();
      logger.warn({ problem: hiddenClient }, 'a JetStream consumer was refused');
    }
    throw new RingraftError(
      'UNREACHABLE',
      `this node cannot deliver messages to the consumer: ${leaf.problem ?? hiddenClient}`,
    );
  }

  /** Turns a start at the last match or at a time into one that a source knows. */
  private async withStart(bucket: MapBucket, settings: ConsumerSettings): Promise<ConsumerSettings> {
    const { seek, filter } = settings;
    if (!isOrdered(bucket)) return { ...settings, start: 'newest' };
    const search = new MessageSearch({ clock: this.parts.clock, ordered: this.parts.watches.ordered }, bucket);
    if (typeof seek === 'object') return { ...settings, startRevision: await search.revisionAt(seek.timeMs) };
    const { version, upTo } = await search.last(filter, true);
    return { ...settings, startRevision: version?.revision ?? upTo + 1 };
  }

  private async open(bucket: MapBucket, asked: ConsumerSettings): Promise<Source> {
    const parts = { ...this.parts, ...this.budgets };
    let source: Source | undefined;
    this.opening++;
    try {
      const settings = asked.seek === undefined ? asked : await this.withStart(bucket, asked);
      source = new ContinuingSource(parts, bucket, settings);
      if (settings.acks !== undefined) {
        const root = `$JS.ACK.${streamOf(bucket.name)}.${settings.name}.`;
        source = new AcknowledgedSource({ ...parts, budget: this.ackBudget }, source, settings.acks, root);
      }
      await source.open();
      return source;
    } catch (error) {
      source?.close();
      throw error;
    } finally {
      this.opening--;
    }
  }

  /** Returns the consumer's info from before its first delivery. */
  private add(
    link: Pick<ConsumerParts, 'leaf' | 'interest'>,
    flowRoot: string,
    bucket: string,
    settings: PushSettings | PullSettings,
    source: Source,
    chargedBytes: number,
  ): object {
    const { bus, cluster } = this.parts;
    const subject = consumerSubject(cluster, bucket, settings.name);
    // A client that repeats its request replaces the first consumer.
    this.held.get(subject)?.consumer.end('deleted');
    // That one may be on another node, and would get the pull requests too. This node subscribes only afterwards.
    if (settings.type === 'pull') bus.publish('client', subject, Buffer.from('DELETE'));
    const parts = { ...this.parts, ...link, waitingSlots: this.waitingSlots, onEnd: () => this.remove(subject) };
    const consumer =
      settings.type === 'pull'
        ? new PullConsumer(parts, bucket, settings, source)
        : new PushConsumer(parts, bucket, settings, source, flowRoot);
    const subscription = bus.subscribe('client', subject, ({ payload, replyTo }) => {
      void this.execute(consumer, payload.toString()).then((answer) => {
        if (replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify(answer)));
      });
    });
    this.held.set(subject, { consumer, subscription, chargedBytes });
    const { info } = consumer;
    consumer.start();
    return info;
  }

  private remove(subject: string): void {
    const held = this.held.get(subject);
    held?.subscription.unsubscribe();
    this.configBudget.release(held?.chargedBytes ?? 0);
    this.held.delete(subject);
  }

  /** `rest` is `<stream>.<name>`, and for `FLOW` the rest of the flow control subject. */
  async order(verb: 'INFO' | 'DELETE' | 'FLOW', rest: string): Promise<object | Refusal> {
    const subject = this.subjectOf(rest);
    if (typeof subject !== 'string') return subject;
    try {
      return (await this.send(subject, verb === 'FLOW' ? `FLOW ${rest}` : verb)) ?? noConsumer;
    } catch (error) {
      if (verb !== 'INFO' || !isRingraftError(error, 'TIMEOUT')) throw error;
      // A request that crosses the end of its consumer gets no response. Only INFO has the same result when repeated.
      return (await this.send(subject, verb)) ?? noConsumer;
    }
  }

  /**
   * Hands a pull request to its consumer, which then answers it. `rest` is `<stream>.<name>`. Returns the status of
   * a refusal.
   */
  async pull(rest: string, replyTo: string, body: Buffer): Promise<MessageStatus | undefined> {
    const subject = this.subjectOf(rest);
    if (typeof subject !== 'string' || rest.split('.').length !== 2) return noResponders;
    if (body.length > maxPullRequestBytes) return badPull(`the request has more than ${maxPullRequestBytes} bytes`);
    try {
      const answer = await this.send(subject, `NEXT ${replyTo} ${body}`);
      if (answer === undefined) return this.refusalOfMissing(subject);
      return 'code' in answer ? (answer as MessageStatus) : undefined;
    } catch (error) {
      // The consumer may have the request. If not, the client misses its heartbeats or its expiry.
      if (isRingraftError(error, 'TIMEOUT')) return undefined;
      throw error;
    }
  }

  /**
   * Some clients replace their consumer after "no responders". Others, such as `nats` 2, do so only after missed heartbeats,
   * and any status would keep them from missing those. So a node refuses once, and is silent from then on.
   */
  private refusalOfMissing(subject: string): MessageStatus | undefined {
    if (this.missing.has(subject)) return undefined;
    this.missing.add(subject);
    if (this.missing.size > maxConsumers) this.missing.delete(this.missing.values().next().value as string);
    return noResponders;
  }

  /** The relay subject of the consumer that `rest` begins with. */
  private subjectOf(rest: string): string | Refusal {
    const [stream = '', name = ''] = rest.split('.');
    const bucket = bucketOf(stream) ?? '';
    if (!bucketNamePattern.test(bucket)) return noStream;
    return consumerNamePattern.test(name) ? consumerSubject(this.parts.cluster, bucket, name) : noConsumer;
  }

  /** Executes the command on the node that has the consumer. Returns undefined if none has. */
  private async send(subject: string, command: string): Promise<object | undefined> {
    const { clock } = this.parts;
    const own = this.held.get(subject);
    if (own !== undefined) return this.execute(own.consumer, command);
    for (const pauseMs of [0, ...relayPausesMs]) {
      if (pauseMs > 0) await pause(clock, pauseMs);
      try {
        return JSON.parse((await this.inbox.request(subject, Buffer.from(command), relayTimeoutMs)).payload.toString());
      } catch (error) {
        if (!isRingraftError(error, 'UNREACHABLE')) throw error;
      }
    }
    return undefined;
  }

  /**
   * `command` is `INFO`, `DELETE`, `NEXT <reply subject> <body>`, or `FLOW <subject without its root>`.
   */
  private async execute(consumer: Consumer, command: string): Promise<object> {
    if (command === 'INFO') {
      const { info } = consumer;
      // Python's client takes a bucket for empty if nothing is pending and no message has arrived before this response.
      await this.parts.leaf?.flush();
      return info;
    }
    const [, replyTo, body = ''] = /^NEXT ([^ ]+) (.*)$/s.exec(command) ?? [];
    if (replyTo !== undefined && this.parts.mayAnswer(replyTo)) {
      if (consumer instanceof PullConsumer) return consumer.accept(replyTo, body) ?? { success: true };
      return { code: 409, description: 'Consumer is push based' };
    }
    if (command === 'DELETE') consumer.end('deleted');
    else if (consumer instanceof PushConsumer) consumer.onConfirmed(command.slice('FLOW '.length));
    return { success: true };
  }

  /** Ends all consumers, so that their clients continue on other nodes. Call it once no request is in flight. */
  async stop(): Promise<void> {
    const { clock } = this.parts;
    const isListing = (): boolean => this.all.some((consumer) => consumer.isListing);
    for (let waitedMs = 0; isListing() && waitedMs < finishMs; waitedMs += pollMs) await pause(clock, pollMs);
    for (const consumer of this.all) consumer.end('lost');
    this.namesSubscription?.unsubscribe();
    this.inbox.close();
  }
}

const hiddenClient =
  "NATS does not announce the client's inbox on the leaf link. Turn off leafnodes.isolate_leafnode_interest, " +
  "or check that the nodes' user may publish to the inbox";

/**
 * Whether the consumer would wait in vain for a subscriber, judged by the inbox of its creator. A push consumer with flow
 * control finds its subscriber itself. One that delivers outside the creator's inbox prefix may be meant for another client.
 */
function isHidden(leaf: LeafPort, settings: PushSettings | PullSettings, replyTo: string): boolean {
  if (settings.type === 'push') {
    const { deliverSubject } = settings;
    const isForCreator = deliverSubject.split('.', 1)[0] === replyTo.split('.', 1)[0];
    if (mayProbe(settings) || !isForCreator || leaf.reaches(deliverSubject)) return false;
  }
  return !reachesInbox(leaf, replyTo);
}

function withoutLeaf(bucket: string): Refusal {
  const how =
    `add \`leafnodes { port: 7422, ${leafAuthorization} }\` to the configuration of nats-server, ` +
    'and nats://USER:PASSWORD@HOST:7422 to jetstreamLeafServers (docs/deployment.md#the-leaf-link)';
  const instead = `kv.scan.${bucket} for keys, kv.watch.${bucket} for changes, kv.history.${bucket} for versions`;
  return unserved('CONSUMER.CREATE', `keys, history and watch require a leaf link: ${how}. Or use ${instead}`);
}
