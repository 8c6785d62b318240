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
import type { KeyWriter } from './key-writes.js';
import { describeKey, sendKeys, sendValueAsDownload, sendVersions } from './keys.js';
import { describeLease, listLeases, revokeLease } from './leases.js';
import type { ConsoleCommandFields, ConsoleQueryFields } from './messages/requests.js';
import { listMirrors, listSlowOperations } from './monitoring.js';

/** `closeSignal` is aborted when the console ends. */
type RequestDeps = ConsoleDeps & {
  readonly poller: ClusterPoller;
  readonly keyWriter: KeyWriter;
  readonly closeSignal: AbortSignal;
};
type QueryHandlers = {
  readonly [Path in keyof ConsoleQueryFields]: (
    deps: RequestDeps,
    query: ConsoleQueryFields[Path],
    response: ServerResponse,
  ) => Promise<void>;
};
type CommandHandlers = {
  readonly [Path in keyof ConsoleCommandFields]: (
    deps: RequestDeps,
    fields: ConsoleCommandFields[Path],
  ) => Promise<object>;
};

/** Sends the retained samples, then the result of each poll. A page that falls behind misses some results. */
async function streamPolls(poller: ClusterPoller, stream: EventStream): Promise<void> {
  stream.send('samples', poller.samples);
  const unsubscribe = poller.listen((result) => {
    if (!stream.isBackedUp) stream.send('look', result);
  });
  stream.signal.addEventListener('abort', unsubscribe);
}

const jsonQueryHandler =
  <Query>(read: (deps: RequestDeps, query: Query) => Promise<object>) =>
  async (deps: RequestDeps, query: Query, response: ServerResponse): Promise<void> =>
    sendJson(response, 200, await read(deps, query));

const queryHandlers: QueryHandlers = {
  keys: sendKeys,
  tree: jsonQueryHandler(listFolder),
  search: jsonQueryHandler(searchKeys),
  find: jsonQueryHandler(findByIndex),
  bucket: jsonQueryHandler(describeBucket),
  size: jsonQueryHandler(sizeOfBucket),
  leases: jsonQueryHandler(listLeases),
  lease: jsonQueryHandler(describeLease),
  mirrors: jsonQueryHandler(listMirrors),
  slow: jsonQueryHandler(listSlowOperations),
  value: jsonQueryHandler(describeKey),
  file: sendValueAsDownload,
  versions: sendVersions,
  looks: ({ poller }, _query, response) => streamPolls(poller, new EventStream(response)),
  changes: (deps, query, response) => streamKeyChanges(deps, query, new EventStream(response)),
};

const commandHandlers: CommandHandlers = {
  write: ({ keyWriter }, request) => keyWriter.write(request),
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

export const isQueryPath = (path: string): path is keyof ConsoleQueryFields => Object.hasOwn(queryHandlers, path);
export const isCommandPath = (path: string): path is keyof ConsoleCommandFields => Object.hasOwn(commandHandlers, path);

type HttpExchange = {
  readonly query: URLSearchParams;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
};

export async function handleQuery<Path extends keyof ConsoleQueryFields>(
  deps: RequestDeps,
  path: Path,
  { query, response }: HttpExchange,
): Promise<void> {
  await queryHandlers[path](deps, validateQuery(path, query), response);
}

export async function handleCommand<Path extends keyof ConsoleCommandFields>(
  deps: RequestDeps,
  path: Path,
  { query, request, response }: HttpExchange,
): Promise<void> {
  const fields = validateCommand(path, query, await readFields(request));
  sendJson(response, 200, await commandHandlers[path](deps, fields));
}
