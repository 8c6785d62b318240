/** Goal: a client reads the same time for a version from a delivery and from a get. */
import { millis } from '@nats-io/transport-node';
import test from '#ava';
import { formatTime, nanosecondsAt } from '../../../../src/gateway/jetstream-api/streams.js';

test('nats.js reads every millisecond as it was stored', (t) => {
  for (let ms = 1_798_500_388_400; ms < 1_798_500_388_500; ms++)
    t.deepEqual([millis(Number(nanosecondsAt(ms))), Date.parse(formatTime(ms))], [ms, ms]);
});

test('both forms name the same nanosecond', (t) => {
  t.deepEqual([nanosecondsAt(1474), formatTime(1474)], ['1474001000', '1970-01-01T00:00:01.474001Z']);
});
