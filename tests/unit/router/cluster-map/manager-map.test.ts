/** Goal: callers share requests for the manager's map, which never follow each other without a pause. Method: a scripted inbox. */
import test from '#ava';
import { pause, RingraftError } from '../../../../src/base/index.js';
import type { Inbox } from '../../../../src/protocol/transport/index.js';
import { ManagerMap } from '../../../../src/router/cluster-map/manager-map.js';
import type { RoutingTable } from '../../../../src/router/cluster-map/routing-table.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** Each request fails after 1 ms: first with `errors`, then as if no manager were there. */
function start(errors: Error[] = []) {
  const clock = new VirtualClock();
  const sentAtMs: number[] = [];
  const request = async (): Promise<never> => {
    sentAtMs.push(clock.nowMs());
    await pause(clock, 1);
    throw errors.shift() ?? new RingraftError('UNREACHABLE', 'no manager');
  };
  const inbox = { request, route: String } as unknown as Inbox;
  return { clock, sentAtMs, managerMap: new ManagerMap(inbox, { map: { cluster: 'test' } } as RoutingTable, clock) };
}

test('callers that keep arriving cause one request in 20 ms at most', async (t) => {
  const { clock, sentAtMs, managerMap } = start();
  for (let call = 0; call < 100; call++) {
    void managerMap.sync();
    void managerMap.sync();
    await clock.until(pause(clock, 1));
  }
  t.is(sentAtMs.length, 5);
});

test('an unexpected error fails only the callers of its request', async (t) => {
  const { clock, managerMap } = start([new TypeError('unexpected')]);
  const outcomes = await clock.until(Promise.allSettled([managerMap.sync(), managerMap.sync()]));
  t.like(outcomes, [{ status: 'rejected' }, { value: false }]);
  t.false(await clock.until(managerMap.sync()));
});
