/** Routes the console's requests by the URL path after the token. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createBucket, decommission, drain, lead, recommission, removeBucket } from './admin-commands.js';
import { readFields, sendJson } from './bodies.js';
import type { ClusterPoller } from './cluster-poller.js';
import { checkedOrder, checkedQuery } from './fields.js';
import { streamKeyChanges } from './key-changes.js';
import { changeMerging, deleteKey, putBack, putKey } from './key-writes.js';
import { sendFile, sendKeys, sendValue, sendVersions } from './keys.js';
import type { AdminCommands, Queries } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';
import { EventStream } from './streams.js';

type Parts = ConsoleParts & { readonly poller: ClusterPoller };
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

const reads: Reads = {
  keys: sendKeys,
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
