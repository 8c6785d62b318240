/** Mutants of the JetStream API and of an application's batching; see `../mutants.ts`. */

import { RingraftError } from '../../../src/base/index.js';
import { Attempts } from '../../../src/client/api/attempts.js';
import { AutoBatcher } from '../../../src/client/api/auto-batcher.js';
import { Exchange } from '../../../src/client/api/exchange.js';
import type { PendingRequest } from '../../../src/client/api/pending-request.js';
import { Consumers } from '../../../src/node/jetstream-api/consumers/consumers.js';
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

/** A new consumer announces one entry too few. */
function countTooLow(): void {
  const add = Consumers.prototype['add'];
  Consumers.prototype['add'] = function (this: Consumers, ...given) {
    const info = add.apply(this, given) as { readonly num_pending: number };
    return { ...info, num_pending: info.num_pending - Number(info.num_pending > 1) };
  };
}

/** Each page of an ordered bucket's listing is read from the current state. */
function listingUnpinned(): void {
  const { open } = OrderedSource.prototype;
  OrderedSource.prototype.open = function (this: OrderedSource) {
    Object.assign(this, { parts: { ...this['parts'], level: () => 0 } });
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
  const { onResult } = Exchange.prototype;
  Exchange.prototype.onResult = function (this: Exchange, pending, attempt, read) {
    const requests = attempt.requests as PendingRequest[];
    const first = attempt.awaiting.find(({ apiCall }) => apiCall.isWrite === pending.apiCall.isWrite) ?? pending;
    const [from, to] = [requests.indexOf(first), requests.indexOf(pending)];
    [requests[from], requests[to]] = [pending, first];
    return onResult.call(this, first, attempt, read);
  };
}

/** The client takes a batch without a response for one that reached no node. */
function silentBatchSentAgain(): void {
  const { sweep } = Attempts.prototype;
  Attempts.prototype.sweep = function (this: Attempts, nowMs) {
    for (const attempt of this['open'].all.filter(
      ({ handler, requests }) => handler instanceof AutoBatcher && requests.length > 0,
    ))
      this['onUndelivered'](attempt, new RingraftError('UNREACHABLE', 'no response'));
    sweep.call(this, nowMs);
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
  'count-too-low': countTooLow,
  'listing-unpinned': listingUnpinned,
  'consumer-resumes-late': consumerResumesLate,
  'consumer-omits-removals': consumerOmitsRemovals,
  'batch-results-in-call-order': batchResultsInCallOrder,
  'silent-batch-sent-again': silentBatchSentAgain,
} as const;
