/**
 * Copies single keys again, with all the versions that the source has now.
 *
 * JetStream removes only the message whose own TTL has ended: from the middle of a key's history, or from its end, so that the
 * version before it is the newest again. In an ordered bucket a superseded version has no TTL, and an expired value takes its
 * history with it. Neither a replay nor a trim can make up for that.
 */
import { bytesToMapKey } from '../../base/index.js';
import type { MoveBuckets } from './move-buckets.js';
import type { SourceVersion } from './source-versions.js';

/** Keys that exceed this are left to another pass over the source. */
const maxBufferedBytes = 64 * 1024 * 1024;
const keysPerWrite = 256;
/** The limit on a key's versions, and what each older one adds to its value. A restore does not check it. */
const maxVersionsBytes = 900_000;
const olderVersionOverheadBytes = 17;

const bytesOf = (versions: readonly SourceVersion[]): number =>
  versions.reduce((sum, { value }) => sum + value.length, 0);

const fitsVersionsLimit = (versions: readonly SourceVersion[]): boolean =>
  versions.length === 1 || bytesOf(versions) + olderVersionOverheadBytes * (versions.length - 1) <= maxVersionsBytes;

/** Reads the versions up to `lastRevision` of as many of the keys as fit, and of one at least. */
async function collectVersions(
  buckets: MoveBuckets,
  keys: Iterable<string>,
  lastRevision: number,
): Promise<Map<string, SourceVersion[]>> {
  const versionsByKey = new Map(Array.from(keys, (key): [string, SourceVersion[]] => [key, []]));
  const names = [...versionsByKey.keys()];
  let bytes = 0;
  for (let after = 0; after < lastRevision;) {
    const { versions, upTo } = await buckets.readSource(after);
    after = upTo;
    for (const version of versions) {
      const list = version.revision > lastRevision ? undefined : versionsByKey.get(bytesToMapKey(version.key));
      // The value is copied, so that it does not retain the whole page.
      list?.push({ ...version, value: Buffer.from(version.value) });
      if (list !== undefined) bytes += version.value.length;
    }
    while (bytes > maxBufferedBytes && names.length > 1) {
      const name = names.pop() as string;
      bytes -= bytesOf(versionsByKey.get(name) ?? []);
      versionsByKey.delete(name);
    }
  }
  return versionsByKey;
}

/** `lastRevision` is the copy's newest revision. Returns the `bytesToMapKey` of each key that is now as in the source. */
export async function recopyKeys(
  buckets: MoveBuckets,
  keys: readonly Buffer[],
  lastRevision: number,
): Promise<ReadonlySet<string>> {
  const remainingKeys = new Map(keys.map((key) => [bytesToMapKey(key), key]));
  const repairedKeys = new Set<string>();
  while (remainingKeys.size > 0) {
    const versionsByKey = [...(await collectVersions(buckets, remainingKeys.keys(), lastRevision))];
    const removedKeys = versionsByKey.filter(([, versions]) => versions.length === 0).map(([name]) => name);
    await buckets.trim(
      removedKeys.map((name) => ({ key: remainingKeys.get(name) as Buffer, below: lastRevision + 1 })),
    );
    for (const name of removedKeys) repairedKeys.add(name);
    const keysToReplace = versionsByKey.filter(([, versions]) => versions.length > 0 && fitsVersionsLimit(versions));
    for (let offset = 0; offset < keysToReplace.length; offset += keysPerWrite) {
      const batch = keysToReplace.slice(offset, offset + keysPerWrite);
      const isReplaced = await buckets.replaceKeyVersions(
        lastRevision,
        batch.map(([, versions]) => versions),
      );
      if (isReplaced) for (const [name] of batch) repairedKeys.add(name);
    }
    for (const [name] of versionsByKey) remainingKeys.delete(name);
  }
  return repairedKeys;
}
