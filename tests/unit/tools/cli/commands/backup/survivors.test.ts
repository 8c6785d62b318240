/** Goal: a level-one backup lists the buckets of the side of a partition from which it reads. */
import test from '#ava';
import { Survivors } from '../../../../../../src/tools/cli/commands/backup/survivors.js';
import { aNode } from '../../../../../support/builders/statuses.js';
import { stubClient } from '../../../../../support/fakes/stubs.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

test('the map is fetched again after the client has had time to leave its server', async (t) => {
  const clock = new VirtualClock();
  const startedMs = clock.nowMs();
  const hasMoved = () => clock.nowMs() > startedMs;
  const nodeStatus = async (id: string) => ({
    ...aNode(id, []),
    ...(hasMoved() === (id === 'n1') && { seenThrough: 's' }),
  });
  const deps = {
    client: stubClient({ admin: { nodeStatus } }),
    clock,
    signal: new AbortController().signal,
    timeoutMs: 1,
    stallTimeoutMs: 1,
    allowsMissingRanges: false,
    warn() {},
  };
  const fetchMap = async () => ({ epoch: hasMoved() ? 2 : 1, nodes: [{ id: 'n1' }, { id: 'n2' }] }) as never;
  const finding = Survivors.find(deps, fetchMap);
  await clock.advance(0);
  await clock.advance(10_000);
  const { map, nodes } = await finding;
  t.deepEqual([map.epoch, nodes], [2, ['n2']]);
});
