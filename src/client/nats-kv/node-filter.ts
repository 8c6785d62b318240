/**
 * Passes a filter on to the nodes, so that they send only the keys that match. During a rolling upgrade they refuse it, and
 * the listing or watch goes on without it. The client therefore checks every key in any case.
 */
import { isRingraftError } from '../../base/index.js';
import { type KeyFilter, WildcardFilter } from '../../protocol/wire/index.js';
import { isStoreError } from './errors.js';

/** Undefined if the prefix selects exactly the matching keys, or if the nodes do not accept these patterns. */
function filterTextOf({ patterns, prefix, isOneKey }: KeyFilter): string | undefined {
  if (isOneKey || patterns.includes(`${prefix}>`)) return undefined;
  try {
    return new WildcardFilter(patterns).text;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}

export class ServerSideKeyFilter {
  private filterText: string | undefined;
  /** Once a request has succeeded the choice is final, because a resume token is valid for one selection of keys. */
  private isFinal = false;

  constructor(filter: KeyFilter) {
    this.filterText = filterTextOf(filter);
  }

  /** Calls `send` with the value of the filter header, and once more without one if the node refuses it. */
  async sendWithFilter<T>(send: (filter: string | undefined) => Promise<T>): Promise<T> {
    try {
      const response = await send(this.filterText);
      this.isFinal = true;
      return response;
    } catch (error) {
      const isRefused = isStoreError(error, 'BAD_REQUEST') || isStoreError(error, 'CONFIG');
      if (!isRefused || this.isFinal || this.filterText === undefined) throw error;
      this.filterText = undefined;
      return this.sendWithFilter(send);
    }
  }
}
