/** kvctl down: stops the local cluster. */
import { stopLocalCluster } from '../../local-cluster/index.js';
import { exitCodes } from '../../terminal/index.js';
import type { Command } from '../frame/command.js';

export const down: Command = {
  command: 'down',
  describe: 'Stop the local cluster (its data is kept)',
  async run(context) {
    const { io, stateDirectory } = context;
    const stopped = await stopLocalCluster(stateDirectory, context);
    io.err.write(stopped === 0 ? 'nothing was running\n' : `stopped ${stopped} processes\n`);
    return exitCodes.ok;
  },
};
