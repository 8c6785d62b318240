/**
 * Goal: a closing client first sends the outcomes of its transactions to the participant shards, and does not wait for
 * unreachable ones.
 */
import test from '#ava';
import { isRingraftError } from '../../../src/base/index.js';
import { Shutdown } from '../../../src/router/shutdown.js';
import { VirtualClock } from '../../support/virtual-clock.js';

function start(...endings: readonly Promise<void>[]) {
  const clock = new VirtualClock();
  const seen: string[] = [];
  const isOpen = (): boolean => {
    try {
      ending.checkOpen();
      return true;
    } catch (error) {
      return !isRingraftError(error, 'CLOSED');
    }
  };
  const ending = new Shutdown({
    clock,
    pendingReleases: () => [...endings],
    cancel() {},
    stop: () => void seen.push(`stopped at ${clock.nowMs()}`),
    bus: undefined,
  });
  return { clock, seen, ending, isOpen };
}

test('a client without transactions closes at once', async (t) => {
  const { seen, ending, isOpen } = start();
  const closed = ending.close();
  t.false(isOpen());
  t.is(seen.length, 1);
  await closed;
});

test('pending transaction outcomes are delivered before the client closes', async (t) => {
  let tell: () => void = () => {};
  const { clock, seen, ending, isOpen } = start(new Promise((resolve) => (tell = resolve)));
  const closed = ending.close();
  t.true(isOpen());
  t.deepEqual(seen, []);
  clock.after(5, tell);
  await clock.until(closed);
  t.deepEqual(seen, ['stopped at 5']);
  t.false(isOpen());
  t.is(ending.close(), closed);
});

test('shards that cannot be reached are not waited for', async (t) => {
  const { clock, seen, ending } = start(new Promise(() => {}));
  await clock.until(ending.close());
  t.deepEqual(seen, ['stopped at 300']);
});
