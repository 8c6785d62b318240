/** Goal: responses are sent in messages that NATS accepts. Method: an outbox over an in-memory bus. */
import test from '#ava';
import type { ReplicaId } from '../../../../../src/base/index.js';
import { ResultOutbox } from '../../../../../src/node/multiraft/operations/result-outbox.js';
import { okResult } from '../../../../../src/node/multiraft/operations/results.js';
import { LargeResponsePacer } from '../../../../../src/protocol/transport/index.js';
import { codeNumber, decodeResultBatch } from '../../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

test('a value that appends grew beyond a message does not stop the node that reads it', (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 4096 });
  const outbox = new ResultOutbox(
    bus,
    () => 1,
    new LargeResponsePacer(bus, clock),
    { scheduleTurn: () => {} },
    () => 0,
  );
  outbox.add('to', okResult(1, 1, true, Buffer.alloc(5000), 1));
  outbox.add('to', okResult(2, 1, true, Buffer.alloc(3900), 1));
  outbox.flush();
  const results = bus.published.flatMap(({ payload }) => decodeResultBatch(payload).results);
  t.deepEqual(
    results.map(({ requestId, code, value }) => [requestId, code, value.length]),
    [
      [1, codeNumber('TOO_LARGE'), 0],
      [2, 0, 3900],
    ],
  );
});

test('the members and siblings of leaderless results count towards their message', (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 4096 });
  const outbox = new ResultOutbox(
    bus,
    () => 1,
    new LargeResponsePacer(bus, clock),
    { scheduleTurn: () => {} },
    () => 0,
  );
  for (const id of [1, 2, 3])
    outbox.add('to', { ...okResult(id, 1, true, Buffer.alloc(10), 1), merged: Buffer.alloc(1800) });
  outbox.flush();
  t.deepEqual(
    bus.published.map(({ payload }) => decodeResultBatch(payload).results.length),
    [2, 1],
  );
});

test('the replica ids in the results of quorum reads count towards their message', (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 2 ** 20 });
  const outbox = new ResultOutbox(
    bus,
    () => 1,
    new LargeResponsePacer(bus, clock),
    { scheduleTurn: () => {} },
    () => 0,
  );
  const voters = [1, 2, 3, 4, 5].map((id) => (2 ** 31 + id) as ReplicaId);
  const replica = { replicaId: voters[0] as ReplicaId, touchedIndex: 1e6, voters, outgoing: voters };
  for (let id = 1; id <= 1000; id++) {
    outbox.add('to', { ...okResult(id, 1e6, true, Buffer.alloc(1000), 3), appliedIndex: 1e6, replica });
  }
  outbox.flush();
  t.true(bus.published.every(({ payload }) => payload.length <= 2 ** 20));
  t.is(bus.published.flatMap(({ payload }) => decodeResultBatch(payload).results).length, 1000);
});
