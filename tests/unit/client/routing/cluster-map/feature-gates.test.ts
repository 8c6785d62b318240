/** Goal: the wait for a feature level counts towards an operation's timeout. */
import test from '#ava';
import { LevelWait } from '../../../../../src/client/routing/cluster-map/feature-gates.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

test('an operation gets the time that is left after the wait', async (t) => {
  const clock = new VirtualClock();
  const wait = new LevelWait({ clock, maps: { fetch: async () => {} }, routes: { map: {} } } as never);
  const submit = wait.onceKnown('transactions', async (_, timeoutMs) => ({ timeoutMs }) as never);
  t.like(await clock.until(submit({} as never, 1000)), { timeoutMs: 500 });
});
