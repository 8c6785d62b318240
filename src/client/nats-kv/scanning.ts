/** Lists the keys of a bucket page by page. */

import { isRingraftError, resultUnlessAborted } from '../../base/index.js';
import type { KeyFilter } from '../../protocol/wire/index.js';
import { requestHeaders, WildcardFilter } from '../../protocol/wire/index.js';
import { type SendRequest, textOf } from './requester.js';

/** A larger page would count as many requests in a node's admission control. */
const maxPageKeys = 2000;

/**
 * The filter with which the nodes send only the matching keys. Undefined if the prefix selects exactly those, or if the
 * nodes do not accept these patterns. The client therefore checks every key in any case.
 */
export function nodeFilterOf({ patterns, prefix, isOneKey }: KeyFilter): string | undefined {
  if (isOneKey || patterns.includes(`${prefix}>`)) return undefined;
  try {
    return new WildcardFilter(patterns).text;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}

type KeyScanPage = {
  readonly items: readonly { readonly key?: string }[];
  readonly more: boolean;
  readonly resumeAfter?: string;
  readonly resumeAfterB64?: string;
};

/** Yields the keys in byte order. Binary keys are not valid in JetStream and are skipped. */
export async function* scanKeys(
  sendRequest: SendRequest,
  filter: KeyFilter,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const { prefix, isOneKey, matches } = filter;
  const filterText = nodeFilterOf(filter);
  const key = isOneKey ? prefix : `${prefix}>`;
  let page: KeyScanPage | undefined;
  do {
    const options = {
      [requestHeaders.keysOnly]: true,
      [requestHeaders.limit]: maxPageKeys,
      [requestHeaders.after]: page?.resumeAfter,
      [requestHeaders.filter]: filterText,
      'Kv-After-B64': page?.resumeAfterB64,
    };
    const response = await resultUnlessAborted(sendRequest({ operation: 'scan', key, options }), signal);
    if (response === undefined) return;
    page = JSON.parse(textOf(response.data)) as KeyScanPage;
    for (const item of page.items) if (item.key !== undefined && matches(item.key)) yield item.key;
  } while (page.more && !signal.aborted);
}
