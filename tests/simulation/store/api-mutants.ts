/** Mutants of the JetStream API, of bucket lookups and of an application's batching; see `../mutants/mutants.ts`. */

import { RingraftError } from '../../../src/base/index.js';
import { AttemptTracker } from '../../../src/client/api/exchange/attempt-tracker.js';
import { Exchange } from '../../../src/client/api/exchange/exchange.js';
import type { PendingRequest } from '../../../src/client/api/exchange/pending-request.js';
import { AutoBatcher } from '../../../src/client/api/keys/auto-batcher.js';
import { ConsumerRegistry } from '../../../src/gateway/jetstream-api/consumers/consumer-registry.js';
import { OrderedBucketSource } from '../../../src/gateway/jetstream-api/consumers/ordered-bucket-source.js';
import { ShardedBucketSource } from '../../../src/gateway/jetstream-api/consumers/sharded-bucket-source.js';
import { JetStreamService } from '../../../src/gateway/jetstream-api/service.js';
import { QueueSubscriptions } from '../../../src/gateway/reception/queue-subscriptions.js';
import { ManagerMap } from '../../../src/router/cluster-map/manager-map.js';
import { ReceiverState } from '../../../src/storage/state-machine/shards/receiver-state.js';
import { setReadonly } from '../../support/patching.js';

/** A JetStream write is executed without its expected revision. */
function expectedSequenceIgnored(): void {
  const begin = JetStreamService.prototype['startRequest'];
  JetStreamService.prototype['startRequest'] = function (this: JetStreamService, deps, subject, message, ticket) {
    const { 'Nats-Expected-Last-Subject-Sequence': _expected, ...headers } = message.headers ?? {};
    return begin.call(this, deps, subject, { ...message, headers }, ticket);
  };
}

/** A consumer of an ordered bucket starts after its start sequence instead of at it. */
function consumerResumesLate(): void {
  const { open } = OrderedBucketSource.prototype;
  OrderedBucketSource.prototype.open = function (this: OrderedBucketSource) {
    if (this['settings'].start === 'resumed') this['query'] = { ...this['query'], after: this['query'].after + 1 };
    return open.call(this);
  };
}

/** A new consumer announces one entry too few. */
function countTooLow(): void {
  const add = ConsumerRegistry.prototype['startConsumer'];
  ConsumerRegistry.prototype['startConsumer'] = function (this: ConsumerRegistry, ...args) {
    const info = add.apply(this, args) as { readonly num_pending: number };
    return { ...info, num_pending: info.num_pending - Number(info.num_pending > 1) };
  };
}

/** Each page of an ordered bucket's listing is read from the current state. */
function listingUnpinned(): void {
  const { open } = OrderedBucketSource.prototype;
  OrderedBucketSource.prototype.open = function (this: OrderedBucketSource) {
    // A pin is named by a new inbox.
    const bus = {
      cutsSubjectsAtSign: this['deps'].bus.cutsSubjectsAtSign === true,
      newInbox: () => undefined as never,
    };
    setReadonly(this, 'deps', { ...this['deps'], bus });
    return open.call(this);
  };
}

/** A consumer of a sharded bucket delivers only the puts among the changes. */
function consumerOmitsRemovals(): void {
  const unseen = ShardedBucketSource.prototype['unseenChanges'];
  ShardedBucketSource.prototype['unseenChanges'] = function (this: ShardedBucketSource, changes) {
    return unseen.call(this, changes).filter(({ op }) => op === 'put');
  };
}

/** The client expects the writes of a batch to finish in the order of its calls, and the reads likewise. */
function batchResultsInCallOrder(): void {
  const { onResult } = Exchange.prototype;
  Exchange.prototype.onResult = function (this: Exchange, pending, attempt, read) {
    const requests = attempt.requests as PendingRequest[];
    const firstAwaiting =
      attempt.awaitingRequests.find(({ apiCall }) => apiCall.isWrite === pending.apiCall.isWrite) ?? pending;
    const [from, to] = [requests.indexOf(firstAwaiting), requests.indexOf(pending)];
    [requests[from], requests[to]] = [pending, firstAwaiting];
    return onResult.call(this, firstAwaiting, attempt, read);
  };
}

/** The client takes a batch without a response for one that reached no node. */
function silentBatchSentAgain(): void {
  const { sweep } = AttemptTracker.prototype;
  AttemptTracker.prototype.sweep = function (this: AttemptTracker, nowMs) {
    for (const attempt of this['openAttempts'].all.filter(
      ({ handler, requests }) => handler instanceof AutoBatcher && requests.length > 0,
    ))
      this['onUndelivered'](attempt, new RingraftError('UNREACHABLE', 'no response'));
    sweep.call(this, nowMs);
  };
}

/** A standby ends the subscriptions of its leaf link together with those of its client lane. */
function nobodySubscribes(): void {
  const place = QueueSubscriptions.prototype['syncSubscriptions'];
  QueueSubscriptions.prototype['syncSubscriptions'] = function (this: QueueSubscriptions, entry) {
    place.call(this, entry);
    if (this['plan'].role === 'standby') entry.standbySubscription?.unsubscribe();
  };
}

/** A shard executes the writes of a receiver that a later one has fenced. */
function formerReceiverWrites(): void {
  const { checkStamp } = ReceiverState.prototype;
  ReceiverState.prototype.checkStamp = function (this: ReceiverState, stamp) {
    return stamp.epoch < this.epoch ? undefined : checkStamp.call(this, stamp);
  };
}

/** A shard executes a write whose predecessor it has missed, so the predecessor takes effect when it is sent again. */
function burstReordered(): void {
  const { checkStamp } = ReceiverState.prototype;
  ReceiverState.prototype.checkStamp = function (this: ReceiverState, stamp) {
    return checkStamp.call(this, { ...stamp, after: 0 });
  };
}

/** A bucket is reported as missing because one node's map lacks it. */
function missingWithoutManager(): void {
  ManagerMap.prototype.sync = async () => true;
}

export const apiMutants = {
  'missing-without-manager': missingWithoutManager,
  'nobody-subscribes': nobodySubscribes,
  'former-receiver-writes': formerReceiverWrites,
  'burst-reordered': burstReordered,
  'expected-sequence-ignored': expectedSequenceIgnored,
  'count-too-low': countTooLow,
  'listing-unpinned': listingUnpinned,
  'consumer-resumes-late': consumerResumesLate,
  'consumer-omits-removals': consumerOmitsRemovals,
  'batch-results-in-call-order': batchResultsInCallOrder,
  'silent-batch-sent-again': silentBatchSentAgain,
} as const;
