/** The limits on a record of an import, and the errors for exceeding them. */
import type { RingraftError } from '../../base/index.js';
import { errorAtLine } from './record-errors.js';

/** The maximum length of a record's text. It exceeds the longest key and value with every byte escaped as `\u0000`. */
export const maxRecordTextLength = 8 * 1024 * 1024;
/** The maximum nesting depth of JSON. Real data is not deeper, and most programs could not read it. */
export const maxJsonDepth = 1000;

export const maxRecordSizeText = `${maxRecordTextLength / 1024 / 1024} MiB`;

export const recordTooLongError = (line: number, advice = ''): RingraftError =>
  errorAtLine(
    line,
    `the record is longer than the maximum of ${maxRecordSizeText}. Check that the file has line breaks${advice}`,
  );

export const jsonTooDeepError = (line: number): RingraftError =>
  errorAtLine(line, `the JSON is nested more than ${maxJsonDepth} levels deep`);
