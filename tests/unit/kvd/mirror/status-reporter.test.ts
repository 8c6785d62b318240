/** Goal: a failing mirror does not report that it is following. */
import test from '#ava';
import type { BucketId } from '../../../../src/base/index.js';
import { StatusReporter } from '../../../../src/kvd/mirror/status-reporter.js';
import type { Keys } from '../../../../src/protocol/calls/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('a problem stays reported until the next page arrives', async (t) => {
  const clock = new VirtualClock();
  const problems: unknown[] = [];
  const put: Keys['put'] = async (_bucket, _key, status) => ({
    revision: problems.push(JSON.parse(String(status)).problem),
  });
  const said = new StatusReporter({ clock, nodeId: 'n1', client: { put } }, { id: 2 as BucketId, name: 'orders' });
  const page = { wholeMs: 5, isCopying: false, changes: 1 };
  said.recordProgress(page);
  await said.reportProblem('paris is gone');
  await clock.advance(2000);
  t.deepEqual(problems, ['paris is gone', 'paris is gone']);
  said.recordProgress(page);
  await clock.advance(2000);
  t.deepEqual(problems.slice(2), [undefined]);
});
