/** Goal: a receiver loses none of the writes that it holds after a reconnect. Method: `WriteIntake` alone, on a virtual clock. */
import test from '#ava';
import { emptyBytes, nodeId } from '../../../../../src/base/index.js';
import { WriteIntake, type WriteIntakeDeps } from '../../../../../src/gateway/jetstream-api/receiver/intake.js';
import { WriteBuffer } from '../../../../../src/gateway/jetstream-api/receiver/write-buffer.js';
import type { BusMessage } from '../../../../../src/protocol/transport/index.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

test('a hand-over right after a reconnect first executes the held writes, once and in order', async (t) => {
  const clock = new VirtualClock();
  const executed: string[] = [];
  const deps = {
    clock,
    bus: { flush: async () => {} },
    cluster: 'test',
    subjects: { subscribeAll: () => ({ unsubscribe: () => {} }) },
    writeBuffer: new WriteBuffer(1024, () => t.fail('refused')),
    sink: { execute: ({ subject }: BusMessage) => executed.push(subject) },
    stampArrival: (message: BusMessage) => ({ message, arrivedMs: clock.nowMs() }),
    reject: () => t.fail('rejected'),
  };
  const intake = new WriteIntake(deps as unknown as WriteIntakeDeps, 1);
  intake.startExecuting();
  const reconnected = intake.onReconnect(() => t.fail('joined the queue group again'));
  for (const subject of ['a', 'b'])
    intake.receive({ subject, payload: emptyBytes, replyTo: 'r', headers: undefined, noResponders: false });
  t.deepEqual(executed, []);
  intake.forwardTo(nodeId('n2'));
  t.deepEqual(executed, ['a', 'b']);
  await clock.advance(1000);
  await reconnected;
  t.deepEqual(executed, ['a', 'b']);
});
