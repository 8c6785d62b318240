/**
 * The JetStream consumers of one node. A consumer lives on the node that received its creation. Any node may receive
 * later requests for it, and relays them.
 *
 * Invariant: nothing is delivered to a subject that a response could not go to.
 */

import { randomBytes } from 'node:crypto';
import { emptyBytes, isRingraftError, type NodeId, pause, RingraftError } from '../../../base/index.js';
import { isOrdered } from '../../../node/watch/index.js';
import type { BusRuntime, BusSubscription, LeafPort, MessageStatus } from '../../../protocol/transport/index.js';
import { Inbox } from '../../../protocol/transport/index.js';
import { bucketNamePattern, consumerSubject, leafAuthorization, type MapBucket } from '../../../protocol/wire/index.js';
import { hasBucket } from '../../../router/admin-tasks/index.js';
import type { RouterParts } from '../../../router/index.js';
import {
  badRequest,
  consumerDoesNotExist,
  consumerNotFound,
  type JetStreamRefusal,
  streamNotFound,
  unsupported,
} from '../errors.js';
import { MessageSearch } from '../message-search.js';
import { bucketNameOfStream, leaderlessRefusal, streamNameOf, withBucket } from '../streams.js';
import { AcknowledgedSource } from './acknowledged-source.js';
import type { ConsumerSource, ConsumerSourceDeps } from './base-source.js';
import { ConsumerMemoryBudget } from './budget.js';
import type { Consumer, ConsumerDeps } from './consumer.js';
import { ContinuingSource, type ContinuingSourceDeps } from './continuing-source.js';
import { InterestTracker, reachesInbox } from './interest.js';
import { ListingStarts } from './listing-starts.js';
import { fetchNamesFrom, serveConsumerNames } from './names.js';
import { PullConsumer } from './pull.js';
import { badPullStatus, maxPullRequestBytes } from './pull-request.js';
import { PushConsumer } from './push.js';
import {
  type ConsumerSettings,
  consumerNamePattern,
  type PullSettings,
  type PushSettings,
  parseConsumerSettings,
} from './settings.js';
import { mayProbe } from './subscriber-probe.js';

export type ConsumerRegistryDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly router: RouterParts;
  readonly watches: ConsumerSourceDeps['watches'];
  /** Without it, the node only relays requests to the consumers of other nodes. */
  readonly leaf: LeafPort | undefined;
  readonly cluster: string;
  /** Without it, the node does not tell the names of its consumers. */
  readonly nodeId?: NodeId | undefined;
  readonly canReplyTo: (subject: string) => boolean;
  /**
   * The memory for all listings. The pages being delivered, large configurations and unacknowledged entries each have as
   * much again, and the known keys a quarter.
   */
  readonly maxBytes: number;
};

type RegisteredConsumer = {
  readonly consumer: Consumer;
  readonly subscription: BusSubscription;
  /** What its configuration has charged to the budget. */
  readonly chargedBytes: number;
};

const maxConsumers = 4096;
/** The number of consumers bounds the memory of configurations up to this size. Larger ones are charged to a budget. */
const maxUnchargedConfigBytes = 16 * 1024;
/** A configuration is kept both as it was sent and as a filter, in strings with their own overhead. */
const memoryPerConfigByte = 8;
/** The fields of a consumer's info besides its configuration. */
const infoBytesWithoutConfig = 1024;
const maxWaitingPulls = 16_384;
/** How long a creation waits for the leaf connection, which follows the node's start or a server's restart. */
const leafWaitMs = 2500;
/** How long a stopping node lets listings finish. */
const stopGraceMs = 3000;
const relayTimeoutMs = 1000;
/** The subscription of a new consumer may not have reached this node's server yet. */
const relayPausesMs = [20, 100];
const waitPollIntervalMs = 20;
const warnIntervalMs = 60_000;
const noResponders = { code: 503, description: 'No Responders' };

export class ConsumerRegistry {
  /** By their relay subjects, oldest first. */
  private readonly registered = new Map<string, RegisteredConsumer>();
  /** The relay subjects of missing consumers whose pull request this node has refused, oldest first. */
  private readonly refusedPullSubjects = new Set<string>();
  private readonly waitingSlots = { free: maxWaitingPulls };
  private readonly leafLink: Pick<ConsumerDeps, 'leaf' | 'interest'> | undefined;
  private readonly budgets: Pick<ContinuingSourceDeps, 'listingBudget' | 'pageBudget' | 'knownKeys'>;
  private readonly listingStarts: ListingStarts;
  private readonly configBudget: ConsumerMemoryBudget;
  private readonly ackBudget: ConsumerMemoryBudget;
  private readonly inbox: Inbox;
  private readonly namesSubscription: BusSubscription | undefined;
  private openingCount = 0;
  private lastWarnedMs = -Infinity;

  constructor(private readonly deps: ConsumerRegistryDeps) {
    this.budgets = {
      listingBudget: new ConsumerMemoryBudget(deps.maxBytes, () => this.endOldestConsumer('isIdle')),
      pageBudget: new ConsumerMemoryBudget(deps.maxBytes, () => this.endOldestConsumer('isStuck')),
      knownKeys: { trackers: new Set(), freeBytes: deps.maxBytes / 4 },
    };
    this.configBudget = new ConsumerMemoryBudget(deps.maxBytes, () =>
      this.endOldestConsumer('isIdle', (registration) => registration.chargedBytes > 0),
    );
    this.ackBudget = new ConsumerMemoryBudget(deps.maxBytes, () =>
      this.endOldestConsumer('isIdle', (registration) => !!registration.consumer.acks),
    );
    this.listingStarts = new ListingStarts(deps.clock);
    this.inbox = new Inbox(deps.bus, deps.clock);
    this.namesSubscription =
      deps.nodeId &&
      serveConsumerNames(deps.bus, deps.cluster, deps.nodeId, (bucket) => this.localConsumerNames(bucket));
    this.leafLink = deps.leaf && { leaf: deps.leaf, interest: new InterestTracker(deps.leaf) };
  }

  private get allConsumers(): readonly Consumer[] {
    return [...this.registered.values()].map(({ consumer }) => consumer);
  }

  private localConsumerNames(bucket: string): readonly string[] {
    const subjectPrefix = consumerSubject(this.deps.cluster, bucket, '');
    return [...this.registered.keys()].flatMap((subject) =>
      subject.startsWith(subjectPrefix) ? subject.slice(subjectPrefix.length) : [],
    );
  }

  /** The sorted names of a stream's consumers on all nodes. */
  async listConsumerNames(stream: string): Promise<readonly string[] | JetStreamRefusal> {
    const { router, cluster } = this.deps;
    const name = bucketNameOfStream(stream);
    if (name === undefined) return streamNotFound;
    const map = await router.latestMap(hasBucket(name));
    if (!hasBucket(name)(map)) return streamNotFound;
    const nodes = map.nodes.filter(({ condition }) => condition !== 'down');
    const lists = await Promise.all(nodes.map(({ id }) => fetchNamesFrom(this.inbox, cluster, id, name)));
    return [...new Set(lists.flat())].sort();
  }

  /** Returns false if there is no such consumer. */
  private endOldestConsumer(
    kind: 'isIdle' | 'isStuck',
    freesSpace = (_: RegisteredConsumer): boolean => true,
  ): boolean {
    for (const registration of this.registered.values()) {
      const { consumer } = registration;
      if (!consumer[kind] || !freesSpace(registration)) continue;
      // A client that acknowledges may have no heartbeats to miss.
      consumer.end(consumer.acks === undefined ? 'deleted' : 'lost');
      return true;
    }
    return false;
  }

  /**
   * `subjectSuffix` is `<stream>[.<name>[.<filter>]]`, and `flowControlPrefix` the prefix of the client's answers to flow control.
   * `isDurable`: the request came on `CONSUMER.DURABLE.CREATE`. `isUpdate`: it is to change an existing consumer. Rejects with a
   * RingraftError if the store refuses the listing.
   */
  async create(
    subjectSuffix: string,
    config: unknown,
    flowControlPrefix: string,
    replyTo: string,
    { isDurable = false, isUpdate = false } = {},
  ): Promise<object | JetStreamRefusal> {
    const { bus, router, canReplyTo } = this.deps;
    const [stream = '', name, ...filter] = subjectSuffix.split('.');
    const bucketName = bucketNameOfStream(stream);
    if (bucketName === undefined || !bucketNamePattern.test(bucketName)) return streamNotFound;
    const leafLink = this.leafLink;
    if (leafLink === undefined) return noLeafLinkRefusal(bucketName);
    const { leaf } = leafLink;
    const subjectFields = { name, replyTo, isDurable, filter: filter.length === 0 ? undefined : filter.join('.') };
    const settings = parseConsumerSettings(bucketName, subjectFields, config, randomBytes(8).toString('hex'));
    if ('error' in settings) return settings;
    if (settings.type === 'push' && !canReplyTo(settings.deliverSubject))
      return badRequest('deliver_subject is reserved for the cluster; use an inbox subject');
    const configBytes = Buffer.byteLength(JSON.stringify(settings.config));
    if (configBytes + infoBytesWithoutConfig > bus.maxPayloadBytes)
      return badRequest(`the consumer config is too large for a response of ${bus.maxPayloadBytes} bytes`);
    const refusal = await withBucket(router, bucketName, async (bucket) => bucketKindRefusal(bucket, settings));
    if (refusal !== undefined) return refusal;
    const updateRefusal = isUpdate ? await this.updateRefusal(`${stream}.${settings.name}`) : undefined;
    if (updateRefusal !== undefined) return updateRefusal;
    await this.waitUntilDeliverable(leaf, () => isInboxHidden(leaf, settings, replyTo));
    if (this.registered.size + this.openingCount >= maxConsumers && !this.endOldestConsumer('isIdle')) {
      throw new RingraftError(
        'BUSY',
        `this node has reached its limit of ${maxConsumers} consumers; stop unused watchers, or retry later`,
      );
    }
    const chargedBytes = configBytes > maxUnchargedConfigBytes ? configBytes * memoryPerConfigByte : 0;
    this.configBudget.charge(chargedBytes);
    const source = await withBucket(router, bucketName, (currentBucket) => this.open(currentBucket, settings)).catch(
      (error) => {
        this.configBudget.release(chargedBytes);
        throw error;
      },
    );
    // The consumer that this one replaces may be on another node, and would get the pull requests too, or deliver twice.
    // This node subscribes only afterwards.
    if (isUpdate || settings.type === 'pull' || settings.hasDurableName) {
      const subject = consumerSubject(this.deps.cluster, bucketName, settings.name);
      this.registered.get(subject)?.consumer.end('deleted');
      bus.publish('client', subject, Buffer.from('DELETE'));
    }
    return this.startConsumer(leafLink, flowControlPrefix, bucketName, settings, source, chargedBytes);
  }

  /** An update replaces the consumer, which is right only while it has no position to keep. */
  private async updateRefusal(streamAndName: string): Promise<JetStreamRefusal | undefined> {
    const info = await this.executeCommand('INFO', streamAndName);
    if ('error' in info) return consumerDoesNotExist;
    if ((info as { readonly delivered: { readonly consumer_seq: number } }).delivered.consumer_seq === 0)
      return undefined;
    return unsupported(
      'CONSUMER.CREATE',
      'Ringraft cannot update a consumer that has delivered messages; create a new one with opt_start_seq',
    );
  }

  /** Throws UNREACHABLE after a short wait. Clients retry this error, and no refusal of the request itself. */
  private async waitUntilDeliverable(leaf: LeafPort, isClientHidden: () => boolean): Promise<void> {
    const { clock, logger } = this.deps;
    for (let waitedMs = 0; ; waitedMs += waitPollIntervalMs) {
      if (leaf.problem === undefined && !isClientHidden()) return;
      if (waitedMs >= leafWaitMs) break;
      await pause(clock, waitPollIntervalMs);
    }
    // Some clients retry for minutes before they show the error. The link logs its own problems.
    if (leaf.problem === undefined && clock.nowMs() - this.lastWarnedMs >= warnIntervalMs) {
      this.lastWarnedMs = clock.nowMs();
      logger.warn({ problem: hiddenClientMessage }, 'a JetStream consumer was refused');
    }
    throw new RingraftError(
      'UNREACHABLE',
      `this node cannot deliver messages to the consumer: ${leaf.problem ?? hiddenClientMessage}`,
    );
  }

  /** Turns a start at the last match or at a time into one that a source knows. */
  private async resolveStart(bucket: MapBucket, settings: ConsumerSettings): Promise<ConsumerSettings> {
    const { seek, filter } = settings;
    if (!isOrdered(bucket)) return { ...settings, start: 'newest' };
    const search = new MessageSearch({ clock: this.deps.clock, orderedReads: this.deps.watches.ordered }, bucket);
    if (typeof seek === 'object') return { ...settings, startRevision: await search.revisionAt(seek.timeMs) };
    const { version, upTo } = await search.lastMatch(filter, true);
    return { ...settings, startRevision: version?.revision ?? upTo + 1 };
  }

  private async open(bucket: MapBucket, requestedSettings: ConsumerSettings): Promise<ConsumerSource> {
    const deps = { ...this.deps, ...this.budgets, listingStarts: this.listingStarts };
    let source: ConsumerSource | undefined;
    this.openingCount++;
    try {
      const settings =
        requestedSettings.seek === undefined ? requestedSettings : await this.resolveStart(bucket, requestedSettings);
      source = new ContinuingSource(deps, bucket, settings);
      if (settings.acks !== undefined) {
        const streamAndName = `${streamNameOf(bucket.name)}.${settings.name}`;
        const pull = (replyTo: string, body: Buffer): void => void this.pullAndRespond(streamAndName, replyTo, body);
        const ackDeps = { ...deps, budget: this.ackBudget, pull };
        source = new AcknowledgedSource(ackDeps, source, settings.acks, `$JS.ACK.${streamAndName}.`);
      }
      await source.open();
      return source;
    } catch (error) {
      source?.close();
      throw error;
    } finally {
      this.openingCount--;
    }
  }

  /** Returns the consumer's info from before its first delivery. */
  private startConsumer(
    leafLink: Pick<ConsumerDeps, 'leaf' | 'interest'>,
    flowControlPrefix: string,
    bucket: string,
    settings: PushSettings | PullSettings,
    source: ConsumerSource,
    chargedBytes: number,
  ): object {
    const { bus, cluster } = this.deps;
    const subject = consumerSubject(cluster, bucket, settings.name);
    // A client that repeats its request replaces the first consumer.
    this.registered.get(subject)?.consumer.end('deleted');
    const deps = { ...this.deps, ...leafLink, waitingSlots: this.waitingSlots, onEnd: () => this.remove(subject) };
    const consumer =
      settings.type === 'pull'
        ? new PullConsumer(deps, bucket, settings, source)
        : new PushConsumer(deps, bucket, settings, source, flowControlPrefix);
    const subscription = bus.subscribe('client', subject, ({ payload, replyTo }) => {
      void this.executeLocally(consumer, payload.toString()).then((response) => {
        if (replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify(response)));
      });
    });
    this.registered.set(subject, { consumer, subscription, chargedBytes });
    const { info } = consumer;
    consumer.start();
    return info;
  }

  private remove(subject: string): void {
    const registration = this.registered.get(subject);
    registration?.subscription.unsubscribe();
    this.configBudget.release(registration?.chargedBytes ?? 0);
    this.registered.delete(subject);
  }

  /** `subjectSuffix` is `<stream>.<name>`, and for `FLOW` the rest of the flow control subject. */
  async executeCommand(verb: 'INFO' | 'DELETE' | 'FLOW', subjectSuffix: string): Promise<object | JetStreamRefusal> {
    const subject = this.relaySubjectOf(subjectSuffix);
    if (typeof subject !== 'string') return subject;
    try {
      return (await this.send(subject, verb === 'FLOW' ? `FLOW ${subjectSuffix}` : verb)) ?? consumerNotFound;
    } catch (error) {
      if (verb !== 'INFO' || !isRingraftError(error, 'TIMEOUT')) throw error;
      // A request that crosses the end of its consumer gets no response. Only INFO has the same result when repeated.
      return (await this.send(subject, verb)) ?? consumerNotFound;
    }
  }

  /**
   * Hands a pull request to its consumer, which then answers it. `subjectSuffix` is `<stream>.<name>`. Returns the status of
   * a refusal.
   */
  async pull(subjectSuffix: string, replyTo: string, body: Buffer): Promise<MessageStatus | undefined> {
    const subject = this.relaySubjectOf(subjectSuffix);
    if (typeof subject !== 'string' || subjectSuffix.split('.').length !== 2) return noResponders;
    if (body.length > maxPullRequestBytes)
      return badPullStatus(`the request has more than ${maxPullRequestBytes} bytes`);
    try {
      const response = await this.send(subject, `NEXT ${replyTo} ${body}`);
      if (response === undefined) return this.missingConsumerStatus(subject);
      return 'code' in response ? (response as MessageStatus) : undefined;
    } catch (error) {
      // The consumer may have the request. If not, the client misses its heartbeats or its expiry.
      if (isRingraftError(error, 'TIMEOUT')) return undefined;
      throw error;
    }
  }

  private async pullAndRespond(streamAndName: string, replyTo: string, body: Buffer): Promise<void> {
    const status = await this.pull(streamAndName, replyTo, body).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
      return noResponders;
    });
    if (status !== undefined) this.deps.bus.publish('client', replyTo, emptyBytes, { status });
  }

  /**
   * Some clients replace their consumer after "no responders". Others, such as `nats` 2, do so only after missed heartbeats,
   * and any status would keep them from missing those. So a node refuses once, and is silent from then on.
   */
  private missingConsumerStatus(subject: string): MessageStatus | undefined {
    if (this.refusedPullSubjects.has(subject)) return undefined;
    this.refusedPullSubjects.add(subject);
    if (this.refusedPullSubjects.size > maxConsumers)
      this.refusedPullSubjects.delete(this.refusedPullSubjects.values().next().value as string);
    return noResponders;
  }

  /** The relay subject of the consumer that `subjectSuffix` begins with. */
  private relaySubjectOf(subjectSuffix: string): string | JetStreamRefusal {
    const [stream = '', name = ''] = subjectSuffix.split('.');
    const bucket = bucketNameOfStream(stream) ?? '';
    if (!bucketNamePattern.test(bucket)) return streamNotFound;
    return consumerNamePattern.test(name) ? consumerSubject(this.deps.cluster, bucket, name) : consumerNotFound;
  }

  /** Executes the command on the node that has the consumer. Returns undefined if none has. */
  private async send(subject: string, command: string): Promise<object | undefined> {
    const { clock } = this.deps;
    const localConsumer = this.registered.get(subject);
    if (localConsumer !== undefined) return this.executeLocally(localConsumer.consumer, command);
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
  private async executeLocally(consumer: Consumer, command: string): Promise<object> {
    if (command === 'INFO') {
      const { info } = consumer;
      // Python's client takes a bucket for empty if nothing is pending and no message has arrived before this response.
      await this.deps.leaf?.flush();
      return info;
    }
    const [, replyTo, body = ''] = /^NEXT ([^ ]+) (.*)$/s.exec(command) ?? [];
    if (replyTo !== undefined && this.deps.canReplyTo(replyTo)) {
      if (consumer instanceof PullConsumer) return consumer.acceptPullRequest(replyTo, body) ?? { success: true };
      return { code: 409, description: 'Consumer is push based' };
    }
    if (command === 'DELETE') consumer.end('deleted');
    else if (consumer instanceof PushConsumer) consumer.onFlowControlReply(command.slice('FLOW '.length));
    return { success: true };
  }

  /** Ends all consumers, so that their clients continue on other nodes. Call it once no request is in flight. */
  async stop(): Promise<void> {
    const { clock } = this.deps;
    const isListing = (): boolean => this.allConsumers.some((consumer) => consumer.isListing);
    for (let waitedMs = 0; isListing() && waitedMs < stopGraceMs; waitedMs += waitPollIntervalMs)
      await pause(clock, waitPollIntervalMs);
    for (const consumer of this.allConsumers) consumer.end('lost');
    this.namesSubscription?.unsubscribe();
    this.inbox.close();
  }
}

function bucketKindRefusal(bucket: MapBucket, { seek, filter }: ConsumerSettings): JetStreamRefusal | undefined {
  if (bucket.merging !== undefined) return leaderlessRefusal('CONSUMER.CREATE', bucket);
  if (seek === undefined || isOrdered(bucket) || (seek === 'last' && filter.isOneKey)) return undefined;
  return unsupported(
    'CONSUMER.CREATE',
    'deliver_policy by_start_time, or deliver_policy last for several keys, requires an ordered bucket',
  );
}

const hiddenClientMessage =
  "NATS does not announce the client's inbox on the leaf link. Turn off leafnodes.isolate_leafnode_interest, " +
  "or check that the nodes' user may publish to the inbox";

/**
 * Whether the consumer would wait in vain for a subscriber, judged by the inbox of its creator. A push consumer with flow
 * control finds its subscriber itself. One that delivers outside the creator's inbox prefix may be meant for another client.
 */
function isInboxHidden(leaf: LeafPort, settings: PushSettings | PullSettings, replyTo: string): boolean {
  if (settings.type === 'push') {
    const { deliverSubject } = settings;
    const isForCreator = deliverSubject.split('.', 1)[0] === replyTo.split('.', 1)[0];
    if (mayProbe(settings) || !isForCreator || leaf.hasSubscriber(deliverSubject)) return false;
  }
  return !reachesInbox(leaf, replyTo);
}

function noLeafLinkRefusal(bucket: string): JetStreamRefusal {
  const setupAdvice =
    `add \`leafnodes { port: 7422, ${leafAuthorization} }\` to the configuration of nats-server, ` +
    'and nats://USER:PASSWORD@HOST:7422 to jetstreamLeafServers (docs/deployment.md#the-leaf-link)';
  const alternatives = `kv.scan.${bucket} for keys, kv.watch.${bucket} for changes, kv.history.${bucket} for versions`;
  return unsupported(
    'CONSUMER.CREATE',
    `keys, history and watch require a leaf link: ${setupAdvice}. Or use ${alternatives}`,
  );
}
