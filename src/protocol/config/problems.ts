/** Turns zod's validation issues into actionable messages. */
import type * as z from 'zod';
import { closestName } from '../../base/index.js';

export type ConfigProblem = { readonly path: string; readonly message: string };

const pathText = (path: readonly PropertyKey[]): string =>
  path.reduce<string>((text, segment) => {
    if (typeof segment === 'number') return `${text}[${segment}]`;
    return text === '' ? String(segment) : `${text}.${String(segment)}`;
  }, '');

const valueAt = (input: unknown, path: readonly PropertyKey[]): unknown =>
  path.reduce<unknown>((value, segment) => (value as Record<PropertyKey, unknown> | undefined)?.[segment], input);

/** Returns the property names that the JSON Schema allows in the object at `path`. */
function knownNames(schema: unknown, path: readonly PropertyKey[]): readonly string[] {
  type SchemaNode = { properties?: Record<string, SchemaNode>; items?: SchemaNode };
  let schemaNode = schema as SchemaNode | undefined;
  for (const segment of path)
    schemaNode = typeof segment === 'number' ? schemaNode?.items : schemaNode?.properties?.[String(segment)];
  return Object.keys(schemaNode?.properties ?? {});
}

export function problemsOf(error: z.ZodError, input: unknown, schema: object): readonly ConfigProblem[] {
  return error.issues.flatMap((issue): ConfigProblem[] => {
    if (issue.code === 'unrecognized_keys') {
      return issue.keys.map((key) => {
        const suggestion = closestName(key, knownNames(schema, issue.path));
        return {
          path: pathText([...issue.path, key]),
          message: `unknown setting${suggestion === undefined ? '' : `; did you mean ${suggestion}?`}`,
        };
      });
    }
    const actualValue = valueAt(input, issue.path);
    const actualText =
      actualValue === undefined ? 'it is missing' : `found ${JSON.stringify(actualValue)?.slice(0, 80)}`;
    const message = issue.message.replace(/^Invalid (input|string|option): /, '').replace(/, received .*$/, '');
    return [{ path: pathText(issue.path) || '(the file)', message: `${message}; ${actualText}` }];
  });
}
