/** Readers for records in JSON: NDJSON, an array, an array inside a wrapper object, and an object as a map. */
import { describeValue, messageOf, type RingraftError, unknownNameMessage } from '../../../base/index.js';
import { type ColumnOptions, columnReader, decodeField, type InputRow, type RowReader, rowReader } from '../fields.js';
import { linesOf } from '../files/input.js';
import { type AdviceOptions, commandSuggestion } from '../key-advice.js';
import type { ParsedRecord } from '../record.js';
import { badRecord, errorAtLine, withAdvice, withKey } from '../record-errors.js';
import { jsonTooDeepError, maxJsonDepth, maxRecordTextLength, recordTooLongError } from '../record-limits.js';
import { type JsonPath, pathsOfRows } from './json-kind.js';
import {
  depthOf,
  type JsonStreamReader,
  type JsonValueText,
  membersIn,
  onOneLine,
  parseStringOnlyObject,
  rawFields,
} from './json-text.js';

function parseJsonValue({ text, line }: JsonValueText): unknown {
  // Parsing very deeply nested JSON can crash the process.
  if (text.length > maxJsonDepth && depthOf(text) > maxJsonDepth) throw jsonTooDeepError(line);
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw errorAtLine(line, `invalid JSON: ${messageOf(cause)}`);
  }
}

/** A JSON object as a row. */
class JsonRow implements InputRow {
  readonly line: number;
  readonly source: string;
  readonly fields: InputRow['fields'];
  readonly repeatedFields: readonly string[] | undefined;
  private rawFieldTexts: Map<string, string> | undefined;

  constructor(jsonValue: JsonValueText) {
    let isRepeated = false;
    const stringFields = parseStringOnlyObject(jsonValue.text, () => {
      isRepeated = true;
    });
    const fields = stringFields ?? parseJsonValue(jsonValue);
    this.line = jsonValue.line;
    this.source = jsonValue.text;
    if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) {
      throw errorAtLine(jsonValue.line, 'a record must be a JSON object');
    }
    this.fields = fields as InputRow['fields'];
    if (stringFields !== undefined && !isRepeated) return;
    const members = membersIn(jsonValue.text);
    this.rawFieldTexts = new Map(members);
    if (this.rawFieldTexts.size === members.length) return;
    this.repeatedFields = members
      .filter(([name, text]) => text !== this.rawFieldTexts?.get(name))
      .map(([name]) => name);
  }

  nestedRow(name: string): InputRow | undefined {
    const text = this.textOf(name);
    return text.startsWith('{') ? new JsonRow({ text, line: this.line }) : undefined;
  }

  textOf(name: string): string {
    this.rawFieldTexts ??= rawFields(this.source);
    return onOneLine(this.rawFieldTexts.get(name) ?? '');
  }

  asJson(): string {
    return onOneLine(this.source.trim());
  }
}

export function parseRecord(jsonValue: JsonValueText, readRow: RowReader): ParsedRecord {
  try {
    return readRow(new JsonRow(jsonValue));
  } catch (error) {
    return badRecord(jsonValue.line, rejectedText(jsonValue), error);
  }
}

/**
 * The text for the rejects file. Invalid JSON keeps its whitespace, since it is unknown which of it is inside strings.
 */
function rejectedText(jsonValue: JsonValueText): string {
  try {
    parseJsonValue(jsonValue);
    return onOneLine(jsonValue.text);
  } catch {
    return jsonValue.text;
  }
}

const isBlankText = (text: string): boolean => !/\S/.test(text);

const lineTooLong = (line: number): RingraftError =>
  recordTooLongError(line, `, or use --from-line ${line + 1} to start after this line`);

export async function* readNdjson(
  text: AsyncIterable<string>,
  readRow: RowReader,
  fromLine = 1,
): AsyncGenerator<readonly ParsedRecord[]> {
  let linesBefore = 0;
  for await (const lines of linesOf(text, maxRecordTextLength, lineTooLong, fromLine)) {
    const group: ParsedRecord[] = [];
    for (const [index, lineText] of lines.entries()) {
      if (!isBlankText(lineText)) group.push(parseRecord({ text: lineText, line: linesBefore + index + 1 }, readRow));
    }
    yield group;
    linesBefore += lines.length;
  }
}

/** Reads concatenated objects, each of which may span several lines. */
export async function* readConcatenatedObjects(
  json: JsonStreamReader,
  readRow: RowReader,
): AsyncGenerator<ParsedRecord> {
  while ((await json.peek()) !== undefined) yield parseRecord(await json.readValue(), readRow);
}

/** Yields the elements of the array at the reader's position. */
export async function* elementsOf(json: JsonStreamReader): AsyncGenerator<JsonValueText> {
  await json.expect('[');
  if (await json.consumeIf(']')) return;
  for (;;) {
    yield await json.readValue();
    if (await json.consumeIf(']')) return;
    await json.expect(',');
  }
}

export async function expectEnd(json: JsonStreamReader): Promise<void> {
  if ((await json.peek()) === undefined) return;
  throw errorAtLine(
    json.line,
    'invalid JSON: more text follows the end of the document. If it is a second document, import it separately',
  );
}

export async function* readJsonArray(json: JsonStreamReader, readRow: RowReader): AsyncGenerator<ParsedRecord> {
  for await (const jsonValue of elementsOf(json)) yield parseRecord(jsonValue, readRow);
  await expectEnd(json);
}

export async function* membersOf(
  json: JsonStreamReader,
): AsyncGenerator<readonly [name: string, nameText: string, line: number]> {
  await json.expect('{');
  if (await json.consumeIf('}')) return;
  for (;;) {
    const name = await json.readValue();
    const text = parseJsonValue(name);
    if (typeof text !== 'string') throw errorAtLine(name.line, 'invalid JSON: the name of a field must be a string');
    await json.expect(':');
    yield [text, name.text, name.line];
    if (await json.consumeIf('}')) return;
    await json.expect(',');
  }
}

export function ambiguousListsError(
  line: number,
  first: JsonPath,
  second: JsonPath,
  adviceOptions: AdviceOptions,
): RingraftError {
  const [rows, otherRows] = [first.join('.'), second.join('.')];
  const error = errorAtLine(line, `both ${rows} and ${otherRows} hold rows, so --rows is required`);
  return withAdvice(error, `. To import ${rows}${commandSuggestion(adviceOptions, { rows })}`);
}

type WrapperOptions = ColumnOptions &
  AdviceOptions & {
    readonly path: JsonPath;
    /** Whether the path was detected rather than given with `--rows`. A second array of rows is then an error. */
    readonly isDetected: boolean;
  };

const maxShownMembers = 10;

/**
 * Reads the rows of `{"data":[...],"total":2}`, or of several such objects in sequence, such as the pages of an API. An
 * object in the place of the list is read as a map.
 */
export async function* readWrappedRows(
  json: JsonStreamReader,
  wrapperOptions: WrapperOptions,
): AsyncGenerator<ParsedRecord> {
  const { path, isDetected, key, notify } = wrapperOptions;
  const skippedFields = new Set<string>();
  const opening = path.map((name) => `{${JSON.stringify(name)}:`).join('');
  /** In the rejects file each record is a page of its own, so that the same `--rows` finds it. */
  const asPage = (record: ParsedRecord, [open, close]: '[]' | '{}'): ParsedRecord =>
    isDetected ? record : { ...record, source: `${opening}${open}${record.source}${close}${'}'.repeat(path.length)}` };
  let readRow: RowReader | undefined;
  async function* readAtDepth(depth: number): AsyncGenerator<ParsedRecord> {
    const requestedName = path[depth];
    const start = await json.peek();
    if (requestedName === undefined && start === '[') {
      readRow ??= rowReader(wrapperOptions);
      for await (const jsonValue of elementsOf(json)) yield asPage(parseRecord(jsonValue, readRow), '[]');
      return;
    }
    if (start !== '{') {
      const jsonValue = await json.readValue();
      const holder = depth === 0 ? 'the file' : `the field ${path.slice(0, depth).join('.')}`;
      const wanted = requestedName === undefined ? 'a list or an object' : `an object with the field ${requestedName}`;
      throw errorAtLine(
        jsonValue.line,
        `${holder} must hold ${wanted}, not ${describeValue(parseJsonValue(jsonValue))}`,
      );
    }
    if (requestedName === undefined) {
      for await (const record of readMembers(json, wrapperOptions, true)) yield asPage(record, '{}');
      return;
    }
    const seenNames: string[] = [];
    let isFound = false;
    for await (const [name, , line] of membersOf(json)) {
      if (name === requestedName) {
        isFound = true;
        yield* readAtDepth(depth + 1);
        continue;
      }
      const parentPath = path.slice(0, depth);
      const { text } = await json.readValue();
      const [secondPath] = isDetected ? pathsOfRows([[name, text]], key) : [];
      if (secondPath !== undefined)
        throw ambiguousListsError(line, path, [...parentPath, ...secondPath], wrapperOptions);
      if (seenNames.length < maxShownMembers) seenNames.push(name);
      if (skippedFields.size <= maxShownMembers) skippedFields.add([...parentPath, name].join('.'));
    }
    if (!isFound)
      throw errorAtLine(json.line, `cannot find the rows: ${unknownNameMessage('field', requestedName, seenNames)}`);
  }
  do yield* readAtDepth(0);
  while ((await json.peek()) === '{');
  await expectEnd(json);
  const names = [...skippedFields].map((name, index) => (index < maxShownMembers ? JSON.stringify(name) : 'and more'));
  if (names.length > 0) notify(`read the rows in ${path.join('.')}, and skipped the other fields: ${names.join(', ')}`);
}

/**
 * Reads an object such as `{"theme":"dark","retries":3}`, with each member name as a key. With `--key` or `--value`,
 * each member is a row: `{"NO":{"name":"Norway"}}`. With `asMembers`, rejected records are written as members of an
 * object instead of as NDJSON.
 */
export async function* readMap(
  json: JsonStreamReader,
  options: ColumnOptions,
  asMembers: boolean,
): AsyncGenerator<ParsedRecord> {
  yield* readMembers(json, options, asMembers);
  await expectEnd(json);
}

async function* readMembers(
  json: JsonStreamReader,
  options: ColumnOptions,
  asMembers: boolean,
): AsyncGenerator<ParsedRecord> {
  const hasColumns = options.key !== undefined || options.value !== undefined;
  const readRow = columnReader(options);
  const readPair = (name: string, jsonValue: JsonValueText) => {
    const { line } = jsonValue;
    const value = parseJsonValue(jsonValue);
    return {
      key: decodeField(name, options.keyEncoding, 'key', line),
      value:
        typeof value === 'string'
          ? decodeField(value, options.valueEncoding, 'value', line)
          : Buffer.from(onOneLine(jsonValue.text)),
    };
  };
  for await (const [name, nameText, line] of membersOf(json)) {
    const jsonValue = await json.readValue();
    const sourceWith = (text: string): string =>
      asMembers ? `${nameText}:${text}` : `{"key":${nameText},"value":${text}}`;
    try {
      const pair = hasColumns ? readRow(new JsonRow(jsonValue), name) : readPair(name, jsonValue);
      yield { ...pair, line, source: sourceWith(onOneLine(jsonValue.text)) };
    } catch (error) {
      yield badRecord(line, sourceWith(rejectedText(jsonValue)), withKey(name, error));
    }
  }
}
