/** Reads the history of a key, in buckets that keep older versions. */
import { requestHeaders, responseHeaders } from '../../protocol/wire/index.js';
import { emptyValue, type KvChange, operationOf, valueBytesOf } from './changes.js';
import type { StoredKvEntry } from './entries.js';
import { type SendRequest, textOf } from './requester.js';

/** The versions up to revision `maxRevision`, oldest first. Rejects with NOT_FOUND if the key has none. */
export async function fetchVersions(
  sendRequest: SendRequest,
  rawKey: string,
  maxRevision?: number,
): Promise<readonly StoredKvEntry[]> {
  let versions: readonly KvChange[] = [];
  for (let pageRevision = maxRevision, hasMore = true; hasMore;) {
    const options = { [requestHeaders.atRevision]: pageRevision };
    const { data, headers } = await sendRequest({ operation: 'history', key: rawKey, options });
    const page = JSON.parse(textOf(data)) as readonly KvChange[];
    versions = [...page, ...versions];
    hasMore = headers.get(responseHeaders.more) === 'true' && page.length > 0;
    pageRevision = (page[0]?.revision ?? 1) - 1;
  }
  return versions.map((version) => {
    const { revision, writtenAtMs, afterGap } = version;
    return {
      rawKey,
      revision,
      writtenAtMs,
      ...(afterGap && { afterGap }),
      operation: operationOf(version),
      bytes: valueBytesOf(version) ?? emptyValue,
    };
  });
}
