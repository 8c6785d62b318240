/** Turns zod's validation issues into actionable messages. */
import type * as z from 'zod';
import { closest } from '../../base/index.js';

export type Problem = { readonly path: string; readonly message: string };

const pathText = (path: readonly PropertyKey[]): string =>
  path.reduce<string>((text, part) => {
    if (typeof part === 'number') return `${text}[${part}]`;
    return text === '' ? String(part) : `${text}.${String(part)}`;
  }, '');

const valueAt = (input: unknown, path: readonly PropertyKey[]): unknown =>
  path.reduce<unknown>((value, part) => (value as Record<PropertyKey, unknown> | undefined)?.[part], input);

/** Returns the property names that the JSON Schema allows in the object at `path`. */
function knownNames(schema: unknown, path: readonly PropertyKey[]): readonly string[] {
  type Node = { properties?: Record<string, Node>; items?: Node };
  let at = schema as Node | undefined;
  for (const part of path) at = typeof part === 'number' ? at?.items : at?.properties?.[String(part)];
  return Object.keys(at?.properties ?? {});
}

export function problemsOf(error: z.ZodError, input: unknown, schema: object): readonly Problem[] {
  return error.issues.flatMap((issue): Problem[] => {
    if (issue.code === 'unrecognized_keys') {
      return issue.keys.map((key) => {
        const guess = closest(key, knownNames(schema, issue.path));
        return {
          path: pathText([...issue.path, key]),
          message: `unknown setting${guess === undefined ? '' : `; did you mean ${guess}?`}`,
        };
      });
    }
    const found = valueAt(input, issue.path);
    const what = found === undefined ? 'it is missing' : `found ${JSON.stringify(found)?.slice(0, 80)}`;
    const message = issue.message.replace(/^Invalid (input|string|option): /, '').replace(/, received .*$/, '');
    return [{ path: pathText(issue.path) || '(the file)', message: `${message}; ${what}` }];
  });
}
