/** Batches the records of an import into groups of limited size. */
import { isBadRecord, type ParsedRecord } from './record.js';

const maxGroupRecords = 256;
const maxGroupBytes = 256 * 1024;

/** Estimates a record's size in memory. Its source text can be far longer than its key and value. */
export function estimateRecordBytes(parsed: ParsedRecord): number {
  if (isBadRecord(parsed)) return parsed.source.length;
  const { key, value, siblings = [value], source = '' } = parsed;
  return siblings.reduce((sum, { length }) => sum + length, key.length + source.length);
}

/** Batches records into groups. On an error, it first yields the records read so far, and then rethrows. */
export async function* inGroups(records: AsyncIterable<ParsedRecord>): AsyncGenerator<readonly ParsedRecord[]> {
  let group: ParsedRecord[] = [];
  let bytes = 0;
  try {
    for await (const record of records) {
      group.push(record);
      bytes += estimateRecordBytes(record);
      if (group.length < maxGroupRecords && bytes < maxGroupBytes) continue;
      yield group;
      group = [];
      bytes = 0;
    }
  } catch (error) {
    yield group;
    throw error;
  }
  yield group;
}
