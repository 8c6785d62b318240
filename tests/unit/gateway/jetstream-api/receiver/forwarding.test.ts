/** Goal: a successor gets only the writes of its own hand-over. Method: both ends, with messages delivered by hand. */
import test from '#ava';
import { nodeId } from '../../../../../src/base/index.js';
import { forwarderTo, receiveForwarded } from '../../../../../src/gateway/jetstream-api/receiver/forwarding.js';

const successor = nodeId('n3');
const epoch = 1_798_914_237_472;

function messagesOf(senderEpoch: number, key: string, value: string) {
  const messages: { subject: string; payload: Buffer }[] = [];
  const bus = {
    maxPayloadBytes: 1024,
    publish: (_lane: string, subject: string, payload: Buffer) => messages.push({ subject, payload }),
  };
  forwarderTo(bus as never, 'c', successor, senderEpoch)({ subject: key, payload: Buffer.from(value) } as never);
  return messages;
}

function writesFrom(messages: readonly unknown[]) {
  const writes: string[] = [];
  const bus = { subscribe: (_lane: string, _subject: string, handle: () => void) => messages.map(handle) };
  receiveForwarded(bus as never, 'c', successor, epoch, ({ subject, payload }) => writes.push(`${subject}=${payload}`));
  return writes;
}

test('late messages of another hand-over are ignored, and give no key a wrong value', (t) => {
  for (const otherEpoch of [epoch - 1, epoch + 1]) {
    const [lateHead, lateValue] = messagesOf(otherEpoch, 'a', 'late');
    const [head, value] = messagesOf(epoch, 'b', 'current');
    t.deepEqual(writesFrom([lateHead, head, value, lateValue]), ['b=current']);
    t.deepEqual(writesFrom([head, lateHead, lateValue, value]), ['b=current']);
  }
});
