/**
 * Goal: overlapping calls of `ringraft/kv` keep their order, their own arguments and their own outcomes, and end cleanly.
 * Method: a scripted node on a virtual clock records each write. The bus delays, loses or denies requests.
 */
import test from '#ava';
import type { RingraftError } from '../../../../src/base/index.js';
import { NoopKvCodecs } from '../../../../src/client/nats-kv/index.js';
import { maxOperationBytes } from '../../../../src/protocol/calls/operation-size.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import {
  callOrderHeader,
  decodeRawBatch,
  type RawWrite,
  rawBatchHeader,
  requestHeaders,
} from '../../../../src/protocol/wire/index.js';
import { type ScriptedResponse, scriptedKvm } from '../../../support/fakes/kv-client.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

class Connection {
  readonly clock = new VirtualClock();
  readonly scripted: ReturnType<typeof scriptedKvm>;
  /** The writes that have reached the node, and the values that were applied. */
  readonly writes: RawWrite[] = [];
  readonly applied: string[] = [];
  private readonly revisionBySession = new Map<string | undefined, number>();
  isLost: (subject: string) => boolean = () => false;

  constructor(maxPayloadBytes?: number) {
    this.scripted = scriptedKvm((operation, request) => this.respond(operation, request), this.clock, maxPayloadBytes);
    // A message overtakes the one before it.
    this.scripted.bus.delayMs = () => 5 - 2 * (this.scripted.bus.published.length % 3);
  }

  bucket(codec = NoopKvCodecs()) {
    return this.scripted.kvm.open('b', { codec });
  }

  private respond(op: string, { subject, payload, headers = {} }: BusMessage): ScriptedResponse | undefined {
    const isBatch = rawBatchHeader in headers;
    const writes: RawWrite[] = isBatch
      ? decodeRawBatch(payload)
      : op === 'put' || op === 'del'
        ? [{ op, payload, headers }]
        : [];
    for (const write of writes) this.writes.push(write);
    if (this.isLost(subject)) return undefined;
    const results = writes.map((write) => ({
      revision: this.revisionBySession.getOrInsertComputed(write.headers[requestHeaders.session], () =>
        this.applied.push(String(write.payload)),
      ),
    }));
    return {
      body: isBatch ? results : (this.applied.at(-1) ?? ''),
      headers: { 'Kv-Revision': `${this.applied.length}`, 'Kv-Consistency': 'linearizable' },
    };
  }

  /** Each call's `ok`, or the code and `happened` of its error. */
  outcomes(calls: readonly Promise<unknown>[]): Promise<string[]> {
    const textOf = ({ cause }: { cause: RingraftError }) => `${cause.code} ${cause.happened}`;
    return this.clock.until(Promise.all(calls.map((call) => call.then(() => 'ok', textOf))));
  }

  get fences(): boolean[] {
    return this.writes.map(({ headers }) => headers[callOrderHeader]?.endsWith('!') === true);
  }
}

const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => `${at}`);

test('puts and gets through two buckets of one connection keep their order, in a few requests', async (t) => {
  const nats = new Connection();
  const [writer, reader] = [await nats.bucket(), await nats.bucket()];
  const pairs = numbers(1000).map((value) => Promise.all([writer.put('k', value), reader.get('k')]));
  const results = await nats.clock.until(Promise.all(pairs));
  t.deepEqual(nats.applied, numbers(1000));
  t.true(results.every(([revision, entry], at) => entry?.string() === `${at}` && entry.revision === revision));
  t.true(nats.scripted.requests.length < 10);
});

test('a batch is split to fit max_payload', async (t) => {
  const nats = new Connection(8192);
  const kv = await nats.bucket();
  const values = numbers(30).map((value, at) => value.padEnd(at === 9 ? maxOperationBytes(8192) - 1 : 1000));
  await nats.outcomes(values.map((value) => kv.put('k', value)));
  t.deepEqual(nats.applied, values);
});

test('after a write was given up, writes ask for a fence until one succeeds', async (t) => {
  const nats = new Connection();
  const kv = await nats.bucket();
  nats.isLost = () => nats.writes.length === 1;
  t.deepEqual(await nats.outcomes([kv.put('k', '1', { timeout: 50 }), kv.put('k', '2')]), ['TIMEOUT unknown', 'ok']);
  await nats.outcomes([kv.put('k', '3')]);
  // The put and the purge share a turn, but each takes a request of its own.
  nats.isLost = (subject) => subject.includes('.put.');
  await nats.outcomes([kv.get('k'), kv.put('k', '4', { timeout: 50 }), kv.purge('k')]);
  // A get of an old revision ends the step of the put.
  await nats.outcomes([kv.get('j'), kv.put('j', '5', { timeout: 50 }), kv.get('j', { revision: 1 }), kv.delete('j')]);
  t.deepEqual(nats.fences, [false, true, false, false, true, false, true]);
});

test('a lost write is resent in its session, and the calls behind it wait', async (t) => {
  const nats = new Connection();
  const kv = await nats.bucket();
  await nats.outcomes([kv.get('k')]);
  nats.isLost = () => nats.writes.length === 1;
  t.deepEqual(await nats.outcomes([kv.put('k', '0'), kv.put('k', '1'), kv.get('k')]), ['ok', 'ok', 'ok']);
  const [first, copy, next] = nats.writes.map(({ headers }) => headers[requestHeaders.session]);
  t.true(first !== undefined && first === copy && first !== next);
  t.deepEqual(nats.applied, ['0', '1']);
});

test('a slow write keeps its time, although later calls wait for it', async (t) => {
  const nats = new Connection();
  const kv = await nats.bucket();
  await nats.outcomes([kv.get('k')]);
  const endMs = nats.clock.nowMs() + 4000;
  nats.scripted.bus.delayMs = () => Math.max(1, endMs - nats.clock.nowMs());
  t.deepEqual(await nats.outcomes([kv.put('k', '0'), kv.put('k', '1')]), ['ok', 'ok']);
  t.false(nats.fences.includes(true));
});

test('a call ends at its own timeout, and is not sent afterwards', async (t) => {
  const nats = new Connection();
  const kv = await nats.bucket();
  await nats.outcomes([kv.get('k')]);
  nats.scripted.bus.delayMs = () => 100;
  const put = (value: string, timeout: number) => kv.put('k', value, { timeout });
  const calls = [
    put('first', 5000),
    put('queued', 50),
    put('sent', 250),
    put('batched', 5000),
    kv.get('k'),
    put('behind', 250),
  ];
  t.deepEqual(await nats.outcomes(calls), ['ok', 'TIMEOUT no', 'TIMEOUT unknown', 'ok', 'ok', 'TIMEOUT no']);
  t.deepEqual(nats.applied, ['first', 'sent', 'batched']);
});

test('a denied or silent key fails no first call on another key', async (t) => {
  const nats = new Connection();
  const kv = await nats.bucket();
  nats.scripted.deny(/secret/);
  nats.isLost = (subject) => subject.endsWith('down');
  t.deepEqual(await nats.outcomes(['secret', 'down', 'own'].map((key) => kv.put(key, key))), [
    'DENIED no',
    'TIMEOUT unknown',
    'ok',
  ]);
});

test('a batch of puts and deletes is sent again in parts if NATS refuses the subject of transactions', async (t) => {
  const nats = new Connection();
  const kv = await nats.bucket();
  nats.scripted.deny(/\.txn\./);
  t.deepEqual(await nats.outcomes([kv.put('k', '1'), kv.delete('k'), kv.put('k', '2')]), ['ok', 'ok', 'ok']);
  t.deepEqual(nats.applied, ['1', '', '2']);
});

test('a put owns its bytes, and keys that a codec would merge are refused', async (t) => {
  const nats = new Connection();
  const inHex = (encoding: BufferEncoding) =>
    nats.bucket({
      ...NoopKvCodecs(),
      key: {
        encode: (key) => Buffer.from(key, encoding).toString('hex'),
        decode: (key) => Buffer.from(key, 'hex').toString(encoding),
      },
    });
  const value = Buffer.from('kept');
  const buckets = [await inHex('utf8'), await inHex('utf16le')];
  const calls = buckets.map((bucket) => bucket.put('a\ud83d', value));
  value.fill('x');
  t.deepEqual(await nats.outcomes(calls), ['BAD_REQUEST no', 'ok']);
  t.deepEqual(nats.applied, ['kept']);
});

test('a closed connection ends every call and timer', async (t) => {
  const nats = new Connection();
  const kv = await nats.bucket();
  nats.scripted.bus.filter = () => false;
  const calls = [kv.put('k', '1'), kv.put('k', '2')];
  nats.scripted.client.close();
  t.deepEqual(await nats.outcomes([...calls, kv.get('k')]), ['CLOSED unknown', 'CLOSED no', 'CLOSED no']);
  t.is(nats.clock.pendingTimers, 0);
});

test('a connection that is to be closed waits for the writes that wait for their key, but not for ever', async (t) => {
  for (const isLost of [false, true]) {
    const nats = new Connection();
    const bucket = await nats.bucket();
    nats.isLost = () => isLost;
    for (const value of numbers(10)) bucket.put('k', value).catch(() => {});
    await nats.clock.until(Promise.resolve(nats.scripted.client.waitForUnsentWrites()));
    t.deepEqual(nats.applied, isLost ? [] : numbers(10));
    t.true(nats.clock.nowMs() < 3000);
  }
});
