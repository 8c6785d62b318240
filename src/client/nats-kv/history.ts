/** Reads the history of a key, in buckets that keep older versions. */
import { answerHeaders, requestHeaders } from '../../protocol/wire/index.js';
import { bytesOf, type Change, nothing, operations } from './changes.js';
import type { Stored } from './entries.js';
import { type SendRequest, textOf } from './requester.js';

type Version = Change & { readonly writtenAtMs?: number };

/** The versions up to revision `until`, oldest first. Rejects with NOT_FOUND if the key has none. */
export async function versionsOf(ask: SendRequest, rawKey: string, until?: number): Promise<readonly Stored[]> {
  let versions: readonly Version[] = [];
  for (let newest = until, hasMore = true; hasMore; ) {
    const options = { [requestHeaders.atRevision]: newest };
    const { data, headers } = await ask({ operation: 'history', key: rawKey, options });
    const page = JSON.parse(textOf(data)) as readonly Version[];
    versions = [...page, ...versions];
    hasMore = headers.get(answerHeaders.more) === 'true' && page.length > 0;
    newest = (page[0]?.revision ?? 1) - 1;
  }
  return versions.map((version) => {
    const { op, revision, writtenAtMs } = version;
    return { rawKey, revision, writtenAtMs, operation: operations[op], bytes: bytesOf(version) ?? nothing };
  });
}
