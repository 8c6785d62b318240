/** Creates the scheduler of a program's client, whose calls on one key keep their order. */
import type { Clock, Random } from '../../../base/index.js';
import { dispatchTo, findUnfitCalls, type Transport } from '../../../protocol/calls/index.js';
import { CallScheduler, type SchedulerDeps } from './scheduler.js';

type CallLimits = Pick<SchedulerDeps, 'maxInFlight' | 'maxBulkInFlight' | 'writer' | 'onOverload' | 'onError'>;

export const createOrderedScheduler = (
  transport: Transport,
  clock: Clock,
  random: Random,
  limits: CallLimits,
): CallScheduler => {
  const scheduler: CallScheduler = new CallScheduler({
    ...limits,
    clock,
    random,
    gathersCalls: true,
    mixedBatches: {
      shardLabelOf: (bucket, key) => transport.shardLabelOf(bucket, key),
      findUnfitCalls: (calls, timeoutMs) =>
        findUnfitCalls(calls, timeoutMs, transport, (probe) => scheduler.submit(probe)),
    },
    dispatch: (turn) => dispatchTo(transport, turn, clock),
    flush: () => transport.flush(),
    isConnected: () => transport.isConnected(),
  });
  return scheduler;
};
