/** The versions of keys that a consumer delivers, and the format in which it takes them from the node's watches. */

import type { PageFormat, WatchResponseEvent, WatchResult } from '../../../node/watch/index.js';
import type { Bus, BusHeaders } from '../../../protocol/transport/index.js';
import { type ChangeName, validateSubjectSuffix } from '../../../protocol/wire/index.js';

export type ConsumerEntry = {
  readonly op: ChangeName;
  readonly key: string;
  readonly revision: number;
  /** Undefined for a removal, and for a put whose value is not kept. */
  readonly value: Buffer | undefined;
  /** The size of the value, even if it is not kept. */
  readonly valueBytes: number;
  readonly writtenAtMs?: number | undefined;
  /** In the history of a sharded bucket: see `KeptVersion`. */
  readonly afterGap?: true;
  /** Those of a marker in an ordered bucket. Absent: they follow from `op`. */
  readonly headers?: BusHeaders;
};

export type ConsumerPage = WatchResult & { readonly entries: readonly ConsumerEntry[] };

/** A page, and so what a consumer holds for a slow client, ends once it has this size. */
export const pageBytes = 256 * 1024;
/** The approximate memory of an entry without its key and value. */
const entryOverheadBytes = 160;
/** With the other subjects, a message's control line stays within 4,096 bytes. Java's client drops its connection for a longer one. */
const maxDeliverableKeyBytes = 3900;

export const bytesOf = ({ key, value }: ConsumerEntry): number =>
  entryOverheadBytes + key.length + (value?.length ?? 0);

export const totalBytesOf = (entries: readonly ConsumerEntry[]): number =>
  entries.reduce((sum, entry) => sum + bytesOf(entry), 0);

/** What keeps a consumer from delivering a message under the key; undefined if nothing does. */
export function undeliverableReason(key: string, servers: Pick<Bus, 'cutsSubjectsAtSign'>): string | undefined {
  if (key.includes('@') && servers.cutsSubjectsAtSign === true)
    return '@, which requires nats-server 2.10.28, 2.11.2 or newer';
  if (Buffer.byteLength(key) > maxDeliverableKeyBytes) return `more than ${maxDeliverableKeyBytes} bytes`;
  return validateSubjectSuffix(key);
}

export const entryOf = ({ op, key, revision, value }: WatchResponseEvent): ConsumerEntry => ({
  op,
  key: key.toString(),
  revision,
  value,
  valueBytes: value?.length ?? 0,
});

/** One object for all consumers, so that those with the same selection share their pages. */
export const consumerPageFormat: PageFormat<ConsumerPage> = {
  hasLineage: true,
  newSink() {
    let entries: ConsumerEntry[] = [];
    let bytes = 0;
    return {
      get count() {
        return entries.length;
      },
      add(event) {
        if (bytes >= pageBytes) return false;
        const entry = entryOf(event);
        entries.push(entry);
        bytes += bytesOf(entry);
        return true;
      },
      clear() {
        entries = [];
        bytes = 0;
      },
      finish: (response) => ({ ...response, entries }),
    };
  },
};
