/**
 * Decodes the body of a JetStream request as nats-server does, which uses Go's `encoding/json`: the case of a field's name
 * does not matter, `null` sets nothing, and several objects in a row count as one. Pure.
 */

/** The names are in lower case, and no value is null. */
export type RequestBody = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is RequestBody =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** The keys of metadata are data, so they keep their case. */
const labelsOf = (metadata: RequestBody): RequestBody =>
  Object.fromEntries(Object.entries(metadata).map(([key, text]) => [key, text ?? '']));

/** `config` is the only nested object whose fields are read. */
function mergeFields(objects: readonly RequestBody[], isNested = false): RequestBody {
  const fields = new Map<string, unknown>();
  const configs: RequestBody[] = [];
  for (const object of objects) {
    for (const [givenName, value] of Object.entries(object)) {
      const name = givenName.toLowerCase();
      if (name === 'config' && !isNested && isObject(value)) configs.push(value);
      else if (value !== null) fields.set(name, name === 'metadata' && isObject(value) ? labelsOf(value) : value);
    }
  }
  if (configs.length > 0) fields.set('config', mergeFields(configs, true));
  return Object.fromEntries(fields);
}

/** Cuts the text after each object at the top level. */
function splitObjects(text: string): readonly string[] {
  const parts: string[] = [];
  let [start, depth, isInString] = [0, 0, false];
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') isInString = !isInString;
    else if (isInString) at += character === '\\' ? 1 : 0;
    else if (character === '{') depth++;
    else if (character === '}' && --depth === 0) {
      parts.push(text.slice(start, at + 1));
      start = at + 1;
    }
  }
  return [...parts, text.slice(start)];
}

/** Whether the body has only `null` or whitespace. */
const isBlank = (text: string): boolean => text.replaceAll('null', '').trim() === '';

/** Returns undefined unless the body is empty or consists of objects. */
export function parseRequestBody(text: string): RequestBody | undefined {
  if (text === '') return {};
  try {
    const objects = splitObjects(text)
      .filter((part) => !isBlank(part))
      .map((part): unknown => JSON.parse(part));
    return objects.length > 0 && objects.every(isObject) ? mergeFields(objects) : undefined;
  } catch {
    return undefined;
  }
}

export const parseBodyOrBlank = (text: string): RequestBody | undefined =>
  isBlank(text) ? {} : parseRequestBody(text);

/** A request whose fields are all optional ignores a body that does not begin like an object or an array. */
export const parseOptionalBody = (text: string): RequestBody | undefined =>
  /^[ \t\r\n]*[{[]/.test(text) ? parseRequestBody(text) : {};
