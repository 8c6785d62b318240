/**
 * The JetStream consumers of one node. A consumer lives on the node that received its creation. Any node may receive
 * later requests for it, and relays them.
 *
 * Invariant: nothing is delivered to a subject that a response could not go to.
 */

import { randomBytes } from 'node:crypto';
import { type Clock, isRingraftError, type Logger, pause, RingraftError } from '../../../base/index.js';
import { Inbox, type RingraftClient } from '../../../client/direct/index.js';
import type { Bus, BusSubscription, LeafPort } from '../../../protocol/transport/index.js';
import { bucketNamePattern, consumerSubject, type MapBucket } from '../../../protocol/wire/index.js';
import { isOrdered } from '../../watch/index.js';
import { badRequest, noConsumer, noStream, type Refusal, unserved } from '../errors.js';
import { bucketOf, leaderlessRefusal, onBucket } from '../streams.js';
import { Budget } from './budget.js';
import { Consumer, type ConsumerParts } from './consumer.js';
import { OrderedSource } from './ordered-source.js';
import { type ConsumerSettings, consumerNamePattern, settingsOf } from './settings.js';
import { EntrySource, type Source, type SourceParts } from './source.js';

export type ConsumersParts = {
  readonly bus: Bus;
  readonly client: RingraftClient;
  readonly watches: SourceParts['watches'];
  /** Without it, the node only relays requests to the consumers of other nodes. */
  readonly leaf: LeafPort | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cluster: string;
  readonly mayAnswer: (subject: string) => boolean;
  /** The memory for all listings, and as much again for the pages being delivered. */
  readonly maxBytes: number;
};

type Held = { readonly consumer: Consumer; readonly subscription: BusSubscription };

const maxConsumers = 4096;
/** How long a creation waits for the leaf connection, which follows the node's start or a server's restart. */
const leafWaitMs = 2500;
/** How long a stopping node lets listings finish. */
const finishMs = 3000;
const relayTimeoutMs = 1000;
/** The subscription of a new consumer may not have reached this node's server yet. */
const relayPausesMs = [20, 100];
const pollMs = 20;

export class Consumers {
  /** By their relay subjects, oldest first. */
  private readonly held = new Map<string, Held>();
  private readonly byDeliverSubject = new Map<string, Set<Consumer>>();
  private readonly budgets: Pick<SourceParts, 'listingBudget' | 'pageBudget'>;
  private readonly inbox: Inbox;
  private opening = 0;

  constructor(private readonly parts: ConsumersParts) {
    this.budgets = {
      listingBudget: new Budget(parts.maxBytes, () => this.endOldest('isIdle')),
      pageBudget: new Budget(parts.maxBytes, () => this.endOldest('isStuck')),
    };
    this.inbox = new Inbox(parts.bus, parts.clock);
    if (parts.leaf === undefined) return;
    parts.leaf.onChange = (subject) => {
      const all = subject === undefined ? this.all : [...(this.byDeliverSubject.get(subject) ?? [])];
      for (const consumer of all) consumer.onInterest();
    };
  }

  private get all(): readonly Consumer[] {
    return [...this.held.values()].map(({ consumer }) => consumer);
  }

  /** Returns false if there is no such consumer. */
  private endOldest(kind: 'isIdle' | 'isStuck'): boolean {
    for (const { consumer } of this.held.values()) {
      if (!consumer[kind]) continue;
      consumer.end('deleted');
      return true;
    }
    return false;
  }

  /**
   * `rest` is `<stream>[.<name>[.<filter>]]`, and `root` the prefix under which the client reaches the API. Rejects with a
   * RingraftError if the store refuses the listing.
   */
  async create(rest: string, config: unknown, root: string): Promise<object | Refusal> {
    const { client, leaf, clock, mayAnswer } = this.parts;
    const [stream = '', name, ...filter] = rest.split('.');
    const bucketName = bucketOf(stream);
    if (bucketName === undefined || !bucketNamePattern.test(bucketName)) return noStream;
    if (leaf === undefined) return withoutLeaf(bucketName);
    const named = { name, filter: filter.length === 0 ? undefined : filter.join('.') };
    const settings = settingsOf(bucketName, named, config, randomBytes(8).toString('hex'));
    if ('error' in settings) return settings;
    if (!mayAnswer(settings.deliverSubject)) return badRequest('deliver_subject is a subject of the cluster itself');
    const bucket = await client.bucketNamed(bucketName);
    if (bucket.merging !== undefined) return leaderlessRefusal('CONSUMER.CREATE', bucket);
    for (let waitedMs = 0; leaf.problem !== undefined && waitedMs < leafWaitMs; waitedMs += pollMs)
      await pause(clock, pollMs);
    // Clients retry this error, and no refusal of the request itself.
    if (leaf.problem !== undefined) throw new RingraftError('UNREACHABLE', `this node cannot deliver: ${leaf.problem}`);
    if (this.held.size + this.opening >= maxConsumers && !this.endOldest('isIdle')) {
      throw new RingraftError('BUSY', `this node has ${maxConsumers} consumers`);
    }
    const source = await onBucket(client, bucketName, (current) => this.open(current, settings));
    return this.add({ leaf, root }, bucketName, settings, source);
  }

  private async open(bucket: MapBucket, settings: ConsumerSettings): Promise<Source> {
    const parts = { ...this.parts, ...this.budgets };
    const source = isOrdered(bucket)
      ? new OrderedSource(parts, bucket, settings)
      : new EntrySource(parts, bucket, settings);
    this.opening++;
    try {
      await source.open();
      return source;
    } catch (error) {
      source.close();
      throw error;
    } finally {
      this.opening--;
    }
  }

  /** Returns the consumer's info from before its first delivery. */
  private add(
    route: Pick<ConsumerParts, 'leaf' | 'root'>,
    bucket: string,
    settings: ConsumerSettings,
    source: Source,
  ): object {
    const { bus, cluster } = this.parts;
    const subject = consumerSubject(cluster, bucket, settings.name);
    // A client that repeats its request replaces the first consumer.
    this.held.get(subject)?.consumer.end('deleted');
    const consumer = new Consumer(
      { ...this.parts, ...route, onEnd: () => this.remove(subject) },
      bucket,
      settings,
      source,
    );
    const subscription = bus.subscribe('client', subject, ({ payload, replyTo }) => {
      void this.execute(consumer, payload.toString()).then((answer) => {
        if (replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify(answer)));
      });
    });
    this.held.set(subject, { consumer, subscription });
    const { deliverSubject } = settings;
    this.byDeliverSubject.set(
      deliverSubject,
      (this.byDeliverSubject.get(deliverSubject) ?? new Set<Consumer>()).add(consumer),
    );
    const { info } = consumer;
    consumer.start();
    return info;
  }

  private remove(subject: string): void {
    const { consumer, subscription } = this.held.get(subject) as Held;
    const { deliverSubject } = consumer.settings;
    subscription.unsubscribe();
    this.held.delete(subject);
    const sharing = this.byDeliverSubject.get(deliverSubject);
    if (sharing?.delete(consumer) === true && sharing.size === 0) this.byDeliverSubject.delete(deliverSubject);
  }

  /** `rest` is `<stream>.<name>`, and for `FLOW` the rest of the flow control subject. */
  async order(verb: 'INFO' | 'DELETE' | 'FLOW', rest: string): Promise<object | Refusal> {
    const { cluster, clock } = this.parts;
    const [stream = '', name = ''] = rest.split('.');
    const bucket = bucketOf(stream) ?? '';
    if (!bucketNamePattern.test(bucket)) return noStream;
    if (!consumerNamePattern.test(name)) return noConsumer;
    const subject = consumerSubject(cluster, bucket, name);
    const command = verb === 'FLOW' ? `CONSUMER.FLOW.${rest}` : verb;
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
    return noConsumer;
  }

  /** `command` is `INFO`, `DELETE`, or the subject, without its root, on which the client answered flow control. */
  private async execute(consumer: Consumer, command: string): Promise<object> {
    if (command === 'INFO') {
      const { info } = consumer;
      // Python's client takes a bucket for empty if nothing is pending and no message has arrived before this response.
      await this.parts.leaf?.flush();
      return info;
    }
    if (command === 'DELETE') consumer.end('deleted');
    else consumer.onConfirmed(command);
    return { success: true };
  }

  /** Ends all consumers, so that their clients continue on other nodes. Call it once no request is in flight. */
  async stop(): Promise<void> {
    const { clock, leaf } = this.parts;
    const isListing = (): boolean => this.all.some((consumer) => consumer.isListing);
    for (let waitedMs = 0; isListing() && waitedMs < finishMs; waitedMs += pollMs) await pause(clock, pollMs);
    for (const consumer of this.all) consumer.end('lost');
    this.inbox.close();
    await leaf?.close();
  }
}

function withoutLeaf(bucket: string): Refusal {
  const how =
    'add `leafnodes { port: 7422 }` to the configuration of nats-server, and its address to jetstreamLeafServers';
  const instead = `kv.scan.${bucket} for keys, kv.watch.${bucket} for changes, kv.history.${bucket} for versions`;
  return unserved('CONSUMER.CREATE', `keys, history and watch need a leaf connection: ${how}. Or ask ${instead}`);
}
