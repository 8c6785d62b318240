/** Reads ahead to the first key of an import, without losing or reordering anything. */
import { type Groups, type ImportedRecord, isBad, type Parsed } from './record.js';

/** Bounds the memory for an input that begins with invalid records. */
const maxGroupsAhead = 16;

const hasKey = (record: Parsed): record is ImportedRecord => !isBad(record) && record.key.length > 0;

/** The returned groups replace the given ones. A failure of the input is thrown from them, at its place. */
export async function withFirstKey(groups: Groups): Promise<{ readonly key?: Buffer; readonly groups: Groups }> {
  const source = groups[Symbol.asyncIterator]();
  const ahead: (readonly Parsed[])[] = [];
  let failure: { readonly error: unknown } | undefined;
  let key: Buffer | undefined;
  try {
    while (key === undefined && ahead.length < maxGroupsAhead) {
      const next = await source.next();
      if (next.done === true) break;
      if (next.value.length > 0) ahead.push(next.value);
      key = next.value.find(hasKey)?.key;
    }
  } catch (error) {
    failure = { error };
  }
  async function* all(): Groups {
    try {
      yield* ahead;
      if (failure !== undefined) throw failure.error;
      yield* { [Symbol.asyncIterator]: () => source };
    } finally {
      await source.return?.();
    }
  }
  return { ...(key && { key }), groups: all() };
}
