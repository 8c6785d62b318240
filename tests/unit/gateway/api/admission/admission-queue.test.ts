/**
 * Goal: admission serves a burst in order however long it takes, bounds the wait under overload, and keeps one client's
 * requests from starving another's.
 * Method: `AdmissionController` alone on a virtual clock, in front of a model of a node that completes requests at a fixed rate.
 */
import test from '#ava';
import {
  AdmissionController,
  type AdmissionLimits,
  type AdmissionTicket,
  type AdmittedRequestHandler,
  defaultLimits,
  defaultMaxQueuedBytes,
  minSaturatedKeyRequests,
  QueueBudget,
} from '../../../../../src/gateway/api/admission/admission.js';
import type { BusMessage } from '../../../../../src/protocol/transport/index.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const stepMs = 100;
const payload = Buffer.from([0, 0x80, 0xff]);

/** Requests with the subject `down` take no capacity, and end after the default timeout. `far` ones end after 1.2 s. */
function modelNode(
  perSecond: number,
  maxQueuedBytes = defaultMaxQueuedBytes,
  limits: AdmissionLimits = { ...defaultLimits, minSaturatedRequests: minSaturatedKeyRequests },
  isShardDown = false,
  assumedTimeoutMs = 5000,
) {
  const clock = new VirtualClock();
  const budget = new QueueBudget(maxQueuedBytes, assumedTimeoutMs);
  const admission = new AdmissionController(clock, 'requests', limits, budget, () => isShardDown);
  const running: AdmissionTicket[] = [];
  const started: { message: BusMessage; waitedMs: number }[] = [];
  const refused: { code: string; waitedMs: number }[] = [];
  const handler: AdmittedRequestHandler = {
    start(message, ticket, waitedMs) {
      started.push({ message, waitedMs });
      if (message.subject === 'down') clock.after(5000, () => ticket.release());
      else if (message.subject === 'far') clock.after(1200, () => ticket.release());
      else running.push(ticket);
    },
    refuse: (_message, { code }, waitedMs) => refused.push({ code, waitedMs }),
  };
  let sent = 0;
  const send = (
    count: number,
    { client = 'a', subject = 'up', isOrdered = false, timeoutMs = 0, hasReply = true } = {},
  ): void => {
    const chosen = { ...handler, isOrdered, ...(timeoutMs > 0 && { timeoutOf: () => timeoutMs }) };
    for (const end = sent + count; sent < end; sent++) {
      const replyTo = hasReply ? `${client}.${sent}` : undefined;
      const message = { subject, payload, replyTo, headers: undefined, noResponders: false, sent };
      admission.submit(chosen, message);
    }
  };
  const run = async (seconds: number, eachStep = () => {}): Promise<void> => {
    for (let ms = 0; ms < seconds * 1000; ms += stepMs) {
      eachStep();
      for (const ticket of running.splice(0, (perSecond * stepMs) / 1000)) ticket.release();
      await clock.advance(stepMs);
    }
  };
  const isInOrder = (): boolean => started.every(({ message }, at) => 'sent' in message && message.sent === at);
  return { clock, budget, admission, started, refused, send, run, isInOrder };
}

test('a slow node serves 50,000 requests that take 10 s to arrive, whole and in order', async (t) => {
  const { clock, budget, admission, started, refused, send, run, isInOrder } = modelNode(600);
  await run(10, () => send(500));
  t.true(admission.load < 2 * 600, 'the window holds less than 2 s of work');
  await run(75);
  t.deepEqual([started.length, refused.length, isInOrder()], [50_000, 0, true]);
  t.deepEqual(started.at(-1)?.message.payload, payload);
  t.deepEqual([budget.requests, budget.bytes, admission.load, clock.pendingTimers], [0, 0, 0, 0]);
});

test('ordered requests keep their order across reply subjects, and other clients take turns', async (t) => {
  for (const isOrdered of [true, false]) {
    const { started, send, run, isInOrder } = modelNode(1000);
    send(5000, { isOrdered });
    send(500, { isOrdered, client: 'b' });
    await run(6);
    const waits = started.filter(({ message }) => message.replyTo?.startsWith('b')).map(({ waitedMs }) => waitedMs);
    t.deepEqual([waits.length, isInOrder(), Math.max(...waits) > 1000], [500, isOrdered, isOrdered]);
  }
});

test('under lasting overload throughput holds, waits are short, and refusals come at once', async (t) => {
  const { clock, started, refused, send, run } = modelNode(1000);
  await run(30, () => send(200));
  started.length = 0;
  refused.length = 0;
  await run(10, () => send(200));
  t.true(started.length >= 9500, `${started.length} started`);
  t.true(
    started.every(({ waitedMs }) => waitedMs < 400),
    'clients resend after 400 ms',
  );
  t.true(refused.length >= 9000);
  t.true(refused.every(({ code, waitedMs }) => code === 'BUSY' && waitedMs === 0));
  await run(5);
  refused.length = 0;
  send(8000);
  await run(9);
  t.deepEqual([refused.length, clock.pendingTimers], [0, 0], 'a later burst is served');
});

test('a burst for a shard that is down delays no other client, and is refused within the default timeout', async (t) => {
  const { budget, started, refused, send, run } = modelNode(1000);
  send(10_000, { subject: 'down' });
  await run(4.5, () => send(10, { client: 'b' }));
  t.is(started.filter(({ message, waitedMs }) => message.subject === 'up' && waitedMs <= stepMs).length, 450);
  t.deepEqual([budget.requests, refused.length], [0, 10_000 - 1024]);
});

test('500 requests a second for a shard that is down do not hold up the other requests of their client', async (t) => {
  const { started, refused, send, run } = modelNode(1000);
  await run(12, () => {
    send(50, { subject: 'down' });
    send(50);
  });
  t.is(refused.length, 0);
  t.true(started.every(({ waitedMs }) => waitedMs <= 2 * stepMs));
});

test('a small window soon lets a request pass the same client’s burst to a shard that is down', async (t) => {
  const { started, send, run } = modelNode(1000, defaultMaxQueuedBytes, { ...defaultLimits, minRequests: 128 }, true);
  // The completions of an earlier backlog must not count.
  send(200);
  await run(1);
  send(4000, { subject: 'down' });
  send(1);
  await run(1);
  t.is(started.at(-1)?.message.subject, 'up');
});

test('a shard that is down does not enlarge the window of a node that is merely slow', async (t) => {
  const { admission, send, run } = modelNode(300, defaultMaxQueuedBytes, { ...defaultLimits, minRequests: 128 }, true);
  send(4000);
  await run(2);
  t.true(admission.load < 1500, `${admission.load}`);
});

test('a full queue refuses at once', (t) => {
  const { budget, refused, send } = modelNode(1000, 100_000);
  send(2000);
  t.true(budget.bytes > 99_000 && budget.bytes <= 100_000);
  t.is(refused.length, 2000 - 1024 - budget.requests);
});

test('a stopping node serves its queue for 8 s, and refuses the rest', async (t) => {
  const { clock, budget, started, refused, send, run } = modelNode(100);
  send(5000);
  budget.stoppingSinceMs = clock.nowMs();
  await run(7.9);
  t.is(refused.length, 0);
  await run(0.2);
  t.is(started.length + refused.length, 5000);
});

test('the ordered requests of all clients get half of the turns', async (t) => {
  const { started, send, run } = modelNode(1000);
  send(5000, { isOrdered: true });
  for (let client = 0; client < 50; client++) send(100, { client: `c${client}` });
  started.length = 0;
  await run(2);
  const share = started.filter(({ message }) => message.replyTo?.startsWith('a')).length / started.length;
  t.true(share > 0.45 && share < 0.55, `${share}`);
});

test('the window does not grow while a slow node works through the first requests of a burst', async (t) => {
  const { admission, send, run } = modelNode(300);
  send(5000);
  const loads: number[] = [];
  await run(3, () => loads.push(admission.load));
  t.is(Math.max(...loads), 1024);
});

test('the window for key requests shrinks to what a slow cluster completes in its target time', async (t) => {
  const { admission, send, run } = modelNode(300);
  send(5000);
  await run(6);
  t.true(admission.load > 64 && admission.load <= 150, `${admission.load}`);
});

test('a fixed delay is not taken for saturation', async (t) => {
  const { started, refused, send, run } = modelNode(1000);
  await run(20, () => send(20, { subject: 'far', timeoutMs: 5000 }));
  t.deepEqual([started.length, refused.length], [4000, 0]);
  t.true(started.every(({ waitedMs }) => waitedMs < 5000 - 1200));
});

test('one later request does not displace the rest of a burst that can be served in time', async (t) => {
  const { started, refused, send, run } = modelNode(1000);
  send(4800, { timeoutMs: 5000 });
  send(1);
  await run(5);
  t.deepEqual([started.length, refused.length], [4801, 0]);
});

test('from the start of an overload, every request is started or refused well within its timeout', async (t) => {
  for (const [factor, timeoutMs] of [
    [1.2, 0],
    [2, 0],
    [5, 0],
    [2, 5000],
    [10, 5000],
  ] as const) {
    const { started, refused, send, run } = modelNode(1000);
    await run(30, () => send(100 * factor, { timeoutMs }));
    t.true(started.length >= 29_500 && refused.length > 0, `${started.length} started`);
    t.true([...started, ...refused].every(({ waitedMs }) => waitedMs < 4000));
    t.true(refused.every(({ code }) => code === 'BUSY'));
  }
});

test('callers that wait for their responses are served however long their queue is', async (t) => {
  const { started, refused, send, run } = modelNode(1000);
  send(9000);
  await run(90, () => send(100));
  t.deepEqual([refused.length, started.length >= 90_000], [0, true]);
});

test('a long stream at twice the capacity is served if its callers are known to wait', async (t) => {
  for (const [assumedTimeoutMs, options] of [
    [5000, { timeoutMs: 60_000 }],
    [60_000, {}],
    [5000, { hasReply: false }],
  ] as const) {
    const { started, refused, send, run } = modelNode(1000, undefined, undefined, false, assumedTimeoutMs);
    await run(20, () => send(200, options));
    await run(21);
    t.deepEqual([started.length, refused.length], [40_000, 0]);
  }
});

test('overload is recognized although no client has more than one request waiting', async (t) => {
  const { started, refused, send, run } = modelNode(1000);
  let client = 0;
  await run(20, () => {
    for (const end = client + 200; client < end; client++) send(1, { client: `c${client}` });
  });
  t.true(started.length >= 19_500 && refused.length >= 18_000, `${started.length} started`);
  t.true([...started, ...refused].every(({ waitedMs }) => waitedMs < 4000));
});

test('a new client is not judged by the wait of a client with a long timeout', async (t) => {
  const { refused, send, run } = modelNode(1000);
  await run(8, () => send(200, { timeoutMs: 60_000 }));
  await run(8, () => {
    for (let client = 0; client < 3; client++) send(1, { client: `b${client}`, subject: 'down' });
    send(200, { timeoutMs: 60_000 });
  });
  t.is(refused.length, 0);
});

test('a stall of the node is not taken for overload', async (t) => {
  for (const timeoutMs of [0, 5000]) {
    const { clock, refused, send, run } = modelNode(10_000);
    await run(1, () => send(400, { timeoutMs }));
    for (let ms = 0; ms < 3000; ms += stepMs) {
      send(400, { timeoutMs });
      await clock.advance(stepMs);
    }
    await run(5, () => send(400, { timeoutMs }));
    t.is(refused.length, 0);
  }
});

test('a second burst does not end a first one if both fit into their timeout', async (t) => {
  const { started, refused, send, run } = modelNode(3000);
  send(20_000, { timeoutMs: 10_000 });
  await run(4.1);
  await run(1.5, () => send(500, { timeoutMs: 10_000 }));
  await run(4);
  t.deepEqual([started.length, refused.length], [27_500, 0]);
});

test('the overload of other writers does not displace accepted writes without a reply subject', async (t) => {
  const { started, refused, send, run } = modelNode(2000);
  send(20_000, { isOrdered: true, hasReply: false });
  await run(12, () => send(300, { isOrdered: true }));
  t.true(refused.length > 0);
  t.is(started.filter(({ message }) => message.replyTo === undefined).length, 20_000);
});

test('overload is recognized although the queue is too full to grow', async (t) => {
  const { started, send, run } = modelNode(1000, 2_000_000);
  await run(10, () => send(500));
  started.length = 0;
  await run(1, () => send(500));
  t.true(started.length >= 900 && started.every(({ waitedMs }) => waitedMs < 1000));
});

test('the timeouts of one client do not end the burst of another', async (t) => {
  const { started, send, run } = modelNode(1000);
  send(14_000, { timeoutMs: 20_000 });
  await run(12, () => {
    send(200, { client: 'b', timeoutMs: 1000 });
    send(1, { timeoutMs: 20_000 });
  });
  await run(10);
  t.is(started.filter(({ message }) => message.replyTo?.startsWith('a.')).length, 14_120);
});

test('a turn starts a request that waits behind a thousand expired ones', (t) => {
  const deferred: (() => void)[] = [];
  let nowMs = 0;
  const clock = { nowMs: () => nowMs, after: () => undefined, defer: (action: () => void) => deferred.push(action) };
  const budget = new QueueBudget(defaultMaxQueuedBytes);
  const admission = new AdmissionController(clock as never, 'requests', { maxRequests: 1, maxBytes: 100 }, budget);
  const tickets: AdmissionTicket[] = [];
  const message = { subject: 'up', payload, replyTo: 'a.1', headers: undefined, noResponders: false };
  for (const timeoutMs of [...Array(1001).fill(10), 5000])
    admission.submit({ start: (_, ticket) => tickets.push(ticket), refuse() {}, timeoutOf: () => timeoutMs }, message);
  nowMs = 50;
  tickets[0]?.release();
  deferred[0]?.();
  t.is(tickets.length, 2);
  deferred[1]?.();
  t.is(budget.timeouts, 1000);
});

test('a turn starts fewer requests if each takes long to start', (t) => {
  const deferred: (() => void)[] = [];
  let nowMs = 0;
  const clock = { nowMs: () => nowMs, after: () => undefined, defer: (action: () => void) => deferred.push(action) };
  const budget = new QueueBudget(defaultMaxQueuedBytes);
  const admission = new AdmissionController(clock as never, 'requests', { maxRequests: 400, maxBytes: 1e6 }, budget);
  const tickets: AdmissionTicket[] = [];
  const start = (_: BusMessage, ticket: AdmissionTicket): void => {
    tickets.push(ticket);
    nowMs++;
  };
  const message = { subject: 'up', payload, replyTo: 'a.1', headers: undefined, noResponders: false };
  for (let count = 0; count < 800; count++) admission.submit({ start, refuse() {} }, message);
  for (const ticket of tickets.splice(0)) ticket.release();
  deferred.shift()?.();
  t.is(tickets.length, 32);
  while (deferred.length > 0) deferred.shift()?.();
  t.is(tickets.length, 400);
});
