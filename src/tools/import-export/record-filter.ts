/** Filters the records of an import (`--from-line`, `--prefix`, `--add-prefix`), and detects a truncated export. */
import { RingraftError } from '../../base/index.js';
import { formatCount, pluralize } from '../../base/text/index.js';
import { type ImportedRecord, isBadRecord, type ParsedRecord, type RecordGroups } from './record.js';
import type { RowLedger } from './row-ledger.js';

export type RecordFilter = {
  readonly fromLine: number;
  /** Only keys with this prefix are imported. */
  readonly prefix: Buffer | undefined;
  /** A prefix to prepend to each key. */
  readonly addPrefix: Buffer | undefined;
  /** Whether invalid records go to a rejects file. An empty key then goes there, instead of counting as outside `prefix`. */
  readonly skipsErrors: boolean;
};

export const leftOutReasons = { fromLine: 'before --from-line', prefix: 'outside --prefix' } as const;

const hasKey = (record: ParsedRecord): record is ImportedRecord => !isBadRecord(record) && record.key.length > 0;

/**
 * Counts every record as read, and drops those that the options exclude. An empty key is not given the added
 * prefix, so that the importer refuses it.
 */
export async function* filterRecords(
  groups: RecordGroups,
  { fromLine, prefix, addPrefix, skipsErrors }: RecordFilter,
  ledger: RowLedger,
): AsyncGenerator<readonly ParsedRecord[]> {
  const isSelected = (record: ParsedRecord): boolean => {
    const { key } = record;
    const isFiltered = key !== undefined && (key.length > 0 || !skipsErrors);
    const isOutsidePrefix = isFiltered && prefix !== undefined && !key.subarray(0, prefix.length).equals(prefix);
    if (record.line < fromLine) ledger.recordSkipped(leftOutReasons.fromLine, 1);
    else if (isOutsidePrefix) ledger.recordSkipped(leftOutReasons.prefix, 1);
    else return true;
    return false;
  };
  const withAddedPrefix = (record: ParsedRecord): ParsedRecord =>
    !hasKey(record) || addPrefix === undefined
      ? record
      : { ...record, key: Buffer.concat([addPrefix, record.key]), keyInFile: record.key };
  for await (const group of groups) {
    ledger.recordRead(group.length);
    yield group.filter(isSelected).map(withAddedPrefix);
  }
}

/**
 * Checks the `begin` and `end` markers. Throws at the end of the input if an export was truncated, even if another
 * export follows it. Between the markers, a record without an expiry time is a key that never expires.
 */
export async function* checkExportMarkers(
  groups: RecordGroups,
  notify: (text: string) => void,
): AsyncGenerator<readonly ParsedRecord[]> {
  /** The number of records since the last `begin` or `end` marker. */
  let count = 0;
  let isOpen = false;
  let truncatedAfter: number | undefined;
  const onMarker = (mark: string): void => {
    if (mark.startsWith('begin')) {
      if (isOpen) truncatedAfter ??= count;
      [isOpen, count] = [true, 0];
    }
    count++;
    const total = /end (\d+)/.exec(mark)?.[1];
    if (total === undefined) return;
    if (Number(total) !== count) {
      notify(
        `the export wrote ${pluralize(Number(total), 'record')}, but the file has ${formatCount(count)}: it was changed afterwards`,
      );
    }
    [isOpen, count] = [false, 0];
  };
  for await (const group of groups) {
    yield group.map((record) => {
      const isExported = isOpen || (!isBadRecord(record) && record.mark !== undefined);
      if (isBadRecord(record) || record.mark === undefined) count++;
      else onMarker(record.mark);
      return isExported && !isBadRecord(record) ? { ...record, isExpiryStated: true } : record;
    });
  }
  if (isOpen) truncatedAfter ??= count;
  if (truncatedAfter === undefined) return;
  const message = `the export is truncated after ${pluralize(truncatedAfter, 'record')}. Copy or export the file again`;
  throw new RingraftError('BAD_REQUEST', message);
}
