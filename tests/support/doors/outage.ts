/** Cases for timeouts and abort signals, which have an effect only when calls get no response. */
import { strict as assert } from 'node:assert';
import { until } from '../until.js';
import type { Cases } from './cases.js';
import { type Door, failureOf, optionsTaken } from './door.js';
import { described, type Session, type Step } from './session.js';
import { callOf, type Outcome, readOps } from './vocabulary.js';

const endings = { timeoutMs: ['TIMEOUT', 'NO_LEADER', 'NO_QUORUM', 'UNREACHABLE'], signal: ['CLOSED'] };

/**
 * The adapters' usual timeout is longer than `until` waits, so a call whose option is dropped fails here on any
 * machine.
 */
async function outcomesOf(session: Session, steps: readonly Step[]): Promise<readonly (Outcome | undefined)[]> {
  const outcomes = new Map<Step, Outcome>();
  for (const step of steps)
    void session
      .send(step)
      .catch(failureOf)
      .then((outcome) => outcomes.set(step, outcome));
  await until('all calls have ended', () => outcomes.size === steps.length).catch((cause) => {
    const waiting = steps
      .filter((step) => !outcomes.has(step))
      .map(({ door, call }) => `${door.name}: ${described(call)}`);
    throw new Error(`these calls outlast their time-out or signal: ${waiting.join('; ')}`, { cause });
  });
  return steps.map((step) => outcomes.get(step));
}

/** Stops the node. Returns the number of calls. Afterwards the model does not know the state any more. */
export async function duringOutage(
  session: Session,
  cases: Cases,
  doors: readonly Door[],
  nodePid: number,
): Promise<number> {
  const steps: (Step & { readonly codes: readonly string[] })[] = [];
  for (const door of doors) {
    for (const op of door.ops) {
      for (const option of (['timeoutMs', 'signal'] as const).filter((each) => optionsTaken(door, op).includes(each))) {
        if (op === 'createIndex') continue;
        const call = await cases.remote(door, op, option);
        const options = {
          ...call.options,
          ...(option === 'signal' ? { signal: 'abortedLater' as const } : { timeoutMs: 50 }),
        };
        steps.push({ door, call: { ...call, options }, codes: endings[option] });
      }
    }
  }
  process.kill(nodePid, 'SIGSTOP');
  const outcomes = await outcomesOf(session, steps).finally(() => process.kill(nodePid, 'SIGCONT'));
  for (const [at, step] of steps.entries()) {
    const outcome = outcomes[at] ?? {};
    for (const { error } of (outcome.items as Outcome[] | undefined) ?? [outcome]) {
      const isTrue = error?.happened === 'no' || !readOps.includes(step.call.op);
      const what = `${step.door.name}: ${described(step.call)} -> ${JSON.stringify(outcome)}`;
      assert.ok(step.codes.includes(String(error?.code)) && isTrue, what);
    }
  }
  return steps.length;
}

/**
 * A read with a quorum of two times out when there is one replica, and its error says after how long. That shows the
 * timeout of APIs whose requests a stopped node would never answer. Returns the number of calls.
 */
export async function withoutQuorum(session: Session, doors: readonly Door[]): Promise<number> {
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
    const isRight = endings.timeoutMs.includes(String(code)) && happened === 'no' && waitedMs <= options.timeoutMs;
    assert.ok(isRight, `${door.name}: ${described(call)} -> ${JSON.stringify(outcomes[at])}`);
  }
  return steps.length;
}
