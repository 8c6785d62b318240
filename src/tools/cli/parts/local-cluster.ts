/** Access to the local cluster, for commands that work only on a cluster started by `kvctl up`. */
import { RingraftError } from '../../../base/index.js';
import type { LocalControl, LocalState } from '../../local-cluster/index.js';
import type { Context } from '../frame/context.js';

/** Returns the running local cluster, or throws. `instead` is the advice in the error if the target is not local. */
export function requireLocal({ local, processes, stateDirectory }: Context, instead: string): LocalState {
  if (local === undefined) {
    const message = `this is not a cluster that \`kvctl up\` started here (see --state-dir, ${stateDirectory})`;
    throw new RingraftError('BAD_REQUEST', `${message}: ${instead}`);
  }
  if (!local.brokers.some((broker) => processes.isRunning(broker))) {
    throw new RingraftError('UNREACHABLE', 'the local cluster is no longer running. Start it with `kvctl up`');
  }
  return local;
}

/** The dependencies for stopping and starting single local nodes. */
export const controlOf = (context: Context): LocalControl => {
  const { processes, clock, stateDirectory, signal, timeoutMs } = context;
  const current = (): LocalState => requireLocal(context, 'it went away meanwhile');
  return { processes, clock, stateDirectory, signal, timeoutMs, current };
};
