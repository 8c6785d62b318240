/** Warns of objects that JSON turns into `{}`, because their content is not in their properties. */
import { isBoxedPrimitive } from 'node:util/types';
import { builtInClassNameOf, isRecord, warnOnce } from '../../base/index.js';

/** Requires a value that `JSON.stringify` has accepted, which therefore has no cycle. */
export function warnOfEmptiedObjects(value: unknown): void {
  const unvisited = [value];
  while (unvisited.length > 0) {
    const item = unvisited.pop();
    if (typeof item !== 'object' || item === null) continue;
    if (typeof (item as { readonly toJSON?: unknown }).toJSON === 'function') continue;
    const children = Object.values(item);
    for (const child of children) if (typeof child === 'object') unvisited.push(child);
    if (children.length > 0 || Array.isArray(item) || isRecord(item) || isBoxedPrimitive(item)) continue;
    const className = builtInClassNameOf(item);
    const advice = className === 'Promise' ? 'Await it first' : 'Convert it first, or use a codec of your own';
    warnOnce(`the codec json() stores every ${className} as {}, without its content. ${advice}`);
  }
}
