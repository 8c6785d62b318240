/** Goal: a transaction that waits for its turn finds the outcome of a copy. Method: a coordinator whose shard is a script. */
import test from '#ava';
import { bucketId, emptyBytes, newestFeatureLevel, systemClock } from '../../../../src/base/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import {
  Branch,
  decodeTransactionStep,
  encodeTransactionResponse,
  type Operation,
  OperationKind,
  okCode,
  StepKind,
  TransactionStatus,
} from '../../../../src/protocol/wire/index.js';
import { Coordinator } from '../../../../src/router/transactions/coordinator.js';
import { TransactionExecution } from '../../../../src/router/transactions/execution.js';
import { hangGuardMs } from '../../../support/hang-guard.js';

test.before(() => initHash());

/** Two attempts are aborted, and another transaction has the turn. Returns the step that finds the copy's outcome. */
async function recallOf(kind: OperationKind): Promise<Operation | undefined> {
  const decisions: Operation[] = [];
  const submit = async (operation: Operation) => {
    const isDecision = decodeTransactionStep(operation.value).kind === StepKind.Decide;
    const decided = isDecision && decisions.push(operation) > 2 ? TransactionStatus.Done : TransactionStatus.Aborted;
    const value = encodeTransactionResponse({
      status: isDecision ? decided : TransactionStatus.Blocked,
      attempt: emptyBytes,
      branch: Branch.Then,
      outcomes: [],
      elseOutcomes: [],
      holds: false,
      timeMs: 0,
      expiresAtMs: 0,
    });
    return { value };
  };
  const routes = { routeAt: () => ({ id: 1 }), map: { level: newestFeatureLevel } };
  const deps = { clock: systemClock, routes, submit, newIdentity: () => 'identity' };
  const primaryKey = { bucketId: bucketId(1), key: Buffer.from('a') };
  const transaction = {
    primaryKey,
    comparisons: [],
    thenDo: [{ ...primaryKey, kind, value: emptyBytes, ttlMs: 0, place: 0 }],
    elseDo: [],
    execution: new TransactionExecution(systemClock),
    receipt: { place: 1, code: okCode, revision: 0, found: true, value: emptyBytes },
  };
  const request = { clientId: Buffer.from('request1'), sequence: 1 };
  const coordinator = new Coordinator(deps as never);
  const contention = coordinator.newContention();
  const deadlineMs = systemClock.nowMs() + hangGuardMs;
  for (let attempts = 0; attempts < 3; attempts++)
    await coordinator.attempt(transaction as never, request, contention, deadlineMs);
  return decisions[2];
}

test("a recalled outcome with values is kept out of the client's session, which is in memory", async (t) => {
  t.is((await recallOf(OperationKind.Get))?.clientId.toString(), 'identity');
  t.is((await recallOf(OperationKind.Put))?.clientId.length, 0);
});
