/**
 * Goal: a backlog of operations is passed on in order, in short turns, and within its limits.
 * Method: `OperationIntake` alone, with turns that the test ends.
 */
import test from '#ava';
import {
  OperationIntake,
  type OperationIntakeDeps,
} from '../../../../../src/node/multiraft/operations/operation-intake.js';
import { type Operation, type OperationBatch, OperationKind } from '../../../../../src/protocol/wire/index.js';

const empty = Buffer.alloc(0);
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at);

function startIntake() {
  let nowMs = 0;
  let sentCount = 0;
  const deferred: (() => void)[] = [];
  const started: number[] = [];
  const shed: number[] = [];
  const groups = { turnCount: 0, isShuttingDown: false, hasNodeEnded: false };
  const clock = { nowMs: () => nowMs, defer: (action: () => void) => deferred.push(action) };
  const traffic = { receivedMessages: 0 };
  const deps = { bus: { traffic: () => traffic }, clock, groups, options: { limits: { maxInflightOperations: 1000 } } };
  const intake = new OperationIntake(deps as unknown as OperationIntakeDeps, (_, operations, isShed) => {
    for (const { requestId } of operations) (isShed ? shed : started).push(requestId);
  });
  const send = (count: number, fields: Partial<Operation> = {}, lastFields = fields): void => {
    const operations = range(sentCount, sentCount + count).map((requestId) => ({
      requestId,
      key: Buffer.from(`k${requestId}`),
      value: empty,
      expectedValue: empty,
      ...(requestId === sentCount + count - 1 ? lastFields : fields),
    }));
    sentCount += count;
    intake.add({ operations } as unknown as OperationBatch, 'inbox');
  };
  /** Returns how many operations the next turn starts. */
  const endTurn = (tookMs: number): number => {
    const before = started.length;
    nowMs += tookMs;
    groups.turnCount++;
    deferred.shift()?.();
    return started.length - before;
  };
  return { intake, traffic, groups, started, shed, send, endTurn };
}

test('short turns grow, long turns shrink, and a stopping node takes the rest', (t) => {
  const { intake, groups, started, send, endTurn } = startIntake();
  send(600);
  send(1);
  t.deepEqual([started.length, endTurn(1), endTurn(100), endTurn(100), endTurn(100)], [128, 160, 80, 40, 32]);
  groups.isShuttingDown = true;
  intake.drain();
  send(1);
  t.deepEqual(started, range(0, 602));
  t.is(endTurn(1), 0);
});

test('turns that a flood of requests lengthens do not starve the operations', (t) => {
  const { traffic, send, endTurn } = startIntake();
  let startedCount = 0;
  for (let turn = 0; turn < 20; turn++) {
    send(500);
    traffic.receivedMessages += 2048;
    startedCount = endTurn(100);
  }
  t.true(startedCount > 400, `${startedCount}`);
});

test('chained operations start together, and large ones do not wait', (t) => {
  for (const fields of [
    { predecessor: 1 },
    { stamp: Buffer.alloc(1) },
    { key: Buffer.from('k') },
    { value: Buffer.alloc(100_000) },
  ]) {
    const { started, send } = startIntake();
    send(300, fields);
    t.is(started.length, 300);
  }
});

test('the oldest operations are shed when too many wait, or when they have waited too long', (t) => {
  const { started, shed, send, endTurn } = startIntake();
  send(1200);
  t.deepEqual(shed, range(128, 200));
  endTurn(1000);
  send(1);
  t.deepEqual([endTurn(600), started.at(-1), started.length + shed.length], [1, 1200, 1201]);
});

test('a lease renewal passes the backlog unless it is chained', (t) => {
  const { started, shed, send, endTurn } = startIntake();
  const kind = OperationKind.RenewLease;
  send(200);
  send(1, { kind });
  send(2, {}, { kind });
  send(2, {}, { kind, predecessor: 1 });
  t.deepEqual(started.slice(128), [200, 202]);
  endTurn(2000);
  t.deepEqual(shed, [...range(128, 200), 201, 203, 204]);
});
