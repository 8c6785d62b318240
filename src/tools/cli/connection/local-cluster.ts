/** Access to the local cluster, for commands that work only on a cluster started by `kvctl up`. */
import { RingraftError } from '../../../base/index.js';
import type { LocalControl, LocalState } from '../../local-cluster/index.js';
import type { Context } from '../frame/context.js';

/** Returns the running local cluster, or throws. `advice` is the advice in the error if the target is not local. */
export function requireLocalCluster(context: Context, advice: string): LocalState {
  const { localCluster, processes, stateDirectory, upCommand } = context;
  if (localCluster === undefined) {
    const message = `this command requires a local cluster of \`kvctl up\`, and the selected cluster is not the one in ${stateDirectory}`;
    throw new RingraftError('BAD_REQUEST', `${message}. Select its directory with --state-dir, or ${advice}`);
  }
  if (!localCluster.brokers.some((broker) => processes.isRunning(broker))) {
    throw new RingraftError('UNREACHABLE', `the local cluster is no longer running. Start it with \`${upCommand}\``);
  }
  return localCluster;
}

/** The dependencies for stopping and starting single local nodes. */
export const localControlOf = (context: Context): LocalControl => {
  const { processes, clock, stateDirectory, signal, timeoutMs } = context;
  const currentState = (): LocalState =>
    requireLocalCluster(context, `run \`${context.upCommand}\` if it was stopped meanwhile`);
  return { processes, clock, stateDirectory, signal, timeoutMs, currentState };
};
