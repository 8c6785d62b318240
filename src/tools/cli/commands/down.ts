/** kvctl down: stops the local cluster. */
import { searchedText, stopLocalCluster } from '../../local-cluster/index.js';
import { exitCodes } from '../../terminal/index.js';
import type { Command } from '../frame/command.js';

export const down: Command = {
  command: 'down',
  describe: 'Stop the local cluster (its data is kept)',
  async run(context) {
    const { io, stateDirectory } = context;
    const stopped = await stopLocalCluster(stateDirectory, context);
    const where = stateDirectory === context.ownStateDirectory ? '' : ` of the local cluster in ${stateDirectory}`;
    io.err.write(
      stopped === 0
        ? `no local cluster is running (${searchedText(context.stateSearch)})\n`
        : `stopped ${stopped} ${stopped === 1 ? 'process' : 'processes'}${where}\n`,
    );
    return exitCodes.ok;
  },
};
