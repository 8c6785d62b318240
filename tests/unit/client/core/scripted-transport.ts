/** A client over a transport that only records its calls, which the test then settles. */
import { emptyBytes, RingraftError, seededRandom } from '../../../../src/base/index.js';
import { Client, createOrderedScheduler } from '../../../../src/client/core/index.js';
import { type ClientTransport, KeyCall, type TransactionCall } from '../../../../src/protocol/calls/index.js';
import type { OperationResult } from '../../../../src/protocol/wire/index.js';
import { stubClient } from '../../../support/fakes/stubs.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

type AnyCall = KeyCall | TransactionCall;

export function succeed(call: AnyCall | undefined, fields: Partial<OperationResult> = {}): void {
  const result = { found: true, revision: 1, value: emptyBytes, merged: emptyBytes, expiresAtMs: 0, maybeStale: false };
  if (call instanceof KeyCall) call.succeed({ ...result, ...fields } as OperationResult);
  else (call as TransactionCall).succeed({ succeeded: true, results: [] });
}

export const timeOut = (call: AnyCall | undefined) =>
  call?.fail(new RingraftError('TIMEOUT', 'no response', { happened: 'unknown' }));

/** The code and `happened` of the error, or `ok`. */
export const outcomeOf = (promise: Promise<unknown>) =>
  promise.then(
    () => 'ok',
    (error: RingraftError) => `${error.code} ${error.happened}`,
  );

const nameOf = (call: AnyCall) => (call instanceof KeyCall ? `${call.method.name} ${call.key}` : 'txn');

class RecordingTransport implements ClientTransport {
  readonly turns: (readonly AnyCall[])[] = [];
  readonly cancelled: AnyCall[] = [];
  readonly maxPayloadBytes = 1024 * 1024;
  readonly hasUnsentWrites = false;
  readonly sendInOrder = (calls: readonly AnyCall[]): void => {
    this.turns.push(calls);
    for (const call of calls) {
      call.transportHandle = {
        cancel: () => {
          this.cancelled.push(call);
          return 'unknown';
        },
      };
    }
  };
  readonly send = (call: KeyCall) => this.sendInOrder([call]);
  readonly sendTransactions = this.sendInOrder;
  readonly shardLabelOf = () => undefined;
  readonly isOrdered = async () => false;
  readonly isConnected = () => true;
  readonly lifetimeFallback = () => undefined;
  readonly close = async () => {};
  flush = async () => {};
}

export class ScriptedClient extends Client<RecordingTransport> {
  readonly clock: VirtualClock;
  readonly calls: ReturnType<typeof createOrderedScheduler>;
  readonly turns = this.transport.turns;
  readonly cancelled = this.transport.cancelled;

  constructor(maxInFlight = 1000) {
    const transport = new RecordingTransport();
    const clock = new VirtualClock();
    const scheduler = createOrderedScheduler(transport, clock, seededRandom(1), {
      maxInFlight,
      maxBulkInFlight: maxInFlight,
    });
    super(transport, scheduler, stubClient(), { timeoutMs: 5000, traceparent: undefined, capture: 'all' });
    this.clock = clock;
    this.calls = scheduler;
  }

  get inFlight() {
    return this.turns.flat().filter((call) => !call.isSettled);
  }

  /** The turns in flight, each as the names of its calls. */
  get names() {
    return this.turns.filter((turn) => turn.some((call) => !call.isSettled)).map((turn) => turn.map(nameOf).join(', '));
  }

  /** Lets all calls in flight succeed, and returns their `names`. */
  round() {
    const { names } = this;
    for (const call of this.inFlight) succeed(call);
    return names;
  }
}
