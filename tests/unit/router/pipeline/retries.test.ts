/**
 * Goal: refusals and losses lead to the right retry, and the reported outcome of an operation is true.
 * Method: scripted fake nodes on a virtual clock.
 */
import test from '#ava';
import { type ErrorCode, isRingraftError, type NodeId, type RingraftError } from '../../../../src/base/index.js';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import { type ClientFixture, rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal } from '../../../support/fakes/fake-cluster.js';

const nodesAsked = ({ cluster }: ClientFixture): string[] => cluster.batches.map(({ node }) => node);
const sequencesSent = ({ cluster }: ClientFixture): number[] =>
  cluster.batches.flatMap(({ batch }) => batch.operations.map(({ sequence }) => sequence));

/** A cluster of one shard; the client believes that `n1` leads it. */
async function oneShard(options: Parameters<typeof startFixture>[0] = {}): Promise<ClientFixture> {
  return startFixture({ shards: 1, ...options });
}

test('NOT_LEADER with a hint is followed at once', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  cluster.leadAll('n2' as NodeId);
  const startedMs = clock.nowMs();
  await clock.until(client.put('default', 'k', 'v'));
  t.deepEqual(nodesAsked(fixture), ['n1', 'n2']);
  t.is(clock.nowMs() - startedMs, 4, 'two round trips of 2 ms, no pause');
  await clock.until(client.get('default', 'k'));
  t.is(nodesAsked(fixture).at(-1), 'n2', 'and remembered');
});

test('a node is probed only after it has owed a response for 40 ms, however long it was not asked before', async (t) => {
  const { clock, cluster, client } = await oneShard();
  const probeCount = (): number => cluster.batches.filter(({ batch }) => batch.operations.length === 0).length;
  await clock.until(client.put('default', 'k', 'v'));
  await clock.advance(1000);
  cluster.script = () => 'lost';
  const get = client.get('default', 'k');
  await clock.advance(35);
  t.is(probeCount(), 0);
  await clock.advance(20);
  t.is(probeCount(), 1);
  cluster.script = () => undefined;
  await clock.until(get);
});

test('circular leader hints are followed with backoff', async (t) => {
  const fixture = await oneShard({ timeoutMs: 1000 });
  const { clock, cluster, client } = fixture;
  cluster.script = ({ requestId }, node) =>
    refusal(requestId, 'NOT_LEADER', { leaderHint: node === 'n1' ? 'n2' : 'n1' });
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.code, 'NO_LEADER');
  t.is(error.happened, 'no');
  t.true(cluster.batches.length < 100, `${cluster.batches.length} attempts in a second`);
  t.true(cluster.batches.length > 10);
});

test('without a leader every replica is tried, with backoff, until there is one', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  cluster.leadAll(null);
  const put = client.put('default', 'k', 'v');
  await clock.advance(1000);
  t.deepEqual([...new Set(nodesAsked(fixture))].sort(), ['n1', 'n2', 'n3']);
  t.true(cluster.batches.length <= 60, `${cluster.batches.length} attempts in a second`);
  cluster.leadAll('n3' as NodeId);
  await clock.until(put);
  t.is(cluster.appliedWrites.length, 1);
  t.deepEqual([...new Set(sequencesSent(fixture))], [1]);
});

test('a write that all nodes refuse until the timeout is NO_LEADER and did not happen', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 700 });
  cluster.leadAll(null);
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.code, 'NO_LEADER');
  t.is(error.happened, 'no');
  t.true(clock.nowMs() < 800);
});

test('BUSY is retried on the same node with backoff', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  let refusals = 5;
  cluster.script = ({ requestId }) => (refusals-- > 0 ? refusal(requestId, 'BUSY') : undefined);
  await clock.until(client.put('default', 'k', 'v'));
  t.deepEqual(
    nodesAsked(fixture),
    Array.from({ length: 6 }, () => 'n1'),
  );
  t.true(clock.nowMs() >= 100, 'the pauses grow');
  t.is(cluster.appliedWrites.length, 1);
});

test('an error names its timeout in whole milliseconds', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 500 });
  cluster.script = ({ requestId }) => refusal(requestId, 'BUSY');
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v', { timeoutMs: 67.2366 }))) as RingraftError;
  t.regex(error.message, /after 67 ms$/);
});

test('BUSY until the timeout is BUSY and did not happen', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 500 });
  cluster.script = ({ requestId }) => refusal(requestId, 'BUSY', { message: 'its memory is full' });
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.message, 'the leader of the key is overloaded (its memory is full); gave up after 500 ms');
  t.is(error.code, 'BUSY');
  t.is(error.happened, 'no');
});

test('a lost message is sent again with the same sequence and another request id', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  let losses = 1;
  cluster.script = () => (losses-- > 0 ? 'lost' : undefined);
  await clock.until(client.put('default', 'k', 'v'));
  t.deepEqual(sequencesSent(fixture).slice(0, 2), [1, 1]);
  const ids = cluster.batches.flatMap(({ batch }) => batch.operations.map(({ requestId }) => requestId));
  t.is(new Set(ids).size, ids.length);
  t.true(clock.nowMs() >= 400 && clock.nowMs() < 500);
});

test('a write that was lost on the way to a silent leader is resent soon after that leader is heard again', async (t) => {
  const { bus, clock, cluster, client } = await oneShard();
  const startedMs = clock.nowMs();
  bus.filter = ({ subject }) => !subject.endsWith('.n1');
  const put = client.put('default', 'k', 'v');
  // The third attempt is sent after 1.2 s, and is lost too.
  await clock.advance(1350);
  bus.filter = () => true;
  await clock.until(client.get('default', 'other'));
  await clock.until(put);
  t.true(clock.nowMs() - startedMs < 1800, `${clock.nowMs() - startedMs} ms`);
  t.is(cluster.appliedWrites.length, 1);
});

test('a leader that answers a write late gets the next one without a redirect', async (t) => {
  const { bus, clock, client } = await oneShard();
  bus.delayMs = () => 300;
  await clock.until(client.put('default', 'k', 'first'));
  const startedMs = clock.nowMs();
  await clock.until(client.put('default', 'k', 'second'));
  t.is(clock.nowMs() - startedMs, 2 * 300);
});

test('a write whose responses are lost is applied once', async (t) => {
  const { clock, cluster, client } = await oneShard();
  let losses = 3;
  cluster.script = (_operation, node) => (node === 'n1' && losses-- > 0 ? 'unanswered' : undefined);
  const { revision } = await clock.until(client.put('default', 'k', 'v'));
  t.is(revision, 1);
  t.is(cluster.appliedWrites.length, 1);
});

test('a write with an unknown outcome is retried with the same sequence, and applied once', async (t) => {
  const { clock, cluster, client } = await oneShard();
  let executed = false;
  cluster.script = ({ requestId, kind }) => {
    if (executed || kind !== OperationKind.Put) return undefined;
    executed = true;
    return refusal(requestId, 'NOT_LEADER', { maybeHappened: true });
  };
  await clock.until(client.put('default', 'k', 'v', { ifAbsent: true }));
  t.is(cluster.appliedWrites.length, 1);
});

test('an unanswered write is TIMEOUT with an unknown outcome, and an unanswered read did not happen', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 1500 });
  cluster.script = () => 'lost';
  const put = client.put('default', 'k', 'v');
  const get = client.get('default', 'k');
  const writeError = (await rejectionOf(clock, put)) as RingraftError;
  t.is(writeError.code, 'TIMEOUT');
  t.is(writeError.happened, 'unknown');
  t.regex(writeError.message, /1500 ms/);
  const readError = (await rejectionOf(clock, get)) as RingraftError;
  t.is(readError.code, 'TIMEOUT');
  t.is(readError.happened, 'no');
});

test('a write is not resent after the machine slept for longer than the shard may keep its session', async (t) => {
  const fixture = await oneShard({ timeoutMs: 10_000 });
  const { clock, cluster, client } = fixture;
  cluster.script = () => 'unanswered';
  const put = rejectionOf(clock, client.put('default', 'k', 'v'));
  await clock.advance(100);
  cluster.script = () => undefined;
  clock.suspendedMs = 2 * 3_600_000;
  const error = (await put) as RingraftError;
  t.is(error.code, 'TIMEOUT');
  t.is(error.happened, 'unknown');
  t.deepEqual(sequencesSent(fixture), [1]);
  t.is(cluster.appliedWrites.length, 1);
});

test('one lost attempt among refusals leaves the outcome unknown', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 2000 });
  let attempts = 0;
  cluster.script = ({ requestId }) => (attempts++ === 0 ? 'lost' : refusal(requestId, 'NOT_LEADER'));
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.code, 'TIMEOUT');
  t.is(error.happened, 'unknown');
});

test('a node that may have proposed the write leaves the outcome unknown', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 600 });
  let attempts = 0;
  cluster.script = ({ requestId }) => refusal(requestId, 'NOT_LEADER', { maybeHappened: attempts++ === 0 });
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.code, 'TIMEOUT');
  t.is(error.happened, 'unknown');
});

test('a late response to an abandoned attempt settles the operation', async (t) => {
  const { clock, cluster, bus, client } = await oneShard();
  let held: (() => void) | undefined;
  bus.filter = ({ subject, payload }) => {
    if (held !== undefined || !subject.startsWith('_INBOX') || cluster.batches.length === 0) return true;
    held = () => bus.publish('client', subject, payload);
    return false;
  };
  cluster.script = () => (cluster.batches.length > 1 ? 'lost' : undefined);
  const put = client.put('default', 'k', 'v');
  await clock.advance(600);
  t.true(cluster.batches.length > 1, 'another attempt was made');
  held?.();
  t.is((await clock.until(put, 5)).revision, 1);
});

/** Starts a put every 50 ms on a node whose responses take longer and longer, up to 1.5 s. */
async function overload({ clock, bus, client }: ClientFixture): Promise<Promise<unknown>[]> {
  const puts: Promise<unknown>[] = [];
  for (let at = 0; at < 200; at++) {
    bus.delayMs = ({ subject }) => (subject.startsWith('_INBOX') ? Math.min(1500, 15 * at) : 1);
    puts.push(client.put('default', `k${at}`, 'v'));
    await clock.advance(50);
  }
  return puts;
}

test('writes are not resent to a node that is slow but keeps responding', async (t) => {
  const fixture = await oneShard({ timeoutMs: 30_000 });
  await fixture.clock.until(Promise.all(await overload(fixture)));
  t.is(sequencesSent(fixture).length, 200);
});

test('a slow node may be silent for longer than a fast one', async (t) => {
  const fixture = await oneShard({ timeoutMs: 30_000 });
  const { clock, client } = fixture;
  await clock.until(Promise.all(await overload(fixture)));
  await clock.advance(2000);
  await clock.until(client.put('default', 'last', 'v'));
  t.is(sequencesSent(fixture).length, 201);
});

test('a write that a slow node has lost is resent in time', async (t) => {
  const fixture = await oneShard({ timeoutMs: 30_000 });
  const { clock, cluster, client } = fixture;
  const puts = await overload(fixture);
  let losses = 1;
  cluster.script = () => (losses-- > 0 ? 'lost' : undefined);
  await clock.until(Promise.all([...puts, client.put('default', 'lost', 'v', { timeoutMs: 4000 })]));
  t.is(cluster.appliedWrites.length, 201);
});

test('a slow node that freezes is left after twice its response time, although it responded after the attempt', async (t) => {
  const fixture = await oneShard({ timeoutMs: 30_000 });
  const { clock, cluster, bus, client } = fixture;
  const puts = await overload(fixture);
  // The responses that are under way still arrive, for 1.5 s.
  bus.delayMs = () => 1;
  bus.filter = ({ subject }) => !subject.endsWith('.n1');
  cluster.leadAll('n2' as NodeId);
  const startedMs = clock.nowMs();
  await clock.until(client.put('default', 'last', 'v'));
  const tookMs = clock.nowMs() - startedMs;
  t.true(tookMs < 1500 + 2 * 1500 + 100, `${tookMs} ms`);
  await clock.until(Promise.all(puts));
});

test('pending operations of a dead node fail over at once', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  cluster.stop('n1' as NodeId);
  cluster.leadAll('n2' as NodeId);
  const startedMs = clock.nowMs();
  const puts = Array.from({ length: 50 }, (_, at) => client.put('default', `k${at}`, 'v'));
  await clock.until(Promise.all(puts));
  t.true(clock.nowMs() - startedMs < 10, `${clock.nowMs() - startedMs} ms`);
  t.false(nodesAsked(fixture).includes('n1'));
  t.is(cluster.appliedWrites.length, 50);
});

test('when no node is left a write is NO_LEADER and did not happen', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 1000 });
  for (const node of cluster.nodes) cluster.stop(node);
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.code, 'NO_LEADER');
  t.is(error.happened, 'no');
  t.regex(error.message, /no node with a replica of the key is running/);
});

test('when a node dies, only the operations that it had received have an unknown outcome', async (t) => {
  const { clock, cluster, client } = await oneShard({ timeoutMs: 1000 });
  cluster.script = () => 'lost';
  const first = client.put('default', 'first', 'v');
  await clock.advance(10);
  for (const node of cluster.nodes) cluster.stop(node);
  const second = client.put('default', 'second', 'v');
  t.is(((await rejectionOf(clock, first)) as RingraftError).happened, 'unknown');
  const error = (await rejectionOf(clock, second)) as RingraftError;
  t.true(error.happened === 'unknown' || error.code === 'NO_LEADER', 'the 503 cannot be told from one for the first');
  // From here on every batch is refused for lack of responders.
  const third = (await rejectionOf(clock, client.put('default', 'third', 'v'))) as RingraftError;
  t.is(third.code, 'NO_LEADER');
  t.is(third.happened, 'no');
});

test('a node that comes back is used again', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  cluster.stop('n1' as NodeId);
  const put = client.put('default', 'k', 'v');
  await clock.advance(200);
  cluster.start('n1' as NodeId);
  await clock.until(put);
  t.is(nodesAsked(fixture).at(-1), 'n1');
});

test('WRONG_SHARD refreshes the map', async (t) => {
  const { clock, cluster, client } = await oneShard();
  await clock.advance(1000);
  const before = cluster.mapRequests;
  let refusals = 2;
  cluster.script = ({ requestId }) => (refusals-- > 0 ? refusal(requestId, 'WRONG_SHARD') : undefined);
  await clock.until(client.put('default', 'k', 'v'));
  t.true(cluster.mapRequests > before);
});

test('a response from a node with a newer map refreshes the client’s map, at most once a second', async (t) => {
  const { clock, cluster, client } = await oneShard();
  await clock.advance(2000);
  const before = cluster.mapRequests;
  await clock.until(client.put('default', 'k', 'v'));
  t.is(cluster.mapRequests, before, 'the epochs are the same');
  for (let epoch = 2; epoch <= 5; epoch++) {
    cluster.map = { ...cluster.map, epoch };
    await clock.until(client.put('default', 'k', 'v'));
    await clock.advance(100);
  }
  t.is(cluster.mapRequests, before + 1);
  await clock.advance(1000);
  await clock.until(client.put('default', 'k', 'v'));
  await clock.advance(10);
  t.is(cluster.mapRequests, before + 2);
  await clock.until(client.put('default', 'k', 'v'));
  t.is(cluster.mapRequests, before + 2, 'and then it is as new as theirs');
});

test('non-retryable responses are returned unchanged', async (t) => {
  const { clock, cluster, client } = await oneShard();
  const final: ErrorCode[] = ['TOO_LARGE', 'BAD_REQUEST', 'DENIED', 'SESSION_EXPIRED', 'DISK_FULL', 'CORRUPT'];
  for (const code of final) {
    cluster.script = ({ requestId }) => refusal(requestId, code, { message: 'because' });
    const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
    t.is(error.code, code);
    t.is(error.happened, 'no');
    t.is(error.message, 'because');
  }
  t.is(cluster.batches.length, final.length);
});

test('a final response after a lost attempt leaves the outcome unknown', async (t) => {
  const { clock, cluster, client } = await oneShard();
  let attempts = 0;
  cluster.script = ({ requestId }) => (attempts++ === 0 ? 'lost' : refusal(requestId, 'SESSION_EXPIRED'));
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.code, 'SESSION_EXPIRED');
  t.is(error.happened, 'unknown');
});

test('while disconnected nothing is sent; afterwards everything is', async (t) => {
  const { clock, bus, cluster, client } = await oneShard();
  bus.setConnected(false);
  const put = client.put('default', 'k', 'v');
  await clock.advance(1000);
  t.is(cluster.batches.length, 0);
  bus.setConnected(true);
  const startedMs = clock.nowMs();
  await clock.until(put);
  t.is(clock.nowMs() - startedMs, 2);
});

test('a write that never left a disconnected client is UNREACHABLE and did not happen', async (t) => {
  const { clock, bus, client } = await oneShard({ timeoutMs: 300 });
  bus.setConnected(false);
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.code, 'UNREACHABLE');
  t.is(error.happened, 'no');
});

test('requests whose responses were lost with a connection are resent on reconnect', async (t) => {
  const { clock, bus, cluster, client } = await oneShard();
  let losses = 1;
  cluster.script = () => (losses-- > 0 ? 'unanswered' : undefined);
  const put = client.put('default', 'k', 'v');
  await clock.advance(20);
  bus.setConnected(false);
  await clock.advance(20);
  bus.setConnected(true);
  const startedMs = clock.nowMs();
  await clock.until(put);
  t.is(clock.nowMs() - startedMs, 2);
  t.is(cluster.appliedWrites.length, 1);
});

test('operations that wait for the window also time out', async (t) => {
  const { clock, cluster, client } = await oneShard({ maxInFlight: 2, timeoutMs: 500 });
  cluster.script = () => 'lost';
  const puts = Array.from({ length: 20 }, (_, at) => client.put('default', `k${at}`, 'v'));
  const errors = await Promise.all(puts.map((put) => rejectionOf(clock, put)));
  t.true(errors.every((error) => isRingraftError(error, 'TIMEOUT')));
  const unsent = errors.filter((error) => (error as RingraftError).happened === 'no');
  t.true(unsent.length >= 2);
});

test('close rejects what is in flight and says whether it may have happened', async (t) => {
  const { clock, bus, cluster, client } = await startFixture({ shards: 1, maxInFlight: 2, ownsBus: true });
  cluster.script = () => 'lost';
  const sent = [client.put('default', 'a', 'v'), client.get('default', 'b')];
  const waiting = [client.put('default', 'a', 'w'), client.putMany('default', [['d', 'v']])];
  const settled = Promise.allSettled([...sent, ...waiting]);
  await clock.advance(5);
  await clock.until(client.close());
  await client.close();
  t.true(bus.closed);
  const outcomes = await settled;
  const fates = outcomes.map((outcome) =>
    outcome.status === 'rejected' ? `${outcome.reason.code} ${outcome.reason.happened}` : 'resolved',
  );
  t.deepEqual(fates, ['CLOSED unknown', 'CLOSED no', 'CLOSED no', 'resolved']);
  const batch = outcomes[3];
  const [first] = batch?.status === 'fulfilled' ? (batch.value as { ok: boolean; error: Error }[]) : [];
  t.true(isRingraftError(first?.error, 'CLOSED'));
  t.true(isRingraftError(await rejectionOf(clock, client.get('default', 'k')), 'CLOSED'));
  t.true(isRingraftError(await rejectionOf(clock, client.map()), 'CLOSED'));
  await clock.advance(10_000);
  t.is(clock.pendingTimers, 0);
});
