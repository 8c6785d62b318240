/** Routes the console's requests by the URL path after the token. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createBucket, decommission, drain, recommission, removeBucket, transferLeader } from './admin-commands.js';
import { readFields, sendJson } from './bodies.js';
import { configureBucket, createIndex, describeBucket, dropIndex, sizeOfBucket } from './buckets.js';
import type { ClusterPoller } from './cluster-poller.js';
import type { ConsoleDeps } from './deps.js';
import { EventStream } from './event-stream.js';
import { validateCommand, validateQuery } from './fields.js';
import { streamKeyChanges } from './key-changes.js';
import { findByIndex, searchKeys } from './key-search.js';
import { listFolder } from './key-tree.js';
import { deleteKey, putKey, restoreVersion, updateCrdt } from './key-writes.js';
import { sendFile, sendKeys, sendValue, sendVersions } from './keys.js';
import { describeLease, listLeases, revokeLease } from './leases.js';
import type { AdminCommands, Queries } from './messages/requests.js';
import { listMirrors, listSlowOperations } from './monitoring.js';

/** `closeSignal` is aborted when the console ends. */
type RequestDeps = ConsoleDeps & { readonly poller: ClusterPoller; readonly closeSignal: AbortSignal };
type QueryHandlers = {
  readonly [Path in keyof Queries]: (
    deps: RequestDeps,
    query: Queries[Path],
    response: ServerResponse,
  ) => Promise<void>;
};
type CommandHandlers = {
  readonly [Path in keyof AdminCommands]: (deps: RequestDeps, fields: AdminCommands[Path]) => Promise<object>;
};

/** Sends the retained samples, then the result of each poll. A page that falls behind misses some results. */
async function streamPolls(poller: ClusterPoller, stream: EventStream): Promise<void> {
  stream.send('samples', poller.samples);
  const unsubscribe = poller.listen((result) => {
    if (!stream.isBackedUp) stream.send('look', result);
  });
  stream.signal.addEventListener('abort', unsubscribe);
}

const asJson =
  <Query>(read: (deps: RequestDeps, query: Query) => Promise<object>) =>
  async (deps: RequestDeps, query: Query, response: ServerResponse): Promise<void> =>
    sendJson(response, 200, await read(deps, query));

const queryHandlers: QueryHandlers = {
  keys: sendKeys,
  tree: asJson(listFolder),
  search: asJson(searchKeys),
  find: asJson(findByIndex),
  bucket: asJson(describeBucket),
  size: asJson(sizeOfBucket),
  leases: asJson(listLeases),
  lease: asJson(describeLease),
  mirrors: asJson(listMirrors),
  slow: asJson(listSlowOperations),
  value: sendValue,
  file: sendFile,
  versions: sendVersions,
  looks: ({ poller }, _query, response) => streamPolls(poller, new EventStream(response)),
  changes: (deps, query, response) => streamKeyChanges(deps, query, new EventStream(response)),
};

const commandHandlers: CommandHandlers = {
  put: putKey,
  'put-back': restoreVersion,
  delete: deleteKey,
  merge: updateCrdt,
  lead: transferLeader,
  drain,
  recommission,
  decommission,
  'create-bucket': createBucket,
  'remove-bucket': removeBucket,
  'configure-bucket': configureBucket,
  'create-index': createIndex,
  'drop-index': dropIndex,
  revoke: revokeLease,
};

export const isQuery = (path: string): path is keyof Queries => Object.hasOwn(queryHandlers, path);
export const isAdminCommand = (path: string): path is keyof AdminCommands => Object.hasOwn(commandHandlers, path);

type HttpExchange = {
  readonly query: URLSearchParams;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
};

export async function handleQuery<Path extends keyof Queries>(
  deps: RequestDeps,
  path: Path,
  { query, response }: HttpExchange,
): Promise<void> {
  await queryHandlers[path](deps, validateQuery(path, query), response);
}

export async function handleCommand<Path extends keyof AdminCommands>(
  deps: RequestDeps,
  path: Path,
  { query, request, response }: HttpExchange,
): Promise<void> {
  const fields = validateCommand(path, query, await readFields(request));
  sendJson(response, 200, await commandHandlers[path](deps, fields));
}
