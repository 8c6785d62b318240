/**
 * Lists one level of the key tree. A folder is a prefix that ends with a separator. The scan reads only the first keys
 * of a large folder and then continues after its prefix, so the cost of a page does not depend on the number of keys.
 */
import { emptyBytes, keyAfter, prefixEnd } from '../../base/index.js';
import { wrongField } from './fields.js';
import { keyOf } from './keys.js';
import type { TreeEntry, TreePage } from './messages/keys.js';
import type { Queries } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';
import { keyName } from './shown-keys.js';

const pageEntries = 100;
const maxCountedKeys = 100;
/** Above `maxCountedKeys` + 1, so that a scan always completes the entry at which it starts. */
const scanKeys = 256;
const maxScans = 50;
/** The scans run one after the other. On a slow network a short page is better than a long wait. */
const maxPageMs = 2000;

/** The adjacent keys of one entry. `prefix` is undefined for a key that is in no folder. */
type Group = { readonly first: Buffer; readonly prefix: Buffer | undefined; keys: number };

function groupsOf(keys: readonly Buffer[], depth: number, separators: Buffer): Group[] {
  const groups: Group[] = [];
  for (const key of keys) {
    const end = key.findIndex((byte, at) => at >= depth && separators.includes(byte));
    const prefix = end === -1 ? undefined : key.subarray(0, end + 1);
    const last = groups.at(-1);
    if (prefix !== undefined && last?.prefix?.equals(prefix)) last.keys++;
    else groups.push({ first: key, prefix, keys: 1 });
  }
  return groups;
}

/** A folder of one key is shown as that key, so that `anna@example.org` is not split at its dot. */
function entryOf({ first, prefix, keys }: Group, parentBytes: number): TreeEntry {
  if (prefix === undefined || keys === 1) {
    const label = keyName(first.length > parentBytes ? first.subarray(parentBytes) : first);
    return { type: 'key', id: first.toString('base64url'), label };
  }
  return {
    type: 'folder',
    id: prefix.toString('base64url'),
    label: keyName(prefix.subarray(parentBytes)),
    keys: Math.min(keys, maxCountedKeys),
    hasMore: keys > maxCountedKeys,
  };
}

/** The position after all keys of the group. A prefix ends with a separator, so it always has an end. */
const endOf = ({ first, prefix }: Group): Buffer =>
  prefix === undefined ? keyAfter(first) : (prefixEnd(prefix) as Buffer);

export async function listFolder(
  { client, clock, timeoutMs }: ConsoleParts,
  query: Queries['tree'],
): Promise<TreePage> {
  const { bucket, folder, separators = '/.:' } = query;
  if (folder !== undefined && query.prefix !== undefined)
    throw wrongField('folder', 'prefix cannot be combined with folder');
  const prefix = folder === undefined ? Buffer.from(query.prefix ?? '') : keyOf(folder);
  const entries: TreeEntry[] = [];
  let from = query.from === undefined ? emptyBytes : keyOf(query.from);
  const deadlineMs = clock.nowMs() + maxPageMs;
  for (let scans = 0; scans < maxScans && entries.length < pageEntries; scans++) {
    const keys: Buffer[] = [];
    for await (const { key } of client.scan(bucket, {
      prefix,
      gte: from,
      limit: scanKeys,
      keysOnly: true,
      timeoutMs,
    })) {
      keys.push(key);
    }
    const groups = groupsOf(keys, prefix.length, Buffer.from(separators));
    const isLast = keys.length < scanKeys;
    // The scan may have ended within a small folder. The next scan starts with that folder, and counts it.
    if (!isLast && (groups.at(-1) as Group).keys <= maxCountedKeys) groups.pop();
    const taken = groups.slice(0, pageEntries - entries.length);
    for (const group of taken) entries.push(entryOf(group, folder === undefined ? 0 : prefix.length));
    if (isLast && taken.length === groups.length) return { entries, next: null };
    from = endOf(taken.at(-1) as Group);
    if (clock.nowMs() > deadlineMs) break;
  }
  return { entries, next: from.toString('base64url') };
}
