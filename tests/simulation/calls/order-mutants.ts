/** Mutants that break the order of calls or their results; see `../mutants/mutants.ts`. */

import { DenialTracker } from '../../../src/client/api/exchange/denial-tracker.js';
import { Exchange } from '../../../src/client/api/exchange/exchange.js';
import { MarkedTurn } from '../../../src/client/api/keys/marked-turn.js';
import { SameKeyBatch as ApiKeyBatch } from '../../../src/client/api/keys/same-key-batch.js';
import { TransactionBatcher } from '../../../src/client/api/transactions/transaction-batcher.js';
import { ClientSession } from '../../../src/client/core/client-sessions.js';
import { AbandonedWrites } from '../../../src/client/core/scheduler/abandoned-writes.js';
import { UncertainRequestTracker } from '../../../src/client/core/scheduler/repeated-writes.js';
import { CallScheduler } from '../../../src/client/core/scheduler/scheduler.js';
import { text } from '../../../src/client/sdk/codecs.js';
import { SameKeyOperationChain } from '../../../src/gateway/api/batches/batch-items.js';
import { BucketSession } from '../../../src/gateway/api/requests/session.js';
import { CommandBuilder } from '../../../src/node/multiraft/groups/command-builder.js';
import { WriteRefusals } from '../../../src/node/multiraft/operations/writes/write-refusals.js';
import { Caller } from '../../../src/protocol/calls/caller.js';
import { KeyCall } from '../../../src/protocol/calls/key-call.js';
import { GetTogetherCall } from '../../../src/protocol/calls/transactions/get-together-call.js';
import { TransactionCall } from '../../../src/protocol/calls/transactions/transaction-call.js';
import { CommandKind } from '../../../src/protocol/wire/index.js';
import { BestEffortOrder } from '../../../src/router/best-effort-order.js';
import { DirectKeyBatch } from '../../../src/router/key-batch.js';
import { OperationChain } from '../../../src/router/pipeline/operation-chain.js';
import { RoutedCall } from '../../../src/router/routed-call.js';
import { Coordinator } from '../../../src/router/transactions/coordinator.js';
import { ForwardedBatch } from '../../../src/router/transactions/forwarded-batch.js';
import { TransactionBatch } from '../../../src/router/transactions/transaction-batch.js';
import { TransactionCalls } from '../../../src/router/transactions/transaction-calls.js';
import { EntryDeduplicator } from '../../../src/storage/state-machine/commands/entry-deduplicator.js';
import { KeyFences } from '../../../src/storage/state-machine/sessions/key-fences.js';
import { setGetter, setReadonly } from '../../support/patching.js';

export const orderMutants = {
  'calls-not-queued': () => setGetter(KeyCall.prototype, 'access', () => []),
  'gets-swap': () => setGetter(KeyCall.prototype, 'asCurrentGet', () => undefined),

  'multi-key-read-overtaken'() {
    AbandonedWrites.prototype.has = () => false;
  },

  'transactions-not-queued'() {
    const { submit } = CallScheduler.prototype;
    CallScheduler.prototype.submit = function (call) {
      if (call instanceof TransactionCall) setReadonly(call, 'access', []);
      submit.call(this, call);
    };
  },

  'get-together-overtaken'() {
    const { start } = GetTogetherCall.prototype;
    GetTogetherCall.prototype.start = function (clock) {
      this.release();
      start.call(this, clock);
    };
  },

  /** The calls of a mixed batch are sent in reverse order. */
  'mixed-batch-reversed'() {
    const onTurn = CallScheduler.prototype['onTurn'];
    CallScheduler.prototype['onTurn'] = function (turn, ...otherArgs) {
      onTurn.call(this, Array.isArray(turn) && turn[0]?.isInMixedBatch ? turn.toReversed() : turn, ...otherArgs);
    };
  },

  'transaction-batch-not-fenced'() {
    TransactionBatch.prototype['unfencedKeys'] = () => [];
  },

  'api-transactions-not-fenced'() {
    const due = TransactionBatcher.prototype['dueRequests'];
    TransactionBatcher.prototype['dueRequests'] = function (...args) {
      this['needsFence'] = false;
      return due.apply(this, args);
    };
  },

  'forwarded-batch-not-stopped'() {
    ForwardedBatch.prototype['failMembersFrom'] = () => {};
  },

  'abandoned-write-forgotten'() {
    AbandonedWrites.prototype.hasAbandonedWriteOnKeys = () => false;
  },

  'fence-ignored'() {
    KeyFences.prototype.refuses = () => false;
  },

  'fence-lost-in-split'() {
    KeyFences.prototype.copyTo = () => [];
  },

  'fence-lost-in-restart'() {
    KeyFences.prototype.load = () => {};
  },

  /** The rest of a chain goes ahead of a call that has to leave it. */
  'followers-not-withdrawn'() {
    DirectKeyBatch.prototype['withdrawLaterMembers'] = () => {};
  },

  /** The next three send the rest of a batch without a fence after one of its writes was given up. */
  'direct-batch-not-fenced'() {
    OperationChain.prototype.awaitsFence = () => false;
  },

  'api-batch-not-fenced'() {
    ApiKeyBatch.prototype.onSettled = ApiKeyBatch.prototype.enqueue;
  },

  'kv-batch-not-fenced'() {
    const startStep = MarkedTurn.prototype['startStep'];
    MarkedTurn.prototype['startStep'] = function () {
      this['needsFence'] = false;
      startStep.call(this);
    };
  },

  /** A shard applies an operation of a batch although the one before it was not decided. */
  'predecessor-ignored'() {
    const { add } = CommandBuilder.prototype;
    CommandBuilder.prototype.add = function (pending, ...otherArgs) {
      pending.operation.predecessor = 0;
      return add.call(this, pending, ...otherArgs);
    };
  },

  /** A resent read of a batch is executed again, after the writes that followed it. */
  'logged-read-forgotten'() {
    const { rememberOutcome } = EntryDeduplicator.prototype;
    EntryDeduplicator.prototype.rememberOutcome = function (command, outcome) {
      if (command.kind !== CommandKind.Get) rememberOutcome.call(this, command, outcome);
    };
  },

  /** A strict removal in a leaderless bucket is sent together with the writes after it. */
  'strict-removal-overtaken'() {
    BestEffortOrder.prototype['leaderlessRound'] = (writes) => writes;
  },

  /** The client resends its writes, but tells the nodes no sequences. */
  'resend-without-session'() {
    const { format } = ClientSession.prototype;
    ClientSession.prototype.format = function (sequences) {
      return format.call(
        this,
        sequences.map(() => 0),
      );
    };
  },

  /** A node derives the client id from the session's id alone. */
  'session-of-another-bucket'() {
    const clientIdIn = BucketSession.prototype['clientIdIn'];
    BucketSession.prototype['clientIdIn'] = function () {
      return clientIdIn.call(this, '');
    };
  },

  /** A batch goes on after a read whose result the session has not remembered. */
  'write-follows-unremembered-read'() {
    DirectKeyBatch.prototype.stopAfter = () => {};
  },

  'overtaken-call-resent'() {
    ApiKeyBatch.prototype['failOvertaken'] = () => {};
  },

  /** A node starts the operations of a key's batch independently. */
  'key-batch-unordered'() {
    const { run } = SameKeyOperationChain.prototype;
    SameKeyOperationChain.prototype.run = function (context, bucket, sink, positions) {
      for (const position of positions ?? this.positions) run.call(this, context, bucket, sink, [position]);
    };
  },

  'duplicate-refused-as-not-done'() {
    WriteRefusals.prototype['resolveRefusal'] = function (_group, refusal) {
      this['send'](refusal, false);
    };
  },

  'repeat-refused-as-not-done'() {
    UncertainRequestTracker.prototype.withUncertainOutcome = (_name, error) => error;
  },

  'transaction-copy-not-awaited'() {
    TransactionCalls.prototype['waitForEarlierExecution'] = async () => {};
  },

  'aborted-write-not-done'() {
    const { cancel } = RoutedCall.prototype;
    RoutedCall.prototype.cancel = function () {
      cancel.call(this);
      return 'no';
    };
  },

  /** The refusal of an earlier attempt is taken for that of all attempts. */
  'stale-refusal-trusted'() {
    const { onRefusal } = Exchange.prototype;
    Exchange.prototype.onRefusal = function (pending, attempt, error) {
      pending.endAllAttempts();
      pending['awaitedAttemptId'] = attempt.id;
      onRefusal.call(this, pending, attempt, error);
    };
  },

  /** The denial of a subject that the server had to escape is blamed on the latest request. */
  'denial-blamed-by-guess'() {
    const { add } = DenialTracker.prototype;
    DenialTracker.prototype.add = function (subject, error) {
      const latestAttempt = this['deps'].attempts().at(-1);
      if (latestAttempt !== undefined && /["\\]/.test(subject)) this['deps'].onDenied(latestAttempt, error);
      else add.call(this, subject, error);
    };
  },

  'buffers-not-copied'() {
    const callOf = Caller.prototype.createCall;
    Caller.prototype.createCall = function (method, bucket, key, value, ...otherArgs) {
      const call = Reflect.apply(callOf, this, [method, bucket, key, value, ...otherArgs]) as KeyCall;
      if (Buffer.isBuffer(value)) setReadonly(call, 'value', value);
      return call;
    };
  },

  'surrogates-replaced'() {
    setReadonly(text, 'encode', (value: string) => Buffer.from(value));
  },

  /** The stored results of a transaction are given to any other that has its request id. */
  'results-by-position'() {
    const { attempt } = Coordinator.prototype;
    Coordinator.prototype.attempt = function ({ digests: _digests, ...transaction }, ...otherArgs) {
      return attempt.call(this, transaction, ...otherArgs);
    };
  },
} as const;
