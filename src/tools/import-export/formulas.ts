/**
 * Text that a spreadsheet would run as a formula (CSV injection, CWE-1236). Quotation marks around the cell do not prevent that.
 */

/** With their full-width forms, which spreadsheets for East Asian languages convert. */
const sign = '[=+\\-@\\uff1d\\uff0b\\uff0d\\uff20]';
const negativeNumber = '-(?:\\d+(?:\\.\\d*)?|\\.\\d+)(?:[eE][+-]?\\d+)?';

const plainNumber = new RegExp(`^${negativeNumber}$`);
/** Spreadsheets can trim what stands before the sign. */
const atStart = new RegExp(`^(?:[\\t\\r\\0]|[\\s\\p{Cc}]*${sign})`, 'u');
/**
 * A spreadsheet that expects another delimiter, as with the semicolons of European locales, starts cells inside ours. It also starts a row
 * at a line break inside ours. A negative number in a JSON list stays harmless there.
 */
const afterDelimiter = new RegExp(
  `(?:,(?!${negativeNumber}[\\]}]*(?:[,\\r\\n]|$))|[;\\t\\r\\n]"*(?!${negativeNumber}(?:[;\\r\\n]|$)))${sign}`,
  'u',
);

export const isFormula = (text: string): boolean =>
  !plainNumber.test(text) && (atStart.test(text) || afterDelimiter.test(text));
