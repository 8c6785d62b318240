/** Reads ahead to the first key of an import, without losing or reordering anything. */
import { type ImportedRecord, isBadRecord, type ParsedRecord, type RecordGroups } from './record.js';

/** Bounds the memory for an input that begins with invalid records. */
const maxGroupsAhead = 16;

const hasKey = (record: ParsedRecord): record is ImportedRecord => !isBadRecord(record) && record.key.length > 0;

/** The returned groups replace the given ones. A failure of the input is thrown from them, at its place. */
export async function peekFirstKey(
  groups: RecordGroups,
): Promise<{ readonly key?: Buffer; readonly groups: RecordGroups }> {
  const source = groups[Symbol.asyncIterator]();
  const bufferedGroups: (readonly ParsedRecord[])[] = [];
  let failure: { readonly error: unknown } | undefined;
  let key: Buffer | undefined;
  try {
    while (key === undefined && bufferedGroups.length < maxGroupsAhead) {
      const next = await source.next();
      if (next.done === true) break;
      if (next.value.length > 0) bufferedGroups.push(next.value);
      key = next.value.find(hasKey)?.key;
    }
  } catch (error) {
    failure = { error };
  }
  async function* replayGroups(): RecordGroups {
    try {
      yield* bufferedGroups;
      if (failure !== undefined) throw failure.error;
      yield* { [Symbol.asyncIterator]: () => source };
    } finally {
      await source.return?.();
    }
  }
  return { ...(key && { key }), groups: replayGroups() };
}
