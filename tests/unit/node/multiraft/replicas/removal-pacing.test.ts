/**
 * Goal: the deletion of old replicas uses an idle node fully, and gives way to clients and moves unless it is awaited.
 * Method: removals whose slices take a millisecond of virtual time.
 */
import test from '#ava';
import { RemovalPacing } from '../../../../../src/node/multiraft/replicas/removal-pacing.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const slices = 100;

function pacingOf({ isBusy = false, isMoving = false, isAwaited = false }) {
  const clock = new VirtualClock();
  const demand = (): number => (isBusy ? 10 * clock.nowMs() : 0);
  return { clock, pacing: new RemovalPacing({ clock, demand, isMoving: () => isMoving, isAwaited: () => isAwaited }) };
}

/** The percentage of the time in which the removals worked. */
async function percentOf(setting: Parameters<typeof pacingOf>[0], removals = 1): Promise<number> {
  const { clock, pacing } = pacingOf(setting);
  const remove = (): Promise<void> =>
    pacing.run(async (work) => {
      for (let slice = 0; slice < slices; slice++) {
        await work.pace();
        clock.skip(1);
      }
    });
  await clock.until(Promise.all(Array.from({ length: removals }, remove)));
  return Math.round((100 * removals * slices) / clock.nowMs());
}

test('a removal takes all the time of an idle node, and a twentieth beside clients or moves', async (t) => {
  t.is(await percentOf({}), 100);
  t.is(await percentOf({ isBusy: true }), 5);
  t.is(await percentOf({ isMoving: true }), 5);
});

test('an awaited removal does not give way to moves, and keeps a fifth of a busy node', async (t) => {
  t.is(await percentOf({ isMoving: true, isAwaited: true }), 100);
  t.is(await percentOf({ isBusy: true, isAwaited: true }), 20);
});

test('several removals together take the time of one', async (t) => {
  t.is(await percentOf({ isBusy: true }, 8), 5);
});

test('a removal that fails gives up its turn', async (t) => {
  const { clock, pacing } = pacingOf({});
  const failing = pacing.run(async (work) => {
    await work.pace();
    throw new Error('the disk failed');
  });
  await t.throwsAsync(clock.until(failing), { message: 'the disk failed' });
  await t.notThrowsAsync(clock.until(pacing.run((work) => work.pace())));
});
