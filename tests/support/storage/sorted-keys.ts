/**
 * A set of keys in byte order. It is kept in chunks, because an insertion into one long array would shift its whole tail.
 *
 * Invariant: there is at least one chunk, and only the last may be empty.
 */
import { lowerBound } from '../../../src/base/index.js';

/** `name` is the key decoded as Latin-1. Names sort as their bytes do, and compare faster. */
export type NamedKey = { readonly name: string; readonly key: Buffer };

const maxChunkKeys = 256;

const indexIn = (chunk: readonly NamedKey[], name: string): number => lowerBound(chunk, (other) => other.name < name);

export class SortedKeys {
  private readonly chunks: NamedKey[][] = [[]];

  /** The key must not be in the set. */
  add(key: NamedKey): void {
    const at = this.chunkIndexOf(key.name);
    const chunk = this.chunks[at] as NamedKey[];
    chunk.splice(indexIn(chunk, key.name), 0, key);
    if (chunk.length > maxChunkKeys) this.chunks.splice(at + 1, 0, chunk.splice(maxChunkKeys / 2));
  }

  /** The key must be in the set. */
  delete(name: string): void {
    const at = this.chunkIndexOf(name);
    const chunk = this.chunks[at] as NamedKey[];
    chunk.splice(indexIn(chunk, name), 1);
    if (chunk.length === 0 && at < this.chunks.length - 1) this.chunks.splice(at, 1);
  }

  range(gte: string, lt: string): NamedKey[] {
    const keys: NamedKey[] = [];
    for (const chunk of this.chunks.slice(this.chunkIndexOf(gte), this.chunkIndexOf(lt) + 1)) {
      keys.push(...chunk.slice(indexIn(chunk, gte), indexIn(chunk, lt)));
    }
    return keys;
  }

  private chunkIndexOf(name: string): number {
    const lastChunk = this.chunks.at(-1);
    return lowerBound(this.chunks, (chunk) => chunk !== lastChunk && (chunk.at(-1) as NamedKey).name < name);
  }
}
