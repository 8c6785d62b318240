/** Reads the history of a key, in buckets that keep older versions. */
import { answerHeaders, requestHeaders } from '../../protocol/wire/index.js';
import { bytesOf, type Change, nothing, operationOf } from './changes.js';
import type { Stored } from './entries.js';
import { type SendRequest, textOf } from './requester.js';

/** The versions up to revision `until`, oldest first. Rejects with NOT_FOUND if the key has none. */
export async function versionsOf(ask: SendRequest, rawKey: string, until?: number): Promise<readonly Stored[]> {
  let versions: readonly Change[] = [];
  for (let newest = until, hasMore = true; hasMore; ) {
    const options = { [requestHeaders.atRevision]: newest };
    const { data, headers } = await ask({ operation: 'history', key: rawKey, options });
    const page = JSON.parse(textOf(data)) as readonly Change[];
    versions = [...page, ...versions];
    hasMore = headers.get(answerHeaders.more) === 'true' && page.length > 0;
    newest = (page[0]?.revision ?? 1) - 1;
  }
  return versions.map((version) => {
    const { revision, writtenAtMs } = version;
    return { rawKey, revision, writtenAtMs, operation: operationOf(version), bytes: bytesOf(version) ?? nothing };
  });
}
