/**
 * Goal: the reader yields exactly what the server sent, however the stream is split into reads, and the writer sends
 * exactly what was published, however late the socket accepts it. Headers agree with those of the `nats` library.
 */
import { MsgHdrsImpl } from 'nats';
import test from '#ava';
import { formatHeaders, parseHeaders } from '../../../../../src/protocol/transport/connections/nats-headers.js';
import type { BusMessage } from '../../../../../src/protocol/transport/index.js';
import { NatsReader } from '../../../../../src/protocol/transport/wire-client/nats-reader.js';
import { NatsWriter, type SocketOutput } from '../../../../../src/protocol/transport/wire-client/nats-writer.js';
import { fc } from '../../../../support/fast-check.js';
import { assertSameBytes } from '../../../../support/same-bytes.js';

/** Feeds the stream to a reader, at most the next of these lengths at a time. */
function eventsOf(stream: Buffer, reads: readonly number[], isPushed = false): readonly unknown[] {
  const events: unknown[] = [];
  const reader = new NatsReader({
    onMessage: (id, message) => events.push({ id, ...message }),
    onOperation: (name, argument) => events.push([name, argument]),
    onMalformed: () => events.push('malformed'),
  });
  for (let at = 0, turn = 0; at < stream.length; turn++) {
    const read = stream.subarray(at, at + (reads[turn % reads.length] as number));
    const count = isPushed ? read.length : read.copy(reader.readBuffer);
    if (isPushed) reader.push(read);
    else reader.consume(count);
    at += count;
  }
  return events;
}

/** A payload that looks like the server's protocol. */
const payloadOf = (bytes: number, salt = 0): Buffer => Buffer.alloc(bytes, `MSG x ${salt} 9000\r\n`);

const anyReads = fc.array(fc.constantFrom(1, 2, 7, 30, 1000, 20_000, 65_536, 200_000), { minLength: 1, maxLength: 6 });
const anySubject = fc.constantFrom('a', 'kv.get.orders.größe', '_INBOX.x.17', '$JS.API.😀', 'k'.repeat(3000));
const anyMessage = fc.record({
  id: fc.nat(100_000),
  subject: anySubject,
  replyTo: fc.option(anySubject, { nil: undefined }),
  headers: fc.option(fc.constantFrom({ A: '1' }, { 'Kv-Key': 'größe: 😀', B: '' }), { nil: undefined }),
  payload: fc.tuple(fc.constantFrom(0, 0, 1, 256, 4095, 4096, 70_000), fc.nat()).map((asked) => payloadOf(...asked)),
});
const operations = {
  'PING\r\n': ['PING', ''],
  'pong\r\n': ['PONG', ''],
  "-ERR 'no 9000'\r\n": ['-ERR', "'no 9000'"],
  'INFO {"max_payload": 9} \r\n': ['INFO', '{"max_payload": 9}'],
};

test('the events do not depend on how the stream is split, and payloads stay intact', async (t) => {
  const anyFrame = fc.oneof(anyMessage, fc.constantFrom(...(Object.keys(operations) as (keyof typeof operations)[])));
  const anyGap = fc.constantFrom(' ', '\t', '  ');
  const anyFrames = fc.array(anyFrame, { maxLength: 8 });
  const property = fc.property(anyFrames, anyReads, anyGap, fc.boolean(), (frames, reads, gap, isPushed) => {
    const stream = frames.flatMap((frame) => {
      if (typeof frame === 'string') return [Buffer.from(frame)];
      const block = Buffer.from(formatHeaders(frame.headers, undefined));
      const sizes = [...(frame.headers ? [block.length] : []), block.length + frame.payload.length];
      const fields = [frame.headers ? 'HMSG' : 'MSG', frame.subject, frame.id, frame.replyTo ?? [], sizes].flat();
      return [Buffer.from(`${fields.join(gap)}\r\n`), block, frame.payload, Buffer.from('\r\n')];
    });
    const sent = frames.map((one) => (typeof one === 'string' ? operations[one] : { ...one, noResponders: false }));
    assertSameBytes(t, eventsOf(Buffer.concat(stream), reads, isPushed), sent);
  });
  await fc.assert(property, { numRuns: 100 });
});

const messageIn = (text: string): BusMessage => eventsOf(Buffer.from(text, 'latin1'), [1000])[0] as BusMessage;

test('only the status 503 without a payload means that there are no responders', (t) => {
  t.true(messageIn('HMSG a 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n').noResponders);
  t.false(messageIn('HMSG a 1 16 17\r\nNATS/1.0 503\r\n\r\nx\r\n').noResponders);
  t.false(messageIn('HMSG a 1 16 16\r\nNATS/1.0 404\r\n\r\n\r\n').noResponders);
  t.false(messageIn('HMSG a 1 17 17\r\nNATS/1.0 5030\r\n\r\n\r\n').noResponders);
});

test('a reply subject that is not UTF-8 is dropped, and the message is delivered', (t) => {
  t.like(messageIn('MSG a 1 r.\xff\xff 1\r\nx\r\n'), { replyTo: undefined, payload: Buffer.from('x') });
});

test('a malformed control line ends the stream', (t) => {
  const lines = ['MSG a 1', 'MSG a 1 r r 0', 'MSG a 1 x', 'HMSG a 1 5 4', 'MSG a 1 999999999999', 'HTTP/1.1 400 Bad'];
  for (const line of lines) t.deepEqual(eventsOf(Buffer.from(`${line}\r\nPING\r\n`), [3]), ['malformed'], line);
  t.deepEqual(eventsOf(Buffer.alloc(2 << 20, 'I'), [65_536]), ['malformed']);
});

test('headers are parsed as the library parses them, and rejected where it rejects them', async (t) => {
  const parts = ['A', 'b', 'constructor', ':', ': ', ' ', '\t', 'ü', '\r', '\n', '\r\n', '\r\n', '\r\nA:', '\r\nB: '];
  const outcomes = new Set<boolean>();
  const property = fc.property(fc.array(fc.constantFrom(...parts), { maxLength: 10 }), (drawn) => {
    const block = `NATS/1.0\r\n${drawn.join('')}`;
    let expected: object | undefined;
    try {
      expected = Object.fromEntries([...MsgHdrsImpl.decode(Buffer.from(block))].map(([name, all]) => [name, all[0]]));
    } catch {
      expected = undefined;
    }
    outcomes.add(expected === undefined);
    t.deepEqual(parseHeaders(block), expected, JSON.stringify(block));
  });
  await fc.assert(property, { numRuns: 2000 });
  t.is(outcomes.size, 2);
});

test('headers are formatted as the library formats them, and no text can add a line', (t) => {
  const library = new MsgHdrsImpl(404, 'Message Not Found');
  library.set('Kv-Key', ' größe ');
  t.is(formatHeaders({ 'Kv-Key': ' größe ' }, { code: 404, description: 'Message Not Found' }), library.toString());
  t.is(formatHeaders({}, undefined), '');
  for (const headers of [{ A: 'x\r\nB: y' }, { A: '\n' }, { 'A B': 'x' }, { 'A:': 'x' }]) {
    t.throws(() => formatHeaders(headers, undefined));
  }
  t.throws(() => formatHeaders({}, { code: 500, description: 'x\r\nB: y' }));
});

/** A socket that reads the bytes of a write only when it accepts them. */
class LateSocket {
  readonly accepted: Buffer[] = [];
  private held: Buffer[] = [];
  isBlocked = false;
  writes = 0;

  get writableLength(): number {
    return this.held.reduce((sum, { length }) => sum + length, 0);
  }

  write(bytes: Buffer): boolean {
    this.writes++;
    this.held.push(bytes);
    if (!this.isBlocked) this.accept();
    return true;
  }

  accept(): void {
    for (const bytes of this.held.splice(0)) this.accepted.push(Buffer.from(bytes));
  }

  cork(): void {}
  uncork(): void {}
}

test('what is published reaches the socket unchanged, even if the socket accepts it late', async (t) => {
  const anyStep = fc.oneof(
    { weight: 4, arbitrary: fc.tuple(anyMessage, fc.constantFrom(1, 1, 40)) },
    { weight: 2, arbitrary: fc.constantFrom('block', 'unblock', 'turn', 'turn') },
  );
  const property = fc.property(fc.array(anyStep, { maxLength: 14 }), async (steps) => {
    const socket = new LateSocket();
    const writer = new NatsWriter(socket as unknown as SocketOutput);
    const expected: Buffer[] = [];
    for (const step of [...steps, 'turn']) {
      if (step === 'turn') await new Promise(setImmediate);
      else if (typeof step === 'string') socket.isBlocked = step === 'block';
      else {
        const [{ subject, replyTo, headers, payload, id }, count] = step;
        const block = formatHeaders(headers, undefined);
        const blockBytes = Buffer.byteLength(block);
        const sizes = [...(headers ? [blockBytes] : []), blockBytes + payload.length];
        const line = [headers ? 'HPUB' : 'PUB', subject, replyTo ?? [], sizes].flat().join(' ');
        const chunks = id % 2 === 0 ? payload : [payload.subarray(0, 100), payload.subarray(100)];
        for (let at = 0; at < count; at++) {
          writer.publish(subject, replyTo, block, blockBytes, chunks, payload.length);
          expected.push(Buffer.from(`${line}\r\n${block}`), payload, Buffer.from('\r\n'));
        }
      }
    }
    socket.accept();
    t.true(Buffer.concat(socket.accepted).equals(Buffer.concat(expected)));
  });
  await fc.assert(property, { numRuns: 100 });
});

test('what one callback and its chained promises publish is one write', async (t) => {
  const socket = new LateSocket();
  const writer = new NatsWriter(socket as unknown as SocketOutput);
  await new Promise(setImmediate);
  for (let at = 0; at < 5; at++) {
    writer.send('PING\r\n');
    await Promise.resolve();
  }
  await new Promise(setImmediate);
  t.is(socket.writes, 1);
  t.is(Buffer.concat(socket.accepted).toString(), 'PING\r\n'.repeat(5));
});
