/** Builds SVG and HTML as strings. */
const entities: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  "'": '&#39;',
};

/**
 * Escapes text for use in content or an attribute. Control characters, which XML forbids, become their Unicode control
 * pictures.
 */
export const escapeMarkup = (text: string): string =>
  Array.from(text, (character) => {
    const code = character.codePointAt(0) as number;
    if (code < 0x20 || (code >= 0x7f && code < 0xa0)) return String.fromCodePoint(0x2400 + (code < 0x20 ? code : 0x21));
    const isInvalidCharacter = (code >= 0xd800 && code <= 0xdfff) || code === 0xfffe || code === 0xffff;
    return isInvalidCharacter ? '\ufffd' : (entities[character] ?? character);
  }).join('');

type Attributes = Readonly<Record<string, string | number | undefined>>;

const formatAttributes = (attributes: Attributes): string =>
  Object.entries(attributes)
    .filter(([, value]) => value !== undefined)
    .map(
      ([name, value]) =>
        ` ${name}="${typeof value === 'number' ? formatNumber(value) : escapeMarkup(value as string)}"`,
    )
    .join('');

const formatNumber = (value: number): string => String(Math.round(value * 10) / 10);

/** `content` is markup, and is not escaped. */
export const element = (name: string, attributes: Attributes, content = ''): string =>
  content === ''
    ? `<${name}${formatAttributes(attributes)}/>`
    : `<${name}${formatAttributes(attributes)}>${content}</${name}>`;

export const textAt = (x: number, y: number, text: string, attributes: Attributes = {}): string =>
  element('text', { x, y, ...attributes }, escapeMarkup(text));

/** Wraps text at spaces into lines of at most `maxLength` characters. */
export function wrapText(text: string, maxLength: number): string[] {
  const lines: string[] = [];
  let line = '';
  for (const word of text.split(' ')) {
    if (line !== '' && line.length + 1 + word.length > maxLength) {
      lines.push(line);
      line = word;
    } else line = line === '' ? word : `${line} ${word}`;
  }
  return [...lines, line];
}
