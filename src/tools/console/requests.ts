/** Routes the console's requests by the URL path after the token. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createBucket, decommission, drain, lead, recommission, removeBucket } from './admin-commands.js';
import { readFields, sendJson } from './bodies.js';
import { configureBucket, createIndex, describeBucket, dropIndex, sizeOfBucket } from './buckets.js';
import type { ClusterPoller } from './cluster-poller.js';
import { checkedOrder, checkedQuery } from './fields.js';
import { streamKeyChanges } from './key-changes.js';
import { findByIndex, searchKeys } from './key-search.js';
import { listFolder } from './key-tree.js';
import { changeMerging, deleteKey, putBack, putKey } from './key-writes.js';
import { sendFile, sendKeys, sendValue, sendVersions } from './keys.js';
import { describeLease, listLeases, revokeLease } from './leases.js';
import type { AdminCommands, Queries } from './messages/requests.js';
import { listMirrors, listSlowOperations } from './monitoring.js';
import type { ConsoleParts } from './parts.js';
import { EventStream } from './streams.js';

/** `closing` is aborted when the console ends. */
type Parts = ConsoleParts & { readonly poller: ClusterPoller; readonly closing: AbortSignal };
type Reads = {
  readonly [Path in keyof Queries]: (parts: Parts, query: Queries[Path], response: ServerResponse) => Promise<void>;
};
type Writes = {
  readonly [Path in keyof AdminCommands]: (parts: Parts, fields: AdminCommands[Path]) => Promise<object>;
};

/** Sends the retained samples, then the result of each poll. A page that falls behind misses some results. */
async function streamPolls(poller: ClusterPoller, stream: EventStream): Promise<void> {
  stream.tell('samples', poller.samples);
  const stop = poller.listen((look) => {
    if (!stream.isLate) stream.tell('look', look);
  });
  stream.signal.addEventListener('abort', stop);
}

const asJson =
  <Query>(read: (parts: Parts, query: Query) => Promise<object>) =>
  async (parts: Parts, query: Query, response: ServerResponse): Promise<void> =>
    sendJson(response, 200, await read(parts, query));

const reads: Reads = {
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
  changes: (parts, query, response) => streamKeyChanges(parts, query, new EventStream(response)),
};

const writes: Writes = {
  put: putKey,
  'put-back': putBack,
  delete: deleteKey,
  merge: changeMerging,
  lead,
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

export const isQuery = (path: string): path is keyof Queries => Object.hasOwn(reads, path);
export const isOrder = (path: string): path is keyof AdminCommands => Object.hasOwn(writes, path);

type Exchange = {
  readonly query: URLSearchParams;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
};

export async function answerQuery<Path extends keyof Queries>(
  parts: Parts,
  path: Path,
  { query, response }: Exchange,
): Promise<void> {
  await reads[path](parts, checkedQuery(path, query), response);
}

export async function answerOrder<Path extends keyof AdminCommands>(
  parts: Parts,
  path: Path,
  { query, request, response }: Exchange,
): Promise<void> {
  const fields = checkedOrder(path, query, await readFields(request));
  sendJson(response, 200, await writes[path](parts, fields));
}
