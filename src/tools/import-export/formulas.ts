/**
 * Detects text that a spreadsheet would run as a formula (CSV injection, CWE-1236). Quoting the cell does not prevent
 * that.
 */

/**
 * The characters that start a formula, including the full-width forms that spreadsheets convert in East Asian locales.
 */
const formulaSign = '[=+\\-@\\uff1d\\uff0b\\uff0d\\uff20]';
const negativeNumber = '-(?:\\d+(?:\\.\\d*)?|\\.\\d+)(?:[eE][+-]?\\d+)?';

const plainNumber = new RegExp(`^${negativeNumber}$`);
/** Spreadsheets can trim whitespace and control characters before the sign. */
const formulaAtStart = new RegExp(`^(?:[\\t\\r\\0]|[\\s\\p{Cc}]*${formulaSign})`, 'u');
/**
 * Matches a formula that starts inside a cell, after a delimiter or line break. A spreadsheet that expects another
 * delimiter, such as the semicolon of European locales, splits an exported cell into several, and starts a new row at a
 * line break inside it. A negative number in a JSON array is harmless even then.
 */
const formulaAfterDelimiter = new RegExp(
  `(?:,(?!${negativeNumber}[\\]}]*(?:[,\\r\\n]|$))|[;\\t\\r\\n]"*(?!${negativeNumber}(?:[;\\r\\n]|$)))${formulaSign}`,
  'u',
);

export const isFormula = (text: string): boolean =>
  !plainNumber.test(text) && (formulaAtStart.test(text) || formulaAfterDelimiter.test(text));
