/** kvctl node restart: restarts one local node, as soon as no shard needs it for a quorum. */
import { type RestartStep, requireLocalNode, restartLocalNode } from '../../../local-cluster/index.js';
import { exitCodes, startProgressGauge } from '../../../terminal/index.js';
import { localControlOf, requireLocalCluster } from '../../connection/local-cluster.js';
import { defineCommand } from '../../frame/command.js';
import { manualStopAdvice, nodeOperand, waitTimeoutOption } from './node-options.js';
import { restartStepText } from './restart-steps.js';

export const restart = defineCommand({
  name: 'restart',
  describe: 'Restart a local node; waits until no shard needs it for a quorum',
  args: { node: nodeOperand, waitTimeout: waitTimeoutOption('2m') },
  examples: [['kvctl node restart n2', 'restart n2 and wait until it has caught up']],
  async run(context, args) {
    const { node: id, waitTimeout: waitTimeoutMs } = args;
    const { io, clock } = context;
    const state = requireLocalCluster(context, `${manualStopAdvice} and start it again`);
    requireLocalNode(context.stateDirectory, state, id);
    const client = await context.connect();
    // After Ctrl-C, a node that is stopping must still be started again.
    context.disableInterruptTimeout();
    const startedMs = clock.nowMs();
    const gauge = startProgressGauge(io, `restarting ${id}`, '');
    const onStep = (step: RestartStep): void => {
      gauge.show(0, undefined, restartStepText(step));
      if (step.type !== 'leftStopping' || io.err.isTTY !== true) return;
      // A terminal erases the gauge, and this advice must stay.
      gauge.stop();
      io.err.write(`${id} is ${restartStepText(step)}\n`);
    };
    const restartOptions = { id, timeoutMs: waitTimeoutMs, onStep, formatBlocker: restartStepText };
    const isDone = await restartLocalNode(localControlOf(context), client, restartOptions).finally(gauge.stop);
    if (!isDone) {
      io.err.write(`interrupted: \`kvctl node ls\` shows whether ${id} is running\n`);
      return exitCodes.interrupted;
    }
    const tookMs = Math.round(clock.nowMs() - startedMs);
    await context.printLine({ node: id, tookMs }, `${id} is back after ${(tookMs / 1000).toFixed(1)} s`);
    return exitCodes.ok;
  },
});
