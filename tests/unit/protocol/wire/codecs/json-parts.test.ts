/** Goal: a message of any size arrives whole or not at all, and a receiver that knows no parts learns why it cannot read it. */
import test from '#ava';
import {
  encodeJsonResponse,
  maxMultipartBytes,
  PartJoiner,
  splitIntoParts,
} from '../../../../../src/protocol/wire/index.js';

const maxPayloadBytes = 400;
const messageOf = (mark: string, length = 1000): Buffer => Buffer.from(JSON.stringify({ text: mark.repeat(length) }));
const joined = (parts: readonly Buffer[], joiner = new PartJoiner()): Buffer[] =>
  parts.flatMap((part) => joiner.accept(part) ?? []);

test('every part fits into a message, and the parts give the whole in any order', (t) => {
  for (let length = 0; length < 1500; length += 7) {
    const whole = messageOf('é', length);
    const parts = splitIntoParts(whole, maxPayloadBytes);
    t.true(parts.every((part) => part.length <= maxPayloadBytes));
    t.is(parts[0] === whole, whole.length <= maxPayloadBytes);
    t.deepEqual(joined(parts.toReversed()), [whole]);
  }
});

test('parts of different messages never mix, and a repetition fills a gap', (t) => {
  const [one, other] = [messageOf('a'), messageOf('b')];
  const [ones, others] = [splitIntoParts(one, maxPayloadBytes), splitIntoParts(other, maxPayloadBytes)];
  const joiner = new PartJoiner();
  t.deepEqual(joined([...ones.slice(1), ...ones.slice(1), ...others.slice(0, -1)], joiner), []);
  t.deepEqual(joined(splitIntoParts(one, maxPayloadBytes + 4).slice(0, 1), joiner), [], 'as cut for another server');
  t.deepEqual(joined([...others.slice(-1), ...ones.slice(0, 1)], joiner), [other, one]);
});

test('incomplete messages are forgotten, oldest first', (t) => {
  const all = Array.from({ length: 100 }, (_, at) => splitIntoParts(messageOf(`${at} `, 300), maxPayloadBytes));
  const joiner = new PartJoiner();
  for (const parts of all) joined(parts.slice(1), joiner);
  t.is(joined(all[99]?.slice(0, 1) ?? [], joiner).length, 1);
  t.is(joined(all[0]?.slice(0, 1) ?? [], joiner).length, 0);
});

test('a malformed part is passed on as it is, for its receiver to refuse', (t) => {
  const texts = ['', '{"part":{"id":"', '{"part":{"id":"a","index":2,"count":2,"data":"AA"}}', '{"part":{"id":"a"}}'];
  // Such parts have no bytes to count against the limit, so their number must be bounded.
  texts.push('{"part":{"id":"a","index":0,"count":1000000000,"data":"="}}');
  const payloads = texts.map((text) => Buffer.from(text));
  t.deepEqual(joined(payloads), payloads);
});

test('each part of a response reads as TOO_LARGE, and a response beyond the limit of parts is refused', (t) => {
  for (const part of encodeJsonResponse({ text: 'a'.repeat(2000) }, 1000, 'ask for less')) {
    const { error } = JSON.parse(part.toString());
    t.like(error, { code: 'TOO_LARGE', happened: 'no' });
    t.regex(error.message, /max_payload.*in parts/);
  }
  const refusals = encodeJsonResponse({ text: 'a'.repeat(maxMultipartBytes) }, 1000, 'ask for less');
  t.regex(joined(refusals).join(), /^\{"error":\{"code":"TOO_LARGE".*ask for less/);
});
