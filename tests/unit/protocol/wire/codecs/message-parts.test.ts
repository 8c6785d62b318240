/**
 * Goal: a fragmented envelope is reassembled completely or not at all. Method: random bytes and sizes; parts are lost,
 * duplicated, or mixed from two envelopes.
 */
import test from '#ava';
import { fragmentMessage, PartCollector } from '../../../../../src/protocol/wire/codecs/message-parts.js';

const whole = Buffer.from(Array.from({ length: 1000 }, (_, at) => at % 251));
const collected = (parts: readonly Buffer[]): Buffer[] => {
  const collector = new PartCollector();
  return parts.flatMap((part) => collector.add(part) ?? []);
};

test('every part fits, and together the parts equal the original', (t) => {
  for (const maxBytes of [13, 100, 512, 1011, 1012, 5000]) {
    const parts = fragmentMessage(whole, maxBytes, 7);
    t.true(parts.every(({ length }) => length <= maxBytes));
    t.deepEqual(collected(parts), [whole]);
  }
});

test('an envelope that misses a part is lost, and the next one is not', (t) => {
  const [first, second] = [fragmentMessage(whole, 100, 1), fragmentMessage(whole, 100, 2)];
  for (let lost = 0; lost < first.length; lost++) {
    t.deepEqual(collected([...first.filter((_, at) => at !== lost), ...second]), [whole]);
  }
  const mixed = [...first.slice(0, 3), ...second.slice(3)];
  t.deepEqual(collected(mixed), []);
});

test('duplicate parts, as after a server failover, do no harm', (t) => {
  const parts = fragmentMessage(whole, 100, 3);
  t.deepEqual(collected(parts.flatMap((part) => [part, part])), [whole]);
  t.deepEqual(collected([Buffer.alloc(3), ...parts]), [whole]);
});
