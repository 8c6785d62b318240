/**
 * Goal: a client that reads a lot at once does not delay other clients. Method: large responses go over a connection
 * whose flushes the test completes; large values are read from a store that counts what it copies.
 */
import test from '#ava';
import {
  type PointRead,
  PointReader,
  type PointReaderDeps,
} from '../../../../../../src/node/multiraft/operations/reads/point-reader.js';
import { errorResult, readResult } from '../../../../../../src/node/multiraft/operations/results.js';
import { type LargeResponse, LargeResponsePacer } from '../../../../../../src/protocol/transport/index.js';
import { ConsistencyLevel, codeNumber, type OperationResult } from '../../../../../../src/protocol/wire/index.js';
import { groupsOf } from '../../../../../support/builders/groups.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

const limits = { inFlightBytes: 400, inFlightBytesPerClient: 200, bufferedBytes: 1000, maxPauseMs: 0 };

class Line {
  readonly clock = new VirtualClock();
  readonly log: string[] = [];
  isConnected = true;
  private readonly flushes: (() => void)[] = [];
  readonly responses: LargeResponsePacer;

  constructor(maxWaitMs?: number, some = limits) {
    const bus = {
      flush: () => new Promise<void>((resolve) => this.flushes.push(resolve)),
      isConnected: () => this.isConnected,
    };
    this.responses = new LargeResponsePacer(bus, this.clock, maxWaitMs, some);
  }

  add(requester: string, name: string, bytes = 100, mayRefuse = true): void {
    const refuse = mayRefuse ? { refuse: () => void this.log.push(`${name} refused`) } : {};
    this.responses.add(`_INBOX.${requester}.${name}`, {
      bytes,
      bufferedBytes: bytes,
      send: () => this.log.push(name),
      ...refuse,
    });
  }

  /** Lets the oldest `count` pending sends reach the server. */
  async arrive(count = 1): Promise<void> {
    for (const resolve of this.flushes.splice(0, count)) resolve();
    await this.clock.advance(0);
  }

  take(): readonly string[] {
    return this.log.splice(0);
  }
}

test("a client with more to read pauses for four times its last response's duration while others are served", async (t) => {
  const line = new Line(undefined, { ...limits, inFlightBytesPerClient: 100, maxPauseMs: 200 });
  for (const name of ['a1', 'a2', 'a3', 'a4']) line.add('a', name);
  line.responses.recordSmallResponse();
  await line.clock.advance(10);
  await line.arrive();
  line.add('b', 'b1');
  await line.clock.advance(39);
  t.deepEqual(line.take(), ['a1', 'b1']);
  await line.clock.advance(1);
  t.deepEqual(line.take(), ['a2']);
  await line.clock.advance(300);
  line.responses.recordSmallResponse();
  await line.arrive(2);
  await line.clock.advance(199);
  t.deepEqual(line.take(), [], 'at most 200 ms');
  await line.clock.advance(1);
  t.deepEqual(line.take(), ['a3']);
  await line.clock.advance(2001);
  await line.arrive();
  t.deepEqual(line.take(), ['a4'], 'nobody else is there');
});

test('while one client pauses, the shared capacity is free for others', async (t) => {
  const line = new Line(undefined, { ...limits, inFlightBytes: 100, inFlightBytesPerClient: 100, maxPauseMs: 200 });
  for (const name of ['a1', 'a2']) line.add('a', name);
  line.add('b', 'b1');
  line.responses.recordSmallResponse();
  await line.clock.advance(10);
  await line.arrive();
  t.deepEqual(line.take(), ['a1', 'b1'], 'who waited is served at once');
  await line.arrive();
  line.add('c', 'c1');
  t.deepEqual(line.take(), ['c1']);
});

test('the bytes in flight are limited per client and in total', async (t) => {
  const line = new Line();
  for (const name of ['a1', 'a2', 'a3']) line.add('a', name);
  for (const name of ['b1', 'b2', 'b3']) line.add('b', name);
  line.add('c', 'c1');
  t.deepEqual(line.take(), ['a1', 'a2', 'b1', 'b2'], 'all that may be under way');
  await line.arrive();
  t.is(line.take().length, 1);
  await line.arrive(10);
  await line.arrive(10);
  t.is(line.take().length, 2, 'all are sent in the end');
});

test("clients take turns: a small request does not wait for all of another client's", async (t) => {
  const line = new Line(undefined, { ...limits, inFlightBytes: 100, bufferedBytes: 1e6 });
  for (let at = 0; at < 50; at++) line.add('greedy', `g${at}`);
  line.add('modest', 'm');
  line.take();
  await line.arrive();
  await line.arrive();
  t.true(line.take().includes('m'));
});

test('a response larger than all limits is sent when it is alone', async (t) => {
  const line = new Line();
  line.add('a', 'huge', 5000);
  line.add('a', 'next');
  t.deepEqual(line.take(), ['huge']);
  await line.arrive();
  t.deepEqual(line.take(), ['next']);
});

test('a response that would hold too much memory is refused, unless it reports writes', async (t) => {
  const line = new Line();
  for (let at = 0; at < 12; at++) line.add('a', `${at}`);
  line.add('a', 'one too many');
  line.add('a', 'of writes', 100, false);
  t.deepEqual(line.take(), ['0', '1', 'one too many refused']);
  t.is(line.responses.counters.refused, 1);
  for (let round = 0; round < 12; round++) await line.arrive(10);
  t.is(line.take().at(-1), 'of writes');
});

test('a request that has waited as long as the client timeout is told to retry', async (t) => {
  const line = new Line(300);
  for (const name of ['1', '2', '3']) line.add('a', name);
  line.add('a', 'of writes', 100, false);
  line.take();
  await line.clock.advance(250);
  t.deepEqual(line.take(), []);
  await line.clock.advance(150);
  t.deepEqual(line.take(), ['3 refused']);
  await line.arrive(10);
  t.deepEqual(line.take(), ['of writes']);
});

test('nothing waits for a lost connection, or for the end of the process', async (t) => {
  const line = new Line();
  line.isConnected = false;
  for (let at = 0; at < 9; at++) line.add('a', `${at}`);
  await line.clock.advance(10);
  t.is(line.take().length, 9);
  line.isConnected = true;
  for (let at = 0; at < 9; at++) line.add('a', `${at}`);
  line.responses.sendAll();
  t.is(line.take().length, 9);
});

const largeBytes = 500_000;

/** A group in which `large` values have half a megabyte, and others one byte. */
function reads(isReadable = true) {
  const line = new Line(300, { inFlightBytes: 4e6, inFlightBytesPerClient: 1e6, bufferedBytes: 64e6, maxPauseMs: 0 });
  const answered: OperationResult[] = [];
  const copied = { bytes: 0 };
  const store = {
    hasMovedKey: () => false,
    getCached: (_: number, key: Buffer, _nowMs: number, maxBytes = Number.POSITIVE_INFINITY) => {
      const bytes = key.toString() === 'large' ? largeBytes : 1;
      if (bytes > maxBytes) return bytes;
      copied.bytes += bytes;
      return { value: { value: Buffer.alloc(bytes), revision: 1, expiresAtMs: 0 } };
    },
  };
  const group = { isReadable, hasWholeState: isReadable, installCount: 0 };
  const deps = { clock: line.clock, store, largeResponses: line.responses, groups: groupsOf() };
  const reader = new PointReader<PointRead>(deps as unknown as PointReaderDeps, {
    expiryTimeMs: () => 0,
    valueResult: ({ pendingOp }, value) => readResult(pendingOp.operation, value, ConsistencyLevel.Linearizable, 7),
    damageResult: ({ pendingOp }, message) => errorResult(pendingOp.operation.requestId, 'CORRUPT', message),
    respond: (_, result) => void answered.push(result),
  });
  const add = (requester: string, key: string, requestId: number): void => {
    const operation = { key: Buffer.from(key), bucketId: 1, requestId };
    const pendingOp = { operation, replyTo: `_INBOX.${requester}.0` };
    reader.read({ pendingOp, group, installCount: 0 } as unknown as PointRead, 0);
  };
  return { line, answered, copied, add };
}

test('400 reads of 500 KB at once: a turn copies little, and small reads among them are answered in it', async (t) => {
  const { line, answered, copied, add } = reads();
  for (let at = 0; at < 400; at++) {
    add('greedy', 'large', at);
    if (at % 4 === 0) add('modest', 'small', 1000 + at);
  }
  t.is(answered.filter(({ requestId }) => requestId >= 1000).length, 100);
  t.true(copied.bytes <= 1e6 + largeBytes, `${copied.bytes} bytes copied in one turn`);
  for (let round = 0; answered.length < 500 && round < 400; round++) {
    const before = copied.bytes;
    await line.arrive(10);
    t.true(copied.bytes - before <= 1e6 + largeBytes);
  }
  t.is(new Set(answered.map(({ requestId }) => requestId)).size, 500, 'each has an answer');
  t.true(answered.every(({ code }) => code === 0));
});

test("a replica that is being replaced when a large value's turn comes tells the client to retry", async (t) => {
  const { answered, add } = reads(false);
  add('a', 'large', 1);
  t.deepEqual(
    answered.map(({ code, value }) => [code, value.length]),
    [[codeNumber('BUSY'), 0]],
  );
});

test('a response that must be read first keeps its reservation until it was sent and has arrived', async (t) => {
  const line = new Line(undefined, { ...limits, inFlightBytesPerClient: 100 });
  let onSent = (): void => {};
  const send: LargeResponse['send'] = (turn) => {
    onSent = turn.defer();
  };
  line.responses.add('_INBOX.a.cold', { bytes: 100, bufferedBytes: 0, send });
  line.add('a', 'next');
  await line.arrive();
  t.deepEqual(line.take(), []);
  onSent();
  await line.arrive();
  t.deepEqual(line.take(), ['next']);
});
