/** Mutants with which calls outlive their end, starve each other, or miss changes; see `../mutants/mutants.ts`. */

import { OverloadDetector } from '../../../src/base/pacing/flow-control.js';
import { AttemptTracker } from '../../../src/client/api/exchange/attempt-tracker.js';
import { Exchange } from '../../../src/client/api/exchange/exchange.js';
import { PendingRequest } from '../../../src/client/api/exchange/pending-request.js';
import { RawKeyBatch } from '../../../src/client/api/keys/raw-key-batch.js';
import { LongPolls } from '../../../src/client/api/watch/long-polls.js';
import { WatchPosition } from '../../../src/client/api/watch/watch-position.js';
import { Client } from '../../../src/client/core/index.js';
import { CallAdmission } from '../../../src/client/core/scheduler/admission.js';
import { LinkWindow } from '../../../src/client/core/scheduler/link-window.js';
import { StoreLifetime } from '../../../src/client/core/store-lifetime.js';
import { KeptLease } from '../../../src/client/locks/index.js';
import { AdmissionController as NodeAdmission } from '../../../src/gateway/api/admission/admission.js';
import { Cancellations } from '../../../src/gateway/api/cancellations.js';
import { LeaderlessRequest } from '../../../src/node/watch/leaderless/leaderless-request.js';
import { CallDeadline } from '../../../src/protocol/calls/call-deadline.js';
import { ClosableClock } from '../../../src/protocol/calls/closable-clock.js';
import { KeyCall } from '../../../src/protocol/calls/key-call.js';
import { OpenSnapshots } from '../../../src/protocol/calls/scans/open-snapshots.js';
import { LinkBacklog } from '../../../src/router/links/link-backlog.js';
import { RoutedCall } from '../../../src/router/routed-call.js';
import { setGetter } from '../../support/patching.js';

export const lifetimeMutants = {
  'aborted-operation-sent'() {
    RoutedCall.prototype.cancel = () => 'unknown';
  },

  'aborted-request-sent'() {
    PendingRequest.prototype.cancel = () => 'unknown';
  },

  /** Each step of a call has the whole timeout. */
  'step-after-deadline'() {
    CallDeadline.prototype.nextStep = function () {
      return { timeout: this.timeoutMs, signal: this.signal };
    };
  },

  'ended-watch-kept'() {
    Cancellations.prototype.receive = () => {};
  },

  'unseen-snapshot-kept'() {
    Cancellations.prototype.retain = () => {};
  },

  'aborted-scan-awaits-page'() {
    const { read } = OpenSnapshots.prototype;
    OpenSnapshots.prototype.read = function (items, send) {
      return Reflect.apply(read, this, [items, send]);
    };
  },

  'lost-write-blocks-key'() {
    AttemptTracker.prototype.isLost = () => false;
  },

  /** A request of `ringraft/kv` ends at the earliest deadline of its calls. */
  'batch-shares-timeout'() {
    const sendInOrder = RawKeyBatch.prototype['sendInOrder'];
    RawKeyBatch.prototype['sendInOrder'] = function (writes, nowMs) {
      const deadlineMs = Math.min(...writes.map((write) => write.deadlineMs));
      for (const write of writes) write['endMs'] = deadlineMs;
      sendInOrder.call(this, writes, nowMs);
    };
  },

  /** A queue that keeps growing is served in order, long after its callers have given up. */
  'overload-taken-for-burst'() {
    OverloadDetector.prototype.refusesArrival = () => false;
  },

  'stalled-requests-fill-node'() {
    NodeAdmission.prototype['moveStalledOutOfWindow'] = () => {};
  },

  'stalled-transactions-fill-node'() {
    const shedStalled = NodeAdmission.prototype['moveStalledOutOfWindow'];
    NodeAdmission.prototype['moveStalledOutOfWindow'] = function () {
      if (!this['errors'].full.message.includes('transactions')) shedStalled.call(this);
    };
  },

  'calls-start-during-close'() {
    Client.prototype.beginClose = () => {};
  },

  'timed-out-grant-kept'() {
    const { grant } = KeptLease;
    KeptLease.grant = (deps, ...otherArgs) => {
      const keyClient: typeof deps.keyClient = Object.create(deps.keyClient);
      return grant({ ...deps, keyClient }, ...otherArgs).catch((error: unknown) => {
        keyClient.revoke = () => Promise.reject(error);
        throw error;
      });
    };
  },

  'overdue-poll-trusted'() {
    LongPolls.prototype['isOverdue'] = () => false;
  },

  'renewals-not-urgent': () => setGetter(KeyCall.prototype, 'isUrgent', () => false),

  'operation-resent-into-backlog'() {
    LinkBacklog.prototype.trackUplinkPosition = () => 0;
    LinkBacklog.prototype.isDownlinkDrained = () => true;
  },

  'request-resent-into-backlog'() {
    AttemptTracker.prototype.isSilent = () => true;
  },

  'close-skips-clean-up'() {
    StoreLifetime.prototype.keepOpenFor = (work) => void work.catch(() => {});
  },

  /** Only the store's own listener, which is the first, learns of `close`. */
  'lease-outlives-close'() {
    const { addCloseListener } = StoreLifetime.prototype;
    StoreLifetime.prototype.addCloseListener = function (listener) {
      if (this['listeners'].size === 0) addCloseListener.call(this, listener);
    };
  },

  'timers-outlive-close'() {
    ClosableClock.prototype.close = () => {};
  },

  'stalled-calls-keep-slots'() {
    CallAdmission.prototype.freeStalledSlots = () => {};
  },

  'link-not-paced': () => setGetter(LinkWindow.prototype, 'hasCapacity', () => true),

  /** The rate of the link is taken from one confirmation, whose bytes the one before may have waited for. */
  'link-rate-overestimated'() {
    const confirm = LinkWindow.prototype['requestConfirmation'];
    LinkWindow.prototype['requestConfirmation'] = function (startMs) {
      this['previousSample'] = { bytes: 0, elapsedMs: 0 };
      confirm.call(this, startMs);
    };
  },

  'parked-writes-count-as-sent'() {
    Exchange.prototype.waitUntilNoWriteIsHeld = async () => {};
  },

  /** A token from the first page of a listing lacks the mark that asks for a reset. */
  'listing-token-unmarked'() {
    setGetter(WatchPosition.prototype, 'since', function () {
      return this.nodeToken;
    });
  },

  /** A client that no longer expects heartbeats keeps the long timeout, and so notices a lost request late. */
  'lost-poll-unnoticed'() {
    LongPolls.prototype['deadlineOf'] = ({ deadlineMs }) => deadlineMs;
  },

  /** A leaderless watch waits for a silent shard as if that had no changes. */
  'silent-shard-unnoticed'() {
    const find = LeaderlessRequest.prototype['readFromReplicas'];
    LeaderlessRequest.prototype['readFromReplicas'] = async function (...args) {
      const changes = await find.apply(this, args);
      this['failingSinceMs'] = undefined;
      return changes;
    };
  },
} as const;
