/** Reads the fields of a JSON request body. A field that is null counts as absent, unless that widens the request. */
import { isUtf8 } from 'node:buffer';
import {
  describeAllAs,
  isRecord,
  knownOptions,
  optionKinds,
  restricting,
  validateMissingRestriction,
} from '../../../base/index.js';
import { checkEditItems } from '../../../protocol/wire/index.js';
import { badRequest, checkedInteger, fromBase64, parsedJson, quoted, type RequestFieldReader } from './fields.js';

function parsedBody(payload: Buffer): unknown {
  // Invalid UTF-8 would be decoded as replacement characters, and stored as such.
  if (!isUtf8(payload)) throw badRequest('the body is not valid JSON: it is not UTF-8');
  // Only `json` has a use for large integers.
  return parsedJson(payload.toString(), 'the body', JSON.parse);
}

function requireValidUnicode(text: string, name: string): string {
  // A lone surrogate has no UTF-8 encoding, and would be stored as another character.
  if (!/^\P{Surrogate}*$/u.test(text)) throw badRequest(`"${name}" is not valid Unicode: it has an unpaired surrogate`);
  return text;
}

const { anything, flag } = optionKinds;

const restrictingFields = knownOptions(
  {
    ifAbsent: restricting(flag, 'no condition'),
    ...describeAllAs(['expectedRevision', 'expectedValue', 'expectedValueB64'], restricting(anything, 'no condition')),
    context: restricting(anything, 'no context'),
    ...describeAllAs(['prefix', 'prefixB64', 'filter', 'field', 'fieldB64'], restricting(anything, 'all keys')),
    ...describeAllAs(['gte', 'gteB64', 'lt', 'ltB64'], restricting(anything, 'no bound')),
  },
  'field',
);

export class JsonBody implements RequestFieldReader {
  private readonly consumedFieldNames = new Set<string>();

  private constructor(
    private readonly fields: Readonly<Record<string, unknown>>,
    private readonly payload?: Buffer,
  ) {}

  /** Throws BAD_REQUEST unless the payload is a JSON object. */
  static parse(payload: Buffer): JsonBody {
    return JsonBody.of(parsedBody(payload), 'the body', payload);
  }

  /** Throws BAD_REQUEST unless the payload is a JSON array. Its items are opened like those of `list`. */
  static parseList(payload: Buffer, name: string): readonly (() => RequestFieldReader)[] | undefined {
    return new JsonBody({ [name]: parsedBody(payload) }).list(name);
  }

  private static of(value: unknown, label: string, payload?: Buffer): JsonBody {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) {
      throw badRequest(`${label} must be a JSON object`);
    }
    return new JsonBody(value as Record<string, unknown>, payload);
  }

  nameOf(name: string, isBytes = false): string {
    return isBytes ? `"${name}" or "${name}B64"` : `"${name}"`;
  }

  private readField(name: string): unknown {
    this.consumedFieldNames.add(name);
    const value = Object.hasOwn(this.fields, name) ? this.fields[name] : undefined;
    if (value !== null) return value;
    const error = validateMissingRestriction(name, this.fields, restrictingFields);
    if (error !== undefined) throw error;
    return undefined;
  }

  string(name: string): string | undefined {
    const value = this.readField(name);
    if (value === undefined) return undefined;
    if (typeof value !== 'string') throw badRequest(`"${name}" must be a string`);
    return requireValidUnicode(value, name);
  }

  boolean(name: string): boolean | undefined {
    const value = this.readField(name);
    if (value !== undefined && typeof value !== 'boolean') throw badRequest(`"${name}" must be true or false`);
    return value;
  }

  integer(name: string, min: number): number | undefined {
    const value = this.readField(name);
    return value === undefined ? undefined : checkedInteger(this, name, value, min);
  }

  /** Accepts `name` (text) or `nameB64` (base64), but not both. */
  bytes(name: string): Buffer | undefined {
    const base64Name = `${name}B64`;
    // One form may be null if the other has the value.
    const read = (own: string, other: string): string | undefined =>
      this.fields[own] === null && this.fields[other] != null ? undefined : this.string(own);
    const text = read(name, base64Name);
    const base64 = read(base64Name, name);
    if (text !== undefined && base64 !== undefined) throw badRequest(`"${name}" cannot be combined with "${name}B64"`);
    if (base64 === undefined) return text === undefined ? undefined : Buffer.from(text);
    return fromBase64(base64, `"${name}B64"`);
  }

  /** Each item is text or `{"base64":"..."}`, as in responses. */
  byteStrings(name: string): readonly Buffer[] | undefined {
    const list = this.readField(name);
    if (list === undefined) return undefined;
    if (!Array.isArray(list)) throw badRequest(`"${name}" must be an array`);
    checkEditItems(list.length);
    return list.map((item: unknown) => {
      if (typeof item === 'string') return Buffer.from(requireValidUnicode(item, name));
      const base64 = isRecord(item) && Object.keys(item).length === 1 ? item.base64 : undefined;
      if (typeof base64 === 'string') return fromBase64(base64, `an item of "${name}"`);
      throw badRequest(`an item of "${name}" must be a string or {"base64":"..."}`);
    });
  }

  json(name: string): unknown {
    const value = this.readField(name);
    if (value === undefined || this.payload === undefined) return value;
    return (parsedJson(this.payload.toString(), 'the body') as JsonBody['fields'])[name];
  }

  list(name: string): readonly (() => RequestFieldReader)[] | undefined {
    const value = this.readField(name);
    if (value === undefined) return undefined;
    if (!Array.isArray(value)) throw badRequest(`"${name}" must be an array`);
    return value.map((item: unknown) => () => JsonBody.of(item, `an item of "${name}"`));
  }

  hasUnreadFields(): boolean {
    return Object.keys(this.fields).some((name) => !this.consumedFieldNames.has(name));
  }

  finish(): void {
    const name = Object.keys(this.fields).find(
      (name) => !this.consumedFieldNames.has(name) && this.fields[name] !== null,
    );
    if (name === undefined) return;
    throw badRequest(`unknown field ${quoted(name)}; valid fields: ${[...this.consumedFieldNames].join(', ')}`);
  }
}
