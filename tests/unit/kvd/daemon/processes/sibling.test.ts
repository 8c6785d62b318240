/** Goal: a further process of a machine changes only that machine's cluster. Method: a scripted manager on a virtual clock. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { nodeId } from '../../../../../src/base/index.js';
import { SiblingMembership } from '../../../../../src/kvd/daemon/processes/sibling.js';
import type { ManagerRequest } from '../../../../../src/protocol/wire/index.js';
import { silentLogger as logger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aMap, n1, n2, n3 } from '../../../node/cluster/fake-system.js';

test('a new sibling sends no command to another cluster of the same name', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-sibling-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const clock = new VirtualClock();
  const requested = new Set<string>();
  let foundingId = 'other';
  const manage = async ({ op }: ManagerRequest) => {
    requested.add(op);
    return { map: aMap(1, [n1, n2, n3], { level: 16, foundingId }) };
  };
  const sibling = new SiblingMembership(
    {
      clock,
      logger,
      stopping: new AbortController().signal,
      nodeMetadata: { savedMap: async () => undefined },
      clusterId: async () => 'own',
      connect: async () => ({ admin: { manage }, close: async () => {} }),
    },
    { nodeId: nodeId('n1-p2'), directory, role: 'new', first: { nodeId: n1, host: 'h1' }, memoryBytes: undefined },
  );
  void sibling.resolveOrigin(() => t.fail('it is no founder'));
  await clock.advance(3000);
  t.deepEqual([...requested], ['map']);
  foundingId = 'own';
  await clock.advance(3000);
  t.deepEqual([...requested], ['map', 'setNode']);
});
