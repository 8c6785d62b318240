/** Goal: a read of versions that runs out of time says whether the leader was busy or missing. */
import test from '#ava';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { encodeChangesResponse } from '../../../../src/protocol/wire/index.js';
import { readVersionPage } from '../../../../src/router/ordered-buckets/version-pages.js';

await initHash();

/** Every node responds without a page, and with these shards as the ones that it does not lead. */
function readWith(notLed: readonly number[]): Promise<unknown> {
  let nowMs = 0;
  const after = (delayMs: number, action: () => void): void => {
    nowMs += delayMs;
    action();
  };
  const payload = encodeChangesResponse({ shards: [], notLed, leaders: [] } as never);
  const deps = {
    inbox: { route: (subject: string) => subject, request: async () => ({ payload }) },
    maps: { fetch: async () => {} },
    routes: {
      map: { cluster: 'main', buckets: [] },
      routeAt: () => ({ id: 1 }),
      choose: () => ({ id: 'n1' }),
      onNotLeader: () => {},
      isLost: () => false,
    },
    clock: { nowMs: () => nowMs, after },
    timeoutMs: 100,
  };
  return readVersionPage(deps as never, { id: 2, name: 'b', ringTag: 1 } as never, 0, 1);
}

test('a leader that has no capacity for a read is reported as busy, and only a missing one as NO_LEADER', async (t) => {
  await t.throwsAsync(readWith([]), { code: 'BUSY' });
  await t.throwsAsync(readWith([1]), { code: 'NO_LEADER' });
});
