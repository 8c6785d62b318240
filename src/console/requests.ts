/** What pages may ask for, by the path below the token. */
import type { ServerResponse } from 'node:http';
import type { Fields } from './bodies.js';
import { createBucket, decommission, drain, lead, recommission, removeBucket } from './cluster-orders.js';
import { tellKeyChanges } from './key-changes.js';
import { changeMerging, deleteKey, putBack, putKey } from './key-orders.js';
import { sendFile, sendKeys, sendValue, sendVersions } from './keys.js';
import type { Lookout } from './lookout.js';
import type { ConsoleParts } from './parts.js';
import type { EventStream } from './streams.js';

type Read = (parts: ConsoleParts, query: URLSearchParams, response: ServerResponse) => Promise<void>;
type Order = (parts: ConsoleParts, fields: Fields) => Promise<object>;
type Stream = (
  parts: ConsoleParts & { readonly lookout: Lookout },
  query: URLSearchParams,
  stream: EventStream,
) => Promise<void>;

/** The figures there are, then each look at the cluster. A page that is late misses some. */
const tellLooks: Stream = async ({ lookout }, _query, stream) => {
  stream.tell('samples', lookout.samples);
  const stop = lookout.listen((look) => {
    if (!stream.isLate) stream.tell('look', look);
  });
  stream.signal.addEventListener('abort', stop);
};

export const answers: ReadonlyMap<string, Read> = new Map([
  ['keys', sendKeys],
  ['value', sendValue],
  ['file', sendFile],
  ['versions', sendVersions],
]);

export const orders: ReadonlyMap<string, Order> = new Map([
  ['put', putKey],
  ['put-back', putBack],
  ['delete', deleteKey],
  ['merge', changeMerging],
  ['lead', lead],
  ['drain', drain],
  ['recommission', recommission],
  ['decommission', decommission],
  ['create-bucket', createBucket],
  ['remove-bucket', removeBucket],
]);

export const streams: ReadonlyMap<string, Stream> = new Map([
  ['looks', tellLooks],
  ['changes', tellKeyChanges],
]);
