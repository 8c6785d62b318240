/** Goal: a request for the cluster map that only a JetStream stream answers fails with the stream's name. Method: scripted attempts. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import type { Inbox } from '../../../../src/client/direct/inbox.js';
import { MapSource } from '../../../../src/client/direct/map-source.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('the stream is named also when the last attempt ended before its acknowledgement came', async (t) => {
  const clock = new VirtualClock();
  let attempts = 0;
  const request = async (subject: string): Promise<never> => {
    throw new RingraftError('TIMEOUT', 'no answer', {
      fields: { subject, ...(attempts++ === 0 && { stream: 'AUDIT' }) },
    });
  };
  const source = new MapSource('test', { request } as unknown as Inbox, clock, () => {});
  await t.throwsAsync(clock.until(source.fetch(1000)), {
    code: 'UNREACHABLE',
    message: /JetStream stream AUDIT answers/,
  });
  t.true(attempts > 1);
});
