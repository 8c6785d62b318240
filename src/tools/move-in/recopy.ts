/**
 * Copies single keys again, with all the versions that the source has now.
 *
 * JetStream removes only the message whose own TTL has ended: from the middle of a key's history, or from its end, so that the
 * version before it is the newest again. In an ordered bucket a superseded version has no TTL, and an expired value takes its
 * history with it. Neither a replay nor a trim can make up for that.
 */
import { mapKey } from '../../base/index.js';
import type { Sides } from './sides.js';
import type { SourceVersion } from './source-versions.js';

/** Keys that exceed this are left to another pass over the source. */
const maxHeldBytes = 64 * 1024 * 1024;
const keysPerWrite = 256;
/** The limit on a key's versions, and what each older one adds to its value. A restore does not check it. */
const maxVersionsBytes = 900_000;
const olderBytes = 17;

const bytesOf = (versions: readonly SourceVersion[]): number =>
  versions.reduce((sum, { value }) => sum + value.length, 0);

const fits = (versions: readonly SourceVersion[]): boolean =>
  versions.length === 1 || bytesOf(versions) + olderBytes * (versions.length - 1) <= maxVersionsBytes;

/** Reads the versions up to `last` of as many of the keys as fit, and of one at least. */
async function collect(sides: Sides, keys: Iterable<string>, last: number): Promise<Map<string, SourceVersion[]>> {
  const held = new Map(Array.from(keys, (key): [string, SourceVersion[]] => [key, []]));
  const names = [...held.keys()];
  let bytes = 0;
  for (let after = 0; after < last; ) {
    const { versions, upTo } = await sides.readSource(after);
    after = upTo;
    for (const version of versions) {
      const list = version.revision > last ? undefined : held.get(mapKey(version.key));
      // The value is copied, so that it does not retain the whole page.
      list?.push({ ...version, value: Buffer.from(version.value) });
      if (list !== undefined) bytes += version.value.length;
    }
    while (bytes > maxHeldBytes && names.length > 1) {
      const name = names.pop() as string;
      bytes -= bytesOf(held.get(name) ?? []);
      held.delete(name);
    }
  }
  return held;
}

/** `last` is the copy's newest revision. Returns the `mapKey` of each key that is now as in the source. */
export async function recopy(sides: Sides, keys: readonly Buffer[], last: number): Promise<ReadonlySet<string>> {
  const left = new Map(keys.map((key) => [mapKey(key), key]));
  const done = new Set<string>();
  while (left.size > 0) {
    const held = [...(await collect(sides, left.keys(), last))];
    const gone = held.filter(([, versions]) => versions.length === 0).map(([name]) => name);
    await sides.trim(gone.map((name) => ({ key: left.get(name) as Buffer, below: last + 1 })));
    for (const name of gone) done.add(name);
    const kept = held.filter(([, versions]) => versions.length > 0 && fits(versions));
    for (let at = 0; at < kept.length; at += keysPerWrite) {
      const some = kept.slice(at, at + keysPerWrite);
      const isReplaced = await sides.replace(
        last,
        some.map(([, versions]) => versions),
      );
      if (isReplaced) for (const [name] of some) done.add(name);
    }
    for (const [name] of held) left.delete(name);
  }
  return done;
}
