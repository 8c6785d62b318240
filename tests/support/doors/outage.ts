/** Cases for timeouts and abort signals, which have an effect only when calls get no response. */
import { strict as assert } from 'node:assert';
import { until } from '../until.js';
import type { DoorCases } from './cases.js';
import { type Door, failureOf, supportedOptionsOf } from './door.js';
import { type DoorStep, describeCall, type ModelSession } from './session.js';
import { type CallOutcome, callOf, readOps } from './vocabulary.js';

const expectedCodes = { timeoutMs: ['TIMEOUT', 'NO_LEADER', 'NO_QUORUM', 'UNREACHABLE'], signal: ['CLOSED'] };

/**
 * The adapters' usual timeout is longer than `until` waits, so a call whose option is dropped fails here on any
 * machine.
 */
async function outcomesOf(
  session: ModelSession,
  steps: readonly DoorStep[],
): Promise<readonly (CallOutcome | undefined)[]> {
  const outcomes = new Map<DoorStep, CallOutcome>();
  for (const step of steps)
    void session
      .send(step)
      .catch(failureOf)
      .then((outcome) => outcomes.set(step, outcome));
  await until('all calls have ended', () => outcomes.size === steps.length).catch((cause) => {
    const pendingCalls = steps
      .filter((step) => !outcomes.has(step))
      .map(({ door, call }) => `${door.name}: ${describeCall(call)}`);
    throw new Error(`these calls outlast their time-out or signal: ${pendingCalls.join('; ')}`, { cause });
  });
  return steps.map((step) => outcomes.get(step));
}

/** Stops the node. Returns the number of calls. Afterwards the model does not know the state any more. */
export async function checkDuringOutage(
  session: ModelSession,
  cases: DoorCases,
  doors: readonly Door[],
  nodePid: number,
): Promise<number> {
  const steps: (DoorStep & { readonly codes: readonly string[] })[] = [];
  for (const door of doors) {
    for (const op of door.ops) {
      for (const option of (['timeoutMs', 'signal'] as const).filter((candidate) =>
        supportedOptionsOf(door, op).includes(candidate),
      )) {
        if (op === 'createIndex') continue;
        const call = await cases.remoteCall(door, op, option);
        const options = {
          ...call.options,
          ...(option === 'signal' ? { signal: 'abortedLater' as const } : { timeoutMs: 50 }),
        };
        steps.push({ door, call: { ...call, options }, codes: expectedCodes[option] });
      }
    }
  }
  process.kill(nodePid, 'SIGSTOP');
  const outcomes = await outcomesOf(session, steps).finally(() => process.kill(nodePid, 'SIGCONT'));
  for (const [at, step] of steps.entries()) {
    const outcome = outcomes[at] ?? {};
    for (const { error } of (outcome.items as CallOutcome[] | undefined) ?? [outcome]) {
      const isHappenedCorrect = error?.happened === 'no' || !readOps.includes(step.call.op);
      const description = `${step.door.name}: ${describeCall(step.call)} -> ${JSON.stringify(outcome)}`;
      assert.ok(step.codes.includes(String(error?.code)) && isHappenedCorrect, description);
    }
  }
  return steps.length;
}

/**
 * A read with a quorum of two times out when there is one replica, and its error says after how long. That shows the
 * timeout of APIs whose requests a stopped node would never answer. Returns the number of calls.
 */
export async function checkWithoutQuorum(session: ModelSession, doors: readonly Door[]): Promise<number> {
  const options = { consistency: 'quorum', readQuorum: 2, timeoutMs: 300 };
  const reads = ['get', 'history', 'exists', 'ttl'] as const;
  const steps = doors.flatMap((door) =>
    reads.filter((op) => door.ops.includes(op)).map((op) => ({ door, call: callOf(op, 'plain', 'c', '', options) })),
  );
  const outcomes = await outcomesOf(session, steps);
  for (const [at, { door, call }] of steps.entries()) {
    const { code, happened, message } = outcomes[at]?.error ?? {};
    // On a slow machine a client may give up before the node has responded, with a different message.
    const waitedMs = Number(/(\d+) ms/.exec(String(message))?.[1] ?? 0);
    const isExpected =
      expectedCodes.timeoutMs.includes(String(code)) && happened === 'no' && waitedMs <= options.timeoutMs;
    assert.ok(isExpected, `${door.name}: ${describeCall(call)} -> ${JSON.stringify(outcomes[at])}`);
  }
  return steps.length;
}
