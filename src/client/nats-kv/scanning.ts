/** Lists the keys of a bucket page by page. */

import { resultUnlessAborted } from '../../base/index.js';
import type { KeyFilter } from '../../protocol/wire/index.js';
import { requestHeaders } from '../../protocol/wire/index.js';
import { ServerSideKeyFilter } from './node-filter.js';
import { type SendRequest, textOf } from './requester.js';

/** A larger page would count as many requests in a node's admission control. */
const maxPageKeys = 2000;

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
  const nodeFilter = new ServerSideKeyFilter(filter);
  const key = isOneKey ? prefix : `${prefix}>`;
  let page: KeyScanPage | undefined;
  do {
    const options = {
      [requestHeaders.keysOnly]: true,
      [requestHeaders.limit]: maxPageKeys,
      [requestHeaders.after]: page?.resumeAfter,
      'Kv-After-B64': page?.resumeAfterB64,
    };
    const send = (filterText: string | undefined) =>
      sendRequest({ operation: 'scan', key, options: { ...options, [requestHeaders.filter]: filterText } });
    const response = await resultUnlessAborted(nodeFilter.sendWithFilter(send), signal);
    if (response === undefined) return;
    page = JSON.parse(textOf(response.data)) as KeyScanPage;
    for (const item of page.items) if (item.key !== undefined && matches(item.key)) yield item.key;
  } while (page.more && !signal.aborted);
}
