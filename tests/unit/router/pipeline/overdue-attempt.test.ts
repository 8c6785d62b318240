/**
 * Goal: an overdue attempt is taken for lost neither while its node is only busy, nor too late for another node.
 * Method: a table with a row on each side of each limit. The attempt is sent at time 0.
 */
import test from '#ava';
import { judgeOverdueAttempt } from '../../../../src/router/pipeline/overdue-attempt.js';

const defaults = {
  sentMs: 0,
  dueMs: 400,
  timeoutMs: 5000,
  silences: 0,
  delayKind: 0,
  isRepeatable: true,
  isSentIntoSilence: false,
  lastHeardMs: -1,
  hasQueue: false,
  attemptTimeoutMs: 400,
  isClientOfNode: false,
};

const busy = { lastHeardMs: 100 };
const slow = { attemptTimeoutMs: 1000 };
const queued = { hasQueue: true };
const hurried = { ...queued, timeoutMs: 1000 };
const increment = { ...queued, isRepeatable: false };
const retry = { silences: 1, attemptTimeoutMs: 800, isSentIntoSilence: true };

type Row = [fact: string, given: Partial<typeof defaults>, nowMs: number, ReturnType<typeof judgeOverdueAttempt>];

const rows: Row[] = [
  ['a node that has sent nothing is silent after one timeout', {}, 400, 'nodeSilent'],
  ['a response at the time of sending shows that the node is up', { lastHeardMs: 0 }, 400, 'wait'],
  ['a busy node gets twice the timeout', busy, 799, 'wait'],
  ['a busy node has lost the attempt after twice the timeout', busy, 800, 'lost'],
  ['a slow node gets its longer timeout', slow, 999, 'wait'],
  ['a slow node is silent after its longer timeout', slow, 1000, 'nodeSilent'],
  ['a slow node is busy for one timeout after its last response', { ...slow, ...busy }, 1099, 'wait'],
  ['a slow node has frozen one timeout after its last response', { ...slow, ...busy }, 1100, 'nodeSilent'],
  ['a timeout that has grown by backoff does not mark a node as slow', { ...retry, ...busy }, 900, 'lost'],
  ['a queue postpones the resend', queued, 1249, 'wait'],
  ['a queue excuses silence for only a quarter of the timeout', queued, 1250, 'nodeSilent'],
  ['a queue postpones the resend for as long as the node responds', { ...queued, lastHeardMs: 2000 }, 3000, 'wait'],
  ['a short timeout leaves no time to wait for a queue', hurried, 400, 'nodeSilent'],
  ["a node's own client waits for a queue despite a short timeout", { ...hurried, isClientOfNode: true }, 400, 'wait'],
  ['a retry at a node that stays silent gets its whole timeout', retry, 799, 'wait'],
  ['a retry is lost as soon as its node is back from a silence', { ...retry, ...busy }, 400, 'lost'],
  ['an unrepeatable attempt at a silent node does not wait for a queue', increment, 400, 'nodeSilent'],
  ['an unrepeatable attempt at a busy node gets no extra time', { ...increment, ...busy }, 400, 'lost'],
];

for (const [fact, given, nowMs, verdict] of rows) {
  test(fact, (t) => {
    const { lastHeardMs, hasQueue, attemptTimeoutMs, isClientOfNode, ...attempt } = { ...defaults, ...given };
    const node = { lastHeardMs, queueDelay: { shouldPostponeResend: () => hasQueue } };
    t.is(judgeOverdueAttempt(attempt, node, attemptTimeoutMs, isClientOfNode, nowMs), verdict);
  });
}
