/** The client core over a transport that only records its calls, which the test then settles. */
import { emptyBytes, RingraftError, seededRandom } from '../../../../src/base/index.js';
import { CoreClient, createOrderedScheduler } from '../../../../src/client/core/index.js';
import { KeyCall, type TransactionCall } from '../../../../src/protocol/calls/index.js';
import type { OperationResult } from '../../../../src/protocol/wire/index.js';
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

export class ScriptedClient extends CoreClient {
  readonly clock = new VirtualClock();
  readonly turns: (readonly AnyCall[])[] = [];
  readonly cancelled: AnyCall[] = [];
  readonly calls;
  flush = async () => {};

  constructor(maxInFlight = 1000) {
    super({ timeoutMs: 5000, traceparent: undefined, capture: 'all' });
    const record = (calls: readonly AnyCall[]) => {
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
    const transport = {
      send: (call: KeyCall) => record([call]),
      sendInOrder: record,
      transact: record,
      shardLabelOf: () => undefined,
      isOrdered: async () => false,
      flush: () => this.flush(),
      isConnected: () => true,
    };
    this.calls = createOrderedScheduler(transport, this.clock, seededRandom(1), {
      maxInFlight,
      maxBulkInFlight: maxInFlight,
    });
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
