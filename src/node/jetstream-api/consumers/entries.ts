/** The versions of keys that a consumer delivers, and the format in which it takes them from the node's watches. */
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { type ChangeName, hasWildcards, unfitForSubject } from '../../../protocol/wire/index.js';
import type { Pages, WatchAnswer, WatchEvent } from '../../watch/index.js';

export type Entry = {
  readonly op: ChangeName;
  readonly key: string;
  readonly revision: number;
  /** Undefined for a removal, and for a put whose value is not kept. */
  readonly value: Buffer | undefined;
  /** The size of the value, even if it is not kept. */
  readonly valueBytes: number;
  readonly writtenAtMs?: number | undefined;
  /** Those of a marker in an ordered bucket. Absent: they follow from `op`. */
  readonly headers?: BusHeaders;
};

export type Page = WatchAnswer & { readonly entries: readonly Entry[] };

/** A page, and so what a consumer holds for a slow client, ends once it has this size. */
export const pageBytes = 256 * 1024;
/** The approximate memory of an entry without its key and value. */
const entryOverheadBytes = 160;
/** With the other subjects, this stays below nats-server's default `max_control_line`. */
const maxKeyBytes = 2048;

export const bytesOf = ({ key, value }: Entry): number => entryOverheadBytes + key.length + (value?.length ?? 0);

export const sizeOf = (entries: readonly Entry[]): number => entries.reduce((sum, entry) => sum + bytesOf(entry), 0);

/** Whether a message can be delivered under the key. Released nats-servers cut the subject at its last `@`. */
export const isDeliverable = (key: string): boolean =>
  unfitForSubject(key) === undefined &&
  !hasWildcards(key) &&
  !key.includes('@') &&
  Buffer.byteLength(key) <= maxKeyBytes;

export const entryOf = ({ op, key, revision, value }: WatchEvent): Entry => ({
  op,
  key: key.toString(),
  revision,
  value,
  valueBytes: value?.length ?? 0,
});

/** One object for all consumers, so that those with the same selection share their pages. */
export const pages: Pages<Page> = {
  hasLineage: true,
  begin() {
    let entries: Entry[] = [];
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
      finish: (answer) => ({ ...answer, entries }),
    };
  },
};
