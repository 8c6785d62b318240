/** kvctl down: stops the local cluster. */
import { searchLocationText, stopLocalCluster } from '../../../local-cluster/index.js';
import { defineCommand } from '../../frame/command.js';

export const down = defineCommand({
  name: 'down',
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
  },
});
