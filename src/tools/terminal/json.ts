/** JSON output. */

/** JSON.stringify leaves DEL and the C1 control characters unescaped, and a terminal would interpret them. */
const escapeControlCharacters = (text: string): string =>
  text.replace(/[\u007f-\u009f]/g, (character) => `\\u00${character.charCodeAt(0).toString(16)}`);

export const json = (value: unknown): string => `${escapeControlCharacters(JSON.stringify(value, null, 2))}\n`;

/** Formats a value as one line of JSON. */
export const jsonLine = (value: unknown): string => `${escapeControlCharacters(JSON.stringify(value))}\n`;

/** Streams a JSON array item by item. The complete output equals what `json` returns for the whole array. */
export class StreamingJsonArray {
  private isEmpty = true;

  /** Adds an item and returns the text that can be printed now. */
  add(item: unknown): string {
    const separator = this.isEmpty ? '[\n' : ',\n';
    this.isEmpty = false;
    return `${separator}  ${json(item).trimEnd().replaceAll('\n', '\n  ')}`;
  }

  /** Returns the text that closes the array. */
  end(): string {
    return this.isEmpty ? '[]\n' : '\n]\n';
  }
}
