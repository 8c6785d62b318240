/**
 * Lists one level of the key tree. A folder is a prefix that ends with a separator. The scan reads only the first keys
 * of a large folder and then continues after its prefix, so the cost of a page does not depend on the number of keys.
 */
import { emptyBytes, keyAfter, prefixEnd } from '../../base/index.js';
import type { ConsoleDeps } from './deps.js';
import { invalidFieldError } from './fields.js';
import { keyDisplayName } from './key-display.js';
import { decodeKeyId } from './keys.js';
import type { TreeEntry, TreePage } from './messages/keys.js';
import type { ConsoleQueryFields } from './messages/requests.js';

const entriesPerPage = 100;
const maxCountedKeys = 100;
/** Above `maxCountedKeys` + 1, so that a scan always completes the entry at which it starts. */
const keysPerScan = 256;
const maxScans = 50;
/** The scans run one after the other. On a slow network a short page is better than a long wait. */
const maxPageMs = 2000;

/** The adjacent keys of one entry. `prefix` is undefined for a key that is in no folder. */
type KeyGroup = { readonly firstKey: Buffer; readonly prefix: Buffer | undefined; keyCount: number };

function groupKeysByFolder(keys: readonly Buffer[], parentPrefixLength: number, separators: Buffer): KeyGroup[] {
  const groups: KeyGroup[] = [];
  for (const key of keys) {
    const separatorIndex = key.findIndex((byte, index) => index >= parentPrefixLength && separators.includes(byte));
    const prefix = separatorIndex === -1 ? undefined : key.subarray(0, separatorIndex + 1);
    const lastGroup = groups.at(-1);
    if (prefix !== undefined && lastGroup?.prefix?.equals(prefix)) lastGroup.keyCount++;
    else groups.push({ firstKey: key, prefix, keyCount: 1 });
  }
  return groups;
}

/** A folder of one key is shown as that key, so that `anna@example.org` is not split at its dot. */
function entryOf({ firstKey, prefix, keyCount }: KeyGroup, parentBytes: number): TreeEntry {
  if (prefix === undefined || keyCount === 1) {
    const label = keyDisplayName(firstKey.length > parentBytes ? firstKey.subarray(parentBytes) : firstKey);
    return { type: 'key', id: firstKey.toString('base64url'), label };
  }
  return {
    type: 'folder',
    id: prefix.toString('base64url'),
    label: keyDisplayName(prefix.subarray(parentBytes)),
    keys: Math.min(keyCount, maxCountedKeys),
    hasMore: keyCount > maxCountedKeys,
  };
}

/** The position after all keys of the group. A prefix ends with a separator, so it always has an end. */
const endOf = ({ firstKey, prefix }: KeyGroup): Buffer =>
  prefix === undefined ? keyAfter(firstKey) : (prefixEnd(prefix) as Buffer);

export async function listFolder(
  { client, clock, timeoutMs }: ConsoleDeps,
  query: ConsoleQueryFields['tree'],
): Promise<TreePage> {
  const { bucket, folder, separators = '/.:' } = query;
  if (folder !== undefined && query.prefix !== undefined)
    throw invalidFieldError('folder', 'prefix cannot be combined with folder');
  const prefix = folder === undefined ? Buffer.from(query.prefix ?? '') : decodeKeyId(folder);
  const entries: TreeEntry[] = [];
  let startKey = query.from === undefined ? emptyBytes : decodeKeyId(query.from);
  const deadlineMs = clock.nowMs() + maxPageMs;
  for (let scanCount = 0; scanCount < maxScans && entries.length < entriesPerPage; scanCount++) {
    const keys: Buffer[] = [];
    for await (const { key } of client.scan(bucket, {
      prefix,
      gte: startKey,
      limit: keysPerScan,
      keysOnly: true,
      timeoutMs,
    })) {
      keys.push(key);
    }
    const groups = groupKeysByFolder(keys, prefix.length, Buffer.from(separators));
    const isLastScan = keys.length < keysPerScan;
    // The scan may have ended within a small folder. The next scan starts with that folder, and counts it.
    if (!isLastScan && (groups.at(-1) as KeyGroup).keyCount <= maxCountedKeys) groups.pop();
    const pageGroups = groups.slice(0, entriesPerPage - entries.length);
    for (const group of pageGroups) entries.push(entryOf(group, folder === undefined ? 0 : prefix.length));
    if (isLastScan && pageGroups.length === groups.length) return { entries, next: null };
    startKey = endOf(pageGroups.at(-1) as KeyGroup);
    if (clock.nowMs() > deadlineMs) break;
  }
  return { entries, next: startKey.toString('base64url') };
}
