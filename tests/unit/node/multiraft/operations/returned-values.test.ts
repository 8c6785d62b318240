/**
 * Goal: under a memory limit, a write that returns values counts with the likely size of its response.
 * Method: the admission check and the responses of a node whose memory allows 2 MB of writes in flight.
 */
import test from '#ava';
import { emptyBytes, newestFeatureLevel } from '../../../../../src/base/index.js';
import type { PendingNodeOperation } from '../../../../../src/node/multiraft/groups/pending.js';
import { OperationResponder } from '../../../../../src/node/multiraft/operations/operation-responder.js';
import { ResultOutbox } from '../../../../../src/node/multiraft/operations/result-outbox.js';
import { okResult } from '../../../../../src/node/multiraft/operations/results.js';
import { OperationValidator } from '../../../../../src/node/multiraft/operations/validation/operation-validator.js';
import { LargeResponsePacer } from '../../../../../src/protocol/transport/index.js';
import { type Operation, OperationKind } from '../../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../../support/builders/put-operation.js';
import { fakeHostContext } from '../../../../support/fakes/contexts.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

function node() {
  const outbox = { add: () => {}, waitingReturnedBytes: 0 };
  const answers = new OperationResponder({ outbox, operationMetrics: { record: () => {} } } as never);
  const memory = {
    isFull: false,
    writeRefusalReason: (bytes: number, inflightBytes: number) =>
      memory.isFull || inflightBytes + bytes > 2_000_000 ? 'no memory' : undefined,
  };
  const judge = new OperationValidator({
    ...fakeHostContext({
      options: { limits: { maxKeyBytes: 100, maxValueBytes: 100, maxInflightOperations: 1000 } },
      localMap: { featureLevel: newestFeatureLevel },
      store: { isDropped: () => false },
      memory,
    }),
    responder: answers,
  });
  /** Sends 100 operations at once, answers the accepted ones with a value of this size, and returns their number. */
  const burst = (operation: Operation, valueBytes: number): number => {
    const accepted: PendingNodeOperation[] = [];
    while (accepted.length < 100 && judge.checkNodeAccepts(operation, { maxValueBytes: 0 } as never, 1) === undefined) {
      const pending = { operation, replyTo: 'me', receivedAt: 0, steps: undefined };
      answers.beginInflight(pending);
      accepted.push(pending);
    }
    for (const pending of accepted)
      answers.respond(pending, { ...okResult(1, 1, true), value: Buffer.alloc(valueBytes) });
    return accepted.length;
  };
  return { answers, judge, outbox, memory, burst };
}

const returning = (kind: OperationKind): Operation =>
  putOperation({ kind, value: emptyBytes, maxOldValueBytes: 900_000, clientId: Buffer.from('12345678'), sequence: 1 });

for (const kind of ['Delete', 'Transaction'] as const) {
  test(`writes that return values are admitted by the size of recent responses (${kind})`, (t) => {
    const { answers, burst } = node();
    const operation = returning(OperationKind[kind]);
    const sizes = [500_000, 10, 10, 10, 500_000, 500_000];
    t.deepEqual(
      sizes.map((bytes) => burst(operation, bytes)),
      [3, 3, 31, 100, 100, 3],
    );
    t.is(answers.bytesAheadOf(operation), 0);
  });
}

test('returned values that wait to be sent hold back a getdel, and no put', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const real = new ResultOutbox(
    bus,
    () => 1,
    new LargeResponsePacer(bus, clock),
    { scheduleTurn: () => {} },
    () => 0,
  );
  for (let id = 1; id <= 4; id++) real.add('me', { ...okResult(id, 1, true), value: Buffer.alloc(700_000) });
  real.flush();
  const { outbox, burst } = node();
  outbox.waitingReturnedBytes = real.waitingReturnedBytes;
  t.is(burst(returning(OperationKind.Delete), 0), 0);
  t.is(burst(putOperation(), 0), 100);
  await clock.advance(1000);
  t.is(real.waitingReturnedBytes, 0);
});

test('a node whose memory is full accepts a delete, and no getdel', (t) => {
  const { memory, burst } = node();
  memory.isFull = true;
  t.is(burst(putOperation({ kind: OperationKind.Delete }), 0), 100);
  t.is(burst(returning(OperationKind.Delete), 0), 0);
});

test('getdels leave capacity for a small put, and one is admitted however large the last response was', (t) => {
  const { answers, judge, burst } = node();
  const operation = returning(OperationKind.Delete);
  t.is(burst(operation, 3_000_000), 3);
  t.is(burst(operation, 10), 1);
  while (judge.checkNodeAccepts(operation, { maxValueBytes: 0 } as never, 1) === undefined)
    answers.beginInflight({ operation, replyTo: 'me', receivedAt: 0, steps: undefined });
  t.is(burst(putOperation(), 0), 100);
});
