/** JSON as programs and people read it. */

/** JSON.stringify leaves some control characters as they are; a terminal would obey them. */
const withoutControls = (text: string): string =>
  text.replace(/[\u007f-\u009f]/g, (found) => `\\u00${found.charCodeAt(0).toString(16)}`);

export const json = (value: unknown): string => `${withoutControls(JSON.stringify(value, null, 2))}\n`;

/** The same in one line. */
export const jsonLine = (value: unknown): string => `${withoutControls(JSON.stringify(value))}\n`;

/** A list whose items are printed as they come: in the end it is what `json` prints of all of them. */
export class GrowingList {
  private isEmpty = true;

  /** What can be printed now. */
  add(item: unknown): string {
    const before = this.isEmpty ? '[\n' : ',\n';
    this.isEmpty = false;
    return `${before}  ${json(item).trimEnd().replaceAll('\n', '\n  ')}`;
  }

  /** What is left to print. */
  end(): string {
    return this.isEmpty ? '[]\n' : '\n]\n';
  }
}
