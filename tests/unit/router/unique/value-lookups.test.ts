/** Goal: the look-up of a unique value ends by its deadline. Method: a scan that never ends, on a virtual clock. */
import test from '#ava';
import type { RingraftError } from '../../../../src/base/index.js';
import { ValueLookups } from '../../../../src/router/unique/value-lookups.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('a look-up ends shortly after its deadline, although its scan takes longer', async (t) => {
  const clock = new VirtualClock();
  async function* read() {
    await new Promise<void>((resolve) => clock.after(5000, resolve));
    yield* [];
  }
  const deps = { clock, routes: { map: {} }, scans: { read }, submit: async () => ({ revision: 0 }) };
  const lookups = new ValueLookups(deps as never);
  const query = { bucket: {}, index: { id: 1, name: 'email' }, entries: [Buffer.from('a')], maxHolders: 2 };
  const outcome = lookups.lookUp({ ...query, mayBeStale: false, timeoutMs: 3000 } as never).then(
    () => 'found',
    ({ code, happened }: RingraftError) => `${code} ${happened}`,
  );
  t.is(await clock.until(outcome), 'TIMEOUT no');
  t.is(clock.nowMs(), 3100);
});
