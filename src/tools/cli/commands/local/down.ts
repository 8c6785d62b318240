/** kvctl down: stops the local cluster. */
import { searchLocationText, stopLocalCluster } from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import type { CliCommand } from '../../frame/command.js';

export const down: CliCommand = {
  command: 'down',
  describe: 'Stop the local cluster (its data is kept)',
  async run(context) {
    const { io, stateDirectory } = context;
    const stoppedCount = await stopLocalCluster(stateDirectory, context);
    const locationText =
      stateDirectory === context.ownStateDirectory ? '' : ` of the local cluster in ${stateDirectory}`;
    io.err.write(
      stoppedCount === 0
        ? `no local cluster is running (${searchLocationText(context.stateSearch)})\n`
        : `stopped ${stoppedCount} ${stoppedCount === 1 ? 'process' : 'processes'}${locationText}\n`,
    );
    return exitCodes.ok;
  },
};
