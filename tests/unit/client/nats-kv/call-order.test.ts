/**
 * Goal: overlapping calls of `ringraft/kv` keep their order, their own arguments and their own outcomes, and end cleanly.
 * Method: a connection on a virtual clock records each request, and delays, loses or denies it.
 */
import test from '#ava';
import { type RingraftError, seededRandom } from '../../../../src/base/index.js';
import { KvBucket } from '../../../../src/client/nats-kv/bucket.js';
import { KvClusterClient } from '../../../../src/client/nats-kv/cluster-client.js';
import { type NatsConnection, type NatsMessage, NoopKvCodecs } from '../../../../src/client/nats-kv/index.js';
import { Requester } from '../../../../src/client/nats-kv/requester.js';
import {
  callOrderHeader,
  decodeRawBatch,
  errorHeaders,
  type RawWrite,
  rawBatchHeader,
  requestHeaders,
} from '../../../../src/protocol/wire/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

class Headers {
  constructor(readonly values: Record<string, string> = {}) {}
  get = (name: string) => this.values[name] ?? '';
  set = (name: string, value: string) => Reflect.set(this.values, name, value);
  delete = (name: string) => Reflect.deleteProperty(this.values, name);
  keys = () => Object.keys(this.values);
}

const denial = (operation: string) =>
  Object.assign(new Error('denied'), { code: 'PERMISSIONS_VIOLATION', permissionContext: { operation } });

const conflict = (): NatsMessage => ({
  data: Buffer.from(JSON.stringify({ error: { code: 'CONFLICT', message: 'another revision', happened: 'no' } })),
  headers: new Headers({ [errorHeaders.errorCode]: '409' }),
});

class Connection implements NatsConnection {
  readonly clock = new VirtualClock();
  readonly subjects: string[] = [];
  /** The writes that were sent, and the values that were applied. */
  readonly writes: RawWrite[] = [];
  readonly applied: string[] = [];
  info = { max_payload: 1024 * 1024 };
  /** The delay of a request, or its error. By default a request overtakes the one before it. */
  fate: (subject: string) => number | Error = () => 5 - 2 * (this.subjects.length % 3);
  private readonly onClose: (() => void)[] = [];
  private hasClosed = false;

  bucket(codec = NoopKvCodecs()): KvBucket {
    const requester = new Requester(this, 'kv', this.clock, seededRandom(1));
    return new KvBucket({
      requester,
      clusterClient: new KvClusterClient(requester, 'c'),
      name: 'b',
      codec,
      timeoutMs: undefined,
    });
  }

  closed = () => new Promise<void>((resolve) => this.onClose.push(resolve));
  isClosed = () => this.hasClosed;

  close(): void {
    this.hasClosed = true;
    for (const listener of this.onClose) listener();
  }

  request: NatsConnection['request'] = async (subject, body = '', { timeout, headers } = { timeout: 0 }) => {
    if (this.hasClosed || body.length > this.info.max_payload) throw new Error('refused by the NATS client');
    this.subjects.push(subject);
    const outcome = this.fate(subject);
    if (outcome instanceof Error) throw outcome;
    const [op, payload, isBatch] = [subject.split('.')[1], Buffer.from(body), Boolean(headers?.get(rawBatchHeader))];
    const writes = isBatch ? decodeRawBatch(payload) : [];
    const isConflict = Number(headers?.get('Kv-Expected-Revision')) > this.applied.length;
    if (!isBatch && !isConflict && (op === 'put' || op === 'del'))
      writes.push({ op, payload, headers: { ...(headers as Headers)?.values } });
    for (const write of writes) this.writes.push(write);
    return new Promise((resolve, reject) => {
      const respond = () => resolve(isConflict ? conflict() : this.apply(writes, isBatch));
      const end = () => (outcome > timeout ? reject(new Error('timeout')) : respond());
      const timer = this.clock.after(Math.min(outcome, timeout), end);
      this.onClose.push(
        () => timer.cancel(),
        () => reject(new Error('closed')),
      );
    });
  };

  private apply(writes: readonly RawWrite[], isBatch: boolean): NatsMessage {
    const results = writes.map(({ payload }) => ({ revision: this.applied.push(String(payload)) }));
    return {
      data: Buffer.from(isBatch ? JSON.stringify(results) : (this.applied.at(-1) ?? '')),
      headers: new Headers({
        'Kv-Revision': `${this.applied.length}`,
      }),
    };
  }

  /** Each call's `ok`, the code and `happened` of its error, or the message of the NATS client's error. */
  outcomes(calls: readonly Promise<unknown>[]): Promise<string[]> {
    const textOf = ({ cause, message }: { cause?: RingraftError; message: string }) =>
      cause === undefined ? message : `${cause.code} ${cause.happened}`;
    return this.clock.until(Promise.all(calls.map((call) => call.then(() => 'ok', textOf))));
  }

  get fences(): boolean[] {
    return this.writes.map(({ headers }) => headers[callOrderHeader]?.endsWith('!') === true);
  }
}

const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => `${at}`);
const lost = Number.POSITIVE_INFINITY;

test('puts and gets through two buckets of one connection keep their order, in a few requests', async (t) => {
  const nats = new Connection();
  const [writer, reader] = [nats.bucket(), nats.bucket()];
  const pairs = numbers(1000).map((value) => Promise.all([writer.put('k', value), reader.get('k')]));
  const results = await nats.clock.until(Promise.all(pairs));
  t.deepEqual(nats.applied, numbers(1000));
  t.true(results.every(([revision, entry], at) => entry?.string() === `${at}` && entry.revision === revision));
  t.true(nats.subjects.length < 10);
});

test('a batch is split to fit max_payload', async (t) => {
  const nats = new Connection();
  const kv = nats.bucket();
  nats.info.max_payload = 8192;
  const values = numbers(30).map((value, at) => value.padEnd(at === 9 ? 8000 : 1000));
  await nats.outcomes(values.map((value) => kv.put('k', value)));
  t.deepEqual(nats.applied, values);
});

test('after a write was given up, writes ask for a fence until one succeeds', async (t) => {
  const nats = new Connection();
  const kv = nats.bucket();
  nats.fate = (subject) => (subject.includes('.put.') && nats.writes.length === 0 ? lost : 1);
  t.deepEqual(await nats.outcomes([kv.put('k', '1', { timeout: 50 }), kv.put('k', '2')]), ['timeout', 'ok']);
  await nats.outcomes([kv.put('k', '3')]);
  // The put and the purge share a turn, but each takes a request of its own.
  nats.fate = (subject) => (subject.includes('.put.') ? lost : 1);
  await nats.outcomes([kv.get('k'), kv.put('k', '4', { timeout: 50 }), kv.purge('k')]);
  t.deepEqual(nats.fences, [false, true, false, false, true]);
});

test('a lost write is resent in its session, and the calls behind it wait', async (t) => {
  const nats = new Connection();
  const kv = nats.bucket();
  await nats.outcomes([kv.get('k')]);
  nats.fate = (subject) => (subject.includes('.put.') && nats.writes.length === 0 ? lost : 1);
  t.deepEqual(await nats.outcomes([kv.put('k', '0'), kv.put('k', '1'), kv.get('k')]), ['ok', 'ok', 'ok']);
  const [first, copy, next] = nats.writes.map(({ headers }) => headers[requestHeaders.session]);
  t.true(first !== undefined && first === copy && first !== next);
  t.deepEqual(nats.applied, ['0', '1']);
});

test('a slow write keeps its time, although later calls wait for it', async (t) => {
  const nats = new Connection();
  const kv = nats.bucket();
  await nats.outcomes([kv.get('k')]);
  const endMs = nats.clock.nowMs() + 4000;
  nats.fate = () => Math.max(1, endMs - nats.clock.nowMs());
  t.deepEqual(await nats.outcomes([kv.put('k', '0'), kv.put('k', '1')]), ['ok', 'ok']);
  t.false(nats.fences.includes(true));
});

test('a call ends at its own timeout, and is not sent afterwards', async (t) => {
  const nats = new Connection();
  const kv = nats.bucket();
  await nats.outcomes([kv.get('k')]);
  nats.fate = () => 200;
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
  const kv = nats.bucket();
  nats.fate = (subject) => ({ secret: denial('publish'), down: lost })[subject.split('.')[3] as string] ?? 1;
  t.deepEqual(await nats.outcomes(['secret', 'down', 'own'].map((key) => kv.put(key, key))), [
    'denied',
    'timeout',
    'ok',
  ]);
});

test('a batch of puts and deletes is sent again in parts only if NATS has refused to deliver it', async (t) => {
  for (const [operation, applied] of [
    ['publish', ['1', '', '2']],
    ['subscription', ['1']],
  ] as const) {
    const nats = new Connection();
    const kv = nats.bucket();
    nats.fate = (subject) => (subject.includes('.txn.') ? denial(operation) : 1);
    await nats.outcomes([kv.put('k', '1'), kv.delete('k'), kv.put('k', '2')]);
    t.deepEqual(nats.applied, [...applied]);
  }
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
  const calls = [inHex('utf8').put('a\ud83d', value), inHex('utf16le').put('a\ud83d', value)];
  value.fill('x');
  t.deepEqual(await nats.outcomes(calls), ['BAD_REQUEST no', 'ok']);
  t.deepEqual(nats.applied, ['kept']);
});

test('a closed connection ends every call and timer', async (t) => {
  const nats = new Connection();
  const kv = nats.bucket();
  nats.fate = () => lost;
  const calls = [kv.put('k', '1'), kv.put('k', '2')];
  // The connection ends by itself, as after its last attempt to reconnect.
  Connection.prototype.close.call(nats);
  t.deepEqual(await nats.outcomes([...calls, kv.get('k')]), ['closed', 'CLOSED no', 'refused by the NATS client']);
  t.is(nats.clock.pendingTimers, 0);
});

test('drain and close let the writes that wait for their key go first, but not for ever', async (t) => {
  for (const method of ['drain', 'close'] as const) {
    for (const delayMs of [5, lost]) {
      const nats = Object.assign(new Connection(), { drain: Connection.prototype.close });
      const bucket = nats.bucket();
      nats.fate = () => delayMs;
      const puts = numbers(10).map((value) => bucket.put('k', value));
      await nats.outcomes([...puts, Promise.resolve(nats[method]())]);
      t.deepEqual(nats.applied, delayMs === lost ? [] : numbers(10));
      t.true(nats.isClosed() && nats.clock.nowMs() < 3000);
    }
  }
});
