/** Filters the records of an import (`--from-line`, `--prefix`, `--add-prefix`), and detects a truncated export. */
import { RingraftError } from '../../base/index.js';
import { counted, formatCount } from '../../base/text/index.js';
import type { Account } from './account.js';
import { type Groups, type ImportedRecord, isBad, type Parsed } from './record.js';

export type Choice = {
  readonly fromLine: number;
  /** Only keys with this prefix are imported. */
  readonly prefix: Buffer | undefined;
  /** A prefix to prepend to each key. */
  readonly addPrefix: Buffer | undefined;
  /** Whether invalid records go to a rejects file. An empty key then goes there, instead of counting as outside `prefix`. */
  readonly skipsErrors: boolean;
};

export const leftOutReasons = { fromLine: 'before --from-line', prefix: 'outside --prefix' } as const;

const hasKey = (record: Parsed): record is ImportedRecord => !isBad(record) && record.key.length > 0;

/**
 * Counts every record as read, and drops those that the options exclude. An empty key is not given the added
 * prefix, so that the importer refuses it.
 */
export async function* chosen(
  groups: Groups,
  { fromLine, prefix, addPrefix, skipsErrors }: Choice,
  account: Account,
): AsyncGenerator<readonly Parsed[]> {
  const isAsked = (record: Parsed): boolean => {
    const { key } = record;
    const isFiltered = key !== undefined && (key.length > 0 || !skipsErrors);
    const isOutside = isFiltered && prefix !== undefined && !key.subarray(0, prefix.length).equals(prefix);
    if (record.line < fromLine) account.leaveOut(leftOutReasons.fromLine, 1);
    else if (isOutside) account.leaveOut(leftOutReasons.prefix, 1);
    else return true;
    return false;
  };
  const named = (record: Parsed): Parsed =>
    !hasKey(record) || addPrefix === undefined
      ? record
      : { ...record, key: Buffer.concat([addPrefix, record.key]), keyInFile: record.key };
  for await (const group of groups) {
    account.countRead(group.length);
    yield group.filter(isAsked).map(named);
  }
}

/**
 * Checks the `begin` and `end` markers. Throws at the end of the input if an export was truncated, even if another
 * export follows it.
 */
export async function* whole(groups: Groups, note: (text: string) => void): AsyncGenerator<readonly Parsed[]> {
  /** The number of records since the last `begin` or `end` marker. */
  let count = 0;
  let isOpen = false;
  let cutAfter: number | undefined;
  const see = (mark: string): void => {
    if (mark.startsWith('begin')) {
      if (isOpen) cutAfter ??= count;
      [isOpen, count] = [true, 0];
    }
    count++;
    const total = /end (\d+)/.exec(mark)?.[1];
    if (total === undefined) return;
    if (Number(total) !== count) {
      note(
        `the export wrote ${counted(Number(total), 'record')}, but the file has ${formatCount(count)}: it was changed afterwards`,
      );
    }
    [isOpen, count] = [false, 0];
  };
  for await (const group of groups) {
    for (const record of group) {
      if (isBad(record) || record.mark === undefined) count++;
      else see(record.mark);
    }
    yield group;
  }
  if (isOpen) cutAfter ??= count;
  if (cutAfter === undefined) return;
  const message = `the export is truncated after ${counted(cutAfter, 'record')}. Copy or export the file again`;
  throw new RingraftError('BAD_REQUEST', message);
}
