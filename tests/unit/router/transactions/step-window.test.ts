/** Goal: a shard that is down leaves the window to the others. Method: steps that never end, on a virtual clock. */
import test from '#ava';
import { emptyBytes, shardId } from '../../../../src/base/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { TransactionExecution } from '../../../../src/router/transactions/execution.js';
import { StepWindow } from '../../../../src/router/transactions/step-window.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('the steps of a shard that is down do not count against another shard', async (t) => {
  await initHash();
  const clock = new VirtualClock();
  let id = shardId(1);
  const window = new StepWindow(clock, { routeAt: () => ({ id }), shards: { length: 256 } } as never);
  const submit = window.trackSteps(() => new Promise(() => {}));
  const startedOf = (attempts: number): number => {
    let started = 0;
    const attempt = () => {
      started++;
      return submit({ key: emptyBytes } as never, 5000);
    };
    for (let at = 0; at < attempts; at++)
      void window.runWhenCapacity([id], new TransactionExecution(clock), 5000, attempt);
    return started;
  };
  t.is(startedOf(600), 512);
  await clock.advance(1000);
  id = shardId(2);
  t.is(startedOf(600), 512);
});
