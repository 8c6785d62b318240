/**
 * What to run so that a nats-server that runs takes a change. By a reload it takes users, permissions and certificates. Another
 * address it takes only when it starts, and until then it refuses every reload, whole, and says so in its log alone.
 */
import { join } from 'node:path';
import { formatTime, shellWord } from '../../../base/text/index.js';
import { fileNames, type Secured } from '../../security/index.js';

export type ServerOrders = {
  /** Stands before the commands. */
  readonly hint: string;
  readonly next: readonly string[];
  readonly notes: readonly string[];
};

const isTaken =
  'its log says whether it took it: "Reloaded server configuration", or "Failed to reload", and then nothing of it is in force';

const ofLocalCluster =
  'a server that `kvctl up` started is for this machine alone, whatever the address: it takes the rest by a reload';

type Changed = Pick<Secured, 'directory' | 'state' | 'needsRestart'>;

export function ordersAfter({ directory, state, needsRestart }: Changed): ServerOrders {
  const restart = ['nats-server --signal quit', `nats-server -c ${shellWord(join(directory, fileNames.server))}`];
  if (needsRestart) {
    const reason = 'nats-server takes another address only by a restart, and refuses every reload until then';
    return { hint: `next, restart the server: ${reason}:`, next: restart, notes: [ofLocalCluster] };
  }
  const reload = { hint: 'next, so that a server that runs knows of it:', next: ['nats-server --signal reload'] };
  if (state.addressChangedMs === undefined) return { ...reload, notes: [isTaken] };
  const since = `a server that was started before ${formatTime(state.addressChangedMs)}, when its address was changed`;
  return { ...reload, notes: [isTaken, `${since}, takes this only by a restart: \`${restart.join(' && ')}\``] };
}
