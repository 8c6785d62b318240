/** Readers for records in JSON: NDJSON, an array, an array inside a wrapper object, and an object as a map. */
import { messageOf, type RingraftError, unknownName } from '../../base/index.js';
import { type ColumnOptions, chosenColumns, decoded, type Row, type RowReader } from './fields.js';
import { linesOf } from './input.js';
import { type Path, pathsOfRows } from './json-kind.js';
import { depthOf, type JsonPiece, type JsonReader, membersIn, onOneLine, rawFields, textFields } from './json-text.js';
import { type Advising, toRun } from './key-advice.js';
import {
  atLine,
  badRecord,
  maxDepth,
  maxSourceLength,
  type Parsed,
  type Reports,
  tooDeep,
  tooLong,
  withAdvice,
} from './record.js';

function parsed({ text, line }: JsonPiece): unknown {
  // Parsing very deeply nested JSON can crash the process.
  if (text.length > maxDepth && depthOf(text) > maxDepth) throw tooDeep(line);
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw atLine(line, `invalid JSON: ${messageOf(cause)}`);
  }
}

/** A JSON object as a row. */
class JsonRow implements Row {
  readonly line: number;
  readonly source: string;
  readonly fields: Row['fields'];
  readonly repeated: readonly string[] | undefined;
  private raw: Map<string, string> | undefined;

  constructor(piece: JsonPiece) {
    let isRepeated = false;
    const texts = textFields(piece.text, () => {
      isRepeated = true;
    });
    const fields = texts ?? parsed(piece);
    this.line = piece.line;
    this.source = piece.text;
    if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) {
      throw atLine(piece.line, 'a record must be a JSON object');
    }
    this.fields = fields as Row['fields'];
    if (texts !== undefined && !isRepeated) return;
    const members = membersIn(piece.text);
    this.raw = new Map(members);
    if (this.raw.size === members.length) return;
    this.repeated = members.filter(([name, text]) => text !== this.raw?.get(name)).map(([name]) => name);
  }

  inner(name: string): Row | undefined {
    const text = this.textOf(name);
    return text.startsWith('{') ? new JsonRow({ text, line: this.line }) : undefined;
  }

  textOf(name: string): string {
    this.raw ??= rawFields(this.source);
    return onOneLine(this.raw.get(name) ?? '');
  }

  asJson(): string {
    return onOneLine(this.source.trim());
  }
}

export function recordIn(piece: JsonPiece, read: RowReader): Parsed {
  try {
    return read(new JsonRow(piece));
  } catch (error) {
    return badRecord(piece.line, asideText(piece), error);
  }
}

/**
 * The text for the rejects file. Invalid JSON keeps its whitespace, since it is unknown which of it is inside strings.
 */
function asideText(piece: JsonPiece): string {
  try {
    parsed(piece);
    return onOneLine(piece.text);
  } catch {
    return piece.text;
  }
}

const isBlankText = (text: string): boolean => !/\S/.test(text);

const lineTooLong = (line: number): RingraftError =>
  tooLong(line, `, or use --from-line ${line + 1} to start after this line`);

export async function* readLines(
  text: AsyncIterable<string>,
  read: RowReader,
  fromLine = 1,
): AsyncGenerator<readonly Parsed[]> {
  let before = 0;
  for await (const lines of linesOf(text, maxSourceLength, lineTooLong, fromLine)) {
    const group: Parsed[] = [];
    for (const [at, one] of lines.entries()) {
      if (!isBlankText(one)) group.push(recordIn({ text: one, line: before + at + 1 }, read));
    }
    yield group;
    before += lines.length;
  }
}

/** Reads concatenated objects, each of which may span several lines. */
export async function* readSequence(json: JsonReader, read: RowReader): AsyncGenerator<Parsed> {
  while ((await json.peek()) !== undefined) yield recordIn(await json.value(), read);
}

/** Yields the elements of the array at the reader's position. */
export async function* elementsOf(json: JsonReader): AsyncGenerator<JsonPiece> {
  await json.expect('[');
  if (await json.takes(']')) return;
  for (;;) {
    yield await json.value();
    if (await json.takes(']')) return;
    await json.expect(',');
  }
}

export async function expectEnd(json: JsonReader): Promise<void> {
  if ((await json.peek()) === undefined) return;
  throw atLine(
    json.line,
    'invalid JSON: more text follows the end of the document. If it is a second document, import it separately',
  );
}

export async function* readList(json: JsonReader, read: RowReader): AsyncGenerator<Parsed> {
  for await (const piece of elementsOf(json)) yield recordIn(piece, read);
  await expectEnd(json);
}

export async function* membersOf(
  json: JsonReader,
): AsyncGenerator<readonly [name: string, nameText: string, line: number]> {
  await json.expect('{');
  if (await json.takes('}')) return;
  for (;;) {
    const name = await json.value();
    const text = parsed(name);
    if (typeof text !== 'string') throw atLine(name.line, 'invalid JSON: the name of a field must be a string');
    await json.expect(':');
    yield [text, name.text, name.line];
    if (await json.takes('}')) return;
    await json.expect(',');
  }
}

export function twoLists(line: number, first: Path, second: Path, advising: Advising): RingraftError {
  const [rows, others] = [first.join('.'), second.join('.')];
  const error = atLine(line, `both ${rows} and ${others} hold rows, so --rows is required`);
  return withAdvice(error, `. To import ${rows}${toRun(advising, { rows })}`);
}

export type Wrapping = Reports &
  Advising & {
    readonly path: Path;
    /** Whether the path was detected rather than given with `--rows`. A second array of rows is then an error. */
    readonly isGuessed: boolean;
    readonly key?: string | undefined;
  };

const maxShownMembers = 10;

/**
 * Reads the rows of `{"data":[...],"total":2}`, or of several such objects in sequence, such as the pages of an API.
 */
export async function* readWrapped(json: JsonReader, read: RowReader, wrapping: Wrapping): AsyncGenerator<Parsed> {
  const { path, isGuessed, key, note } = wrapping;
  const others = new Set<string>();
  async function* below(depth: number): AsyncGenerator<Parsed> {
    const wanted = path[depth];
    if (wanted === undefined) {
      for await (const piece of elementsOf(json)) yield recordIn(piece, read);
      return;
    }
    const passed: string[] = [];
    let isFound = false;
    for await (const [name, , line] of membersOf(json)) {
      if (name === wanted) {
        isFound = true;
        yield* below(depth + 1);
        continue;
      }
      const above = path.slice(0, depth);
      const { text } = await json.value();
      const [rival] = isGuessed ? pathsOfRows([[name, text]], key) : [];
      if (rival !== undefined) throw twoLists(line, path, [...above, ...rival], wrapping);
      if (passed.length < maxShownMembers) passed.push(name);
      if (others.size <= maxShownMembers) others.add([...above, name].join('.'));
    }
    if (!isFound) throw atLine(json.line, `cannot find the list of rows: ${unknownName('field', wanted, passed)}`);
  }
  do yield* below(0);
  while ((await json.peek()) === '{');
  await expectEnd(json);
  const names = [...others].map((name, at) => (at < maxShownMembers ? JSON.stringify(name) : 'and more'));
  if (names.length > 0) note(`read the rows in ${path.join('.')}, and skipped the other fields: ${names.join(', ')}`);
}

/**
 * Reads an object such as `{"theme":"dark","retries":3}`, with each member name as a key. With `--key` or `--value`,
 * each member is a row: `{"NO":{"name":"Norway"}}`. With `asMembers`, rejected records are written as members of an
 * object instead of as NDJSON.
 */
export async function* readMap(json: JsonReader, options: ColumnOptions, asMembers: boolean): AsyncGenerator<Parsed> {
  const hasColumns = options.key !== undefined || options.value !== undefined;
  const readRow = chosenColumns(options);
  const readPair = (name: string, piece: JsonPiece) => {
    const { line } = piece;
    const value = parsed(piece);
    return {
      key: decoded(name, options.keyEncoding, 'key', line),
      value:
        typeof value === 'string'
          ? decoded(value, options.valueEncoding, 'value', line)
          : Buffer.from(onOneLine(piece.text)),
    };
  };
  for await (const [name, nameText, line] of membersOf(json)) {
    const piece = await json.value();
    const sourceWith = (text: string): string =>
      asMembers ? `${nameText}:${text}` : `{"key":${nameText},"value":${text}}`;
    try {
      const pair = hasColumns ? readRow(new JsonRow(piece), name) : readPair(name, piece);
      yield { ...pair, line, source: sourceWith(onOneLine(piece.text)) };
    } catch (error) {
      yield badRecord(line, sourceWith(asideText(piece)), error);
    }
  }
  await expectEnd(json);
}
