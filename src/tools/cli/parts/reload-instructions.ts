/**
 * The commands that make a running nats-server apply a configuration change. A reload applies users, permissions and
 * certificates. A new address needs a restart; until then the server rejects every reload entirely, and reports that
 * only in its log.
 */
import { join } from 'node:path';
import { formatTime, shellWord } from '../../../base/text/index.js';
import { fileNames, type Secured } from '../../security/index.js';

export type ReloadInstructions = {
  /** The line printed before the commands. */
  readonly hint: string;
  readonly next: readonly string[];
  readonly notes: readonly string[];
};

const isTaken =
  'its log says whether it took it: "Reloaded server configuration", or "Failed to reload", and then nothing of it is in force';

const ofLocalCluster =
  'a server that `kvctl up` started is for this machine alone, whatever the address: it takes the rest by a reload, except a new leafnode port';

type Changed = Pick<Secured, 'directory' | 'state' | 'needsRestart'>;

export function reloadInstructions({ directory, state, needsRestart }: Changed): ReloadInstructions {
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
