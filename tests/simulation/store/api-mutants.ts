/** Mutants of the JetStream API and of an application's batching; see `../mutants.ts`. */
import { AutoBatcher } from '../../../src/client/api/auto-batcher.js';
import { RequestState } from '../../../src/client/api/pending-request.js';
import { OrderedSource } from '../../../src/node/jetstream-api/consumers/ordered-source.js';
import { EntrySource } from '../../../src/node/jetstream-api/consumers/source.js';
import { JetStreamService } from '../../../src/node/jetstream-api/service.js';
import { QueueSubscriptions } from '../../../src/node/reception/queue-subscriptions.js';
import { ReceiverState } from '../../../src/storage/state-machine/shards/receiver-state.js';

/** A JetStream write is executed without its expected revision. */
function expectedSequenceIgnored(): void {
  const begin = JetStreamService.prototype['begin'];
  JetStreamService.prototype['begin'] = function (this: JetStreamService, parts, subject, message, ticket) {
    const { 'Nats-Expected-Last-Subject-Sequence': _expected, ...headers } = message.headers ?? {};
    return begin.call(this, parts, subject, { ...message, headers }, ticket);
  };
}

/** A consumer of an ordered bucket starts after its start sequence instead of at it. */
function consumerResumesLate(): void {
  const { open } = OrderedSource.prototype;
  OrderedSource.prototype.open = function (this: OrderedSource) {
    if (this['settings'].start === 'resumed') this['query'] = { ...this['query'], after: this['query'].after + 1 };
    return open.call(this);
  };
}

/** A consumer of a sharded bucket delivers only the puts among the changes. */
function consumerOmitsRemovals(): void {
  const unseen = EntrySource.prototype['unseen'];
  EntrySource.prototype['unseen'] = function (this: EntrySource, changes) {
    return unseen.call(this, changes).filter(({ op }) => op === 'put');
  };
}

/** The client expects the writes of a batch to finish in the order of its calls, and the reads likewise. */
function batchResultsInCallOrder(): void {
  const takeResult = AutoBatcher.prototype['takeResult'];
  AutoBatcher.prototype['takeResult'] = function (this: AutoBatcher, batch, at, result) {
    const first = batch.calls.findIndex((call) => call?.apiCall.isWrite === batch.calls[at]?.apiCall.isWrite);
    [batch.calls[first], batch.calls[at]] = [batch.calls[at], batch.calls[first]];
    takeResult.call(this, batch, at, result);
  };
}

/** The client takes a batch without a response for one that reached no node. */
function silentBatchSentAgain(): void {
  AutoBatcher.prototype.sweep = function (this: AutoBatcher) {
    for (const batch of this['sent'].values())
      if (batch.calls.some((call) => call?.state === RequestState.Sent)) this['end'](batch);
  };
}

/** A standby ends the subscriptions of its leaf link together with those of its client lane. */
function nobodySubscribes(): void {
  const place = QueueSubscriptions.prototype['place'];
  QueueSubscriptions.prototype['place'] = function (this: QueueSubscriptions, entry) {
    place.call(this, entry);
    if (this['plan'].role === 'standby') entry.standby?.unsubscribe();
  };
}

/** A shard executes the writes of a receiver that a later one has fenced. */
function formerReceiverWrites(): void {
  const { refusalOf } = ReceiverState.prototype;
  ReceiverState.prototype.refusalOf = function (this: ReceiverState, stamp) {
    return stamp.epoch < this.epoch ? undefined : refusalOf.call(this, stamp);
  };
}

/** A shard executes a write whose predecessor it has missed, so the predecessor takes effect when it is sent again. */
function burstReordered(): void {
  const { refusalOf } = ReceiverState.prototype;
  ReceiverState.prototype.refusalOf = function (this: ReceiverState, stamp) {
    return refusalOf.call(this, { ...stamp, after: 0 });
  };
}

export const apiMutants = {
  'nobody-subscribes': nobodySubscribes,
  'former-receiver-writes': formerReceiverWrites,
  'burst-reordered': burstReordered,
  'expected-sequence-ignored': expectedSequenceIgnored,
  'consumer-resumes-late': consumerResumesLate,
  'consumer-omits-removals': consumerOmitsRemovals,
  'batch-results-in-call-order': batchResultsInCallOrder,
  'silent-batch-sent-again': silentBatchSentAgain,
} as const;
