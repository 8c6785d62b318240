/**
 * The commands that make a running nats-server apply a configuration change. A reload applies users and permissions
 * to clients, and certificates to new connections. A new address needs a restart; until then the server rejects every
 * reload entirely, and reports that only in its log.
 */
import { join } from 'node:path';
import { formatTime, pluralize, shellQuote } from '../../../../base/text/index.js';
import { commandLineFor, readState, searchStateDirectory } from '../../../local-cluster/index.js';
import {
  applicationUser,
  fileNames,
  maxBucketsPerTransaction,
  type SecureChange,
  type SecuredDirectory,
  type SecurityState,
  type UserName,
  userReferences,
} from '../../../security/index.js';
import type { Io } from '../../../terminal/index.js';
import type { Context } from '../../frame/context.js';

export type ReloadInstructions = {
  /** The line printed before the commands. */
  readonly hint: string;
  readonly next: readonly string[];
  readonly notes: readonly string[];
};

const verifyReloadNote =
  'then check its log for "Reloaded server configuration". After "Failed to reload", none of the changes is in effect';

const localClusterNote =
  'a server that `kvctl up` started always listens on 127.0.0.1, so a reload is enough for it, unless a leafnode port was added';

type SecurityChange = Pick<SecuredDirectory, 'directory' | 'state' | 'restartReason'> & {
  readonly users: readonly { readonly name: UserName }[];
};

type ServerCommands = { readonly reload: readonly string[]; readonly restart: readonly string[] };

/** Returns the commands for the running local cluster that uses the directory, or else for a server started by hand. */
function serverCommands({ stateDirectory, processes }: Context, directory: string): ServerCommands {
  for (const candidate of [stateDirectory, searchStateDirectory(process.cwd()).directory]) {
    const local = readState(candidate);
    const brokers = local?.brokers.filter((broker) => processes.isRunning(broker)) ?? [];
    if (local?.secureDirectory !== directory || brokers.length === 0) continue;
    return {
      reload: brokers.map(({ pid }) => `nats-server --signal reload=${pid}`),
      restart: [commandLineFor(candidate, 'down', local.topology === undefined ? 'up' : 'up --topology clustered')],
    };
  }
  return {
    reload: ['nats-server --signal reload'],
    restart: ['nats-server --signal quit', `nats-server -c ${shellQuote(join(directory, fileNames.server))}`],
  };
}

/** nats-server refuses a configuration with a variable that is missing, or that it does not use. */
function existingNatsInstructions({ state, users, restartReason }: SecurityChange): ReloadInstructions {
  const { account, cluster, leafLoginChangedMs } = state;
  const hint = `next, copy ${fileNames.accountUsers} to every nats-server, and check that the users of ${account} include these, and no removed one:\n  ${userReferences(cluster, users)}\nthen`;
  if (restartReason === 'leafLogin') {
    const reason = 'a reload does not end the leaf connections of the old login';
    return { hint: `${hint} restart every nats-server, because ${reason}`, next: [], notes: [] };
  }
  const notes = [verifyReloadNote];
  if (leafLoginChangedMs !== undefined)
    notes.push(
      `the nodes' key was changed at ${formatTime(leafLoginChangedMs)}. If a server has been running since before then, restart it instead`,
    );
  return { hint: `${hint} reload each server:`, next: ['nats-server --signal reload'], notes };
}

export function reloadInstructions(context: Context, change: SecurityChange): ReloadInstructions {
  const { directory, state, restartReason } = change;
  if (state.account !== undefined) return existingNatsInstructions(change);
  const { reload, restart } = serverCommands(context, directory);
  if (restartReason === 'leafLogin') {
    const reason = 'a reload does not end the leaf connections of the old login';
    return { hint: `next, restart every nats-server, because ${reason}:`, next: restart, notes: [] };
  }
  if (restartReason === 'address') {
    const reason = 'its address has changed, and it rejects every reload until it is restarted';
    return { hint: `next, restart nats-server, because ${reason}:`, next: restart, notes: [localClusterNote] };
  }
  const earlierRestartNote = (subject: string, changedMs: number | undefined): readonly string[] =>
    changedMs === undefined
      ? []
      : [
          `${subject} was changed at ${formatTime(changedMs)}. If the server has been running since before then, restart it instead: \`${restart.join(' && ')}\``,
        ];
  const notes = [
    verifyReloadNote,
    ...earlierRestartNote("the server's address", state.addressChangedMs),
    ...earlierRestartNote('a login with leaf connections', state.leafLoginChangedMs),
  ];
  return { hint: 'next, if nats-server is running, reload it:', next: reload, notes };
}

/** Names the access that outlasts the reload or restart of nats-server, and the way to end it. */
export function remainingAccessNotes(
  { hasLeafPort, narrowedUsers, restartReason, state }: SecuredDirectory,
  { rotate, remove, renewCertificate, hosts }: SecureChange,
): readonly string[] {
  const notes: string[] = [];
  if (!hasLeafPort && restartReason === undefined && rotate.length + remove.length + narrowedUsers.length > 0)
    notes.push('if the server has a leafnode port of your own, a reload ends no connection there: restart it instead');
  const routeAdvice = 'To lock out such a machine, replace the CA with --force';
  if (renewCertificate || hosts !== undefined) {
    notes.push(
      `the old certificate stays valid until it expires, so a machine with its key can still join a NATS cluster as a route. ${routeAdvice}`,
    );
  } else if (rotate.includes('node') && state.account === undefined) {
    notes.push(
      `a machine that has ${fileNames.certificateKey} can still join a NATS cluster as a route, and use the old key through its own server. ${routeAdvice}`,
    );
  }
  return notes;
}

/** Tells the user of `kvctl init --secure` which applications cannot use all their buckets in one transaction. */
export function printTransactionLimits({ err }: Io, { applications }: SecurityState): void {
  for (const { name, grants } of applications) {
    const bucketCount = new Set(grants.map(({ bucket }) => bucket)).size;
    const limit = maxBucketsPerTransaction(grants);
    if (limit >= bucketCount) continue;
    const limitText = `a transaction of ${applicationUser(name)} can use at most ${limit} of its ${pluralize(bucketCount, 'bucket')}`;
    err.write(`note: ${limitText}; to raise this limit, give the application fewer grants\n`);
  }
}
