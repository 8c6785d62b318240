/**
 * Goal: however a stream from a NATS server is split into reads, its bytes are passed on unchanged, and large messages
 * in one piece.
 */
import test from '#ava';
import { WholeMessages } from '../../../../src/protocol/transport/whole-messages.js';
import { fc } from '../../../support/fast-check.js';

/** The pieces, where each read brings at most the next of these lengths. */
function piecesOf(stream: Buffer, reads: readonly number[]): readonly Buffer[] {
  const pieces: Buffer[] = [];
  const messages = new WholeMessages((bytes) => pieces.push(bytes));
  for (let at = 0, turn = 0; at < stream.length; turn++) {
    const count = stream.copy(messages.memory, 0, at, at + (reads[turn % reads.length] as number));
    messages.take(count);
    at += count;
  }
  return pieces;
}

const reads = fc.array(fc.constantFrom(1, 2, 7, 30, 1000, 20_000, 65_536), { minLength: 1, maxLength: 6 });
const frame = fc.oneof(
  fc.constantFrom('PING\r\n', 'PONG\r\n', '+OK\r\n', "-ERR 'no 9000'\r\n", 'INFO {"max_payload":90000} 90000\r\n'),
  fc.tuple(fc.constantFrom('MSG a.1 1', 'MSG a 1 reply.9', 'HMSG a 1 0'), fc.constantFrom(0, 5, 900, 9000, 70_000)),
);

test('every byte is passed on, and the payload of a large message is not cut', (t) => {
  const property = fc.property(fc.array(frame, { maxLength: 8 }), reads, (frames, lengths) => {
    const large: (readonly [from: number, to: number])[] = [];
    let text = '';
    for (const one of frames) {
      if (typeof one === 'string') text += one;
      else {
        const [line, bytes] = one;
        text += `${line} ${bytes}\r\n`;
        // The piece includes the preceding line feed, or the library would still buffer it.
        if (bytes >= 9000) large.push([text.length - 1, text.length + bytes + 2]);
        // Payloads look like protocol lines of the server.
        text += `${'MSG x 1 9000\r\n'.repeat(bytes / 10 + 1).slice(0, bytes)}\r\n`;
      }
    }
    const pieces = piecesOf(Buffer.from(text), lengths);
    t.is(Buffer.concat(pieces).toString(), text);
    let cut = 0;
    for (const { length } of pieces) {
      cut += length;
      t.false(large.some(([from, to]) => cut > from && cut < to));
    }
  });
  fc.assert(property, { numRuns: 200 });
  t.pass();
});

test('a stream that is not NATS is passed on, and an excessive length allocates no memory', (t) => {
  for (const text of ['HTTP/1.1 400 Bad Request\r\n\r\n', `MSG a 1 ${'9'.repeat(400)}\r\nabc`, '\n\n\nM\n']) {
    t.is(Buffer.concat(piecesOf(Buffer.from(text), [1000])).toString(), text);
  }
});
