/** Keys of a bucket, page by page. */
import { type Ask, textOf } from './asking.js';
import { unlessAborted } from './iteration.js';
import type { KeyFilter } from './keys.js';

/** More would take the places of many requests on a node. */
const pageKeys = 2000;

type Page = {
  readonly items: readonly { readonly key?: string }[];
  readonly more: boolean;
  readonly resumeAfter?: string;
  readonly resumeAfterB64?: string;
};

/** In the order of their bytes. Keys that are no text are no keys of JetStream, and are left out. */
export async function* keysOf(
  ask: Ask,
  { prefix, isOneKey, matches }: KeyFilter,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const key = isOneKey ? prefix : `${prefix}>`;
  let page: Page | undefined;
  do {
    const options = {
      'Kv-Keys-Only': true,
      'Kv-Limit': pageKeys,
      'Kv-After': page?.resumeAfter,
      'Kv-After-B64': page?.resumeAfterB64,
    };
    const answer = await unlessAborted(ask({ operation: 'scan', key, options }), signal);
    if (answer === undefined) return;
    page = JSON.parse(textOf(answer.data)) as Page;
    for (const item of page.items) if (item.key !== undefined && matches(item.key)) yield item.key;
  } while (page.more);
}
