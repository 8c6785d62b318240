/** kvctl node restart: restarts one local node, as soon as no shard needs it for a quorum. */
import { type RestartStep, requireLocalNode, restartLocalNode } from '../../../local-cluster/index.js';
import { exitCodes, startGauge } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';
import { controlOf, requireLocal } from '../../parts/local-cluster.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';
import { timeoutOf, timeoutOption, withSigterm } from '../../parts/node-process.js';
import { stepText } from '../../parts/restart-steps.js';

export const restart: Command = {
  command: 'restart <node>',
  describe: 'Restart a local node; waits until no shard needs it for a quorum',
  builder: (parser) =>
    timeoutOption(nodeArgument(parser), '2m').example(
      '$0 node restart n2',
      'restart n2 and wait until it has caught up',
    ),
  async run(context, args) {
    const id = nodeOf(args);
    const limitMs = timeoutOf(args);
    const { io, clock } = context;
    const state = requireLocal(context, `${withSigterm} and start it again`);
    requireLocalNode(context.stateDirectory, state, id);
    const client = await context.connect();
    const startedMs = clock.nowMs();
    const gauge = startGauge(io, `restarting ${id}`, '');
    const note = (step: RestartStep): void => gauge.show(0, undefined, stepText(step));
    const wanted = { id, timeoutMs: limitMs, note, inWords: stepText };
    const isDone = await restartLocalNode(controlOf(context), client, wanted).finally(gauge.stop);
    if (!isDone) {
      io.err.write(`interrupted: \`kvctl node ls\` shows whether ${id} is running\n`);
      return exitCodes.interrupted;
    }
    const tookMs = Math.round(clock.nowMs() - startedMs);
    await report(context, { node: id, tookMs }, `${id} is back after ${(tookMs / 1000).toFixed(1)} s`);
    return exitCodes.ok;
  },
};
