/** Warns of objects that JSON turns into `{}`, because their content is not in their properties. */
import { isBoxedPrimitive } from 'node:util/types';
import { builtInClassNameOf, isRecord, warnOnce } from '../../base/index.js';

/** Never throws. A getter may give this walk other values than it gave `JSON.stringify`, so the text's length limits it. */
export function warnOfEmptiedObjects(value: unknown, jsonLength: number): void {
  const unvisited = [value];
  let remainingSteps = jsonLength;
  try {
    while (unvisited.length > 0 && remainingSteps-- > 0) {
      const item = unvisited.pop();
      if (typeof item !== 'object' || item === null || isBoxedPrimitive(item)) continue;
      if (typeof (item as { readonly toJSON?: unknown }).toJSON === 'function') continue;
      if (Array.isArray(item)) {
        for (let index = 0; index < item.length && remainingSteps-- > 0; index++)
          if (typeof item[index] === 'object') unvisited.push(item[index]);
        continue;
      }
      const children = Object.values(item);
      for (const child of children) if (typeof child === 'object') unvisited.push(child);
      if (children.length > 0 || isRecord(item)) continue;
      const className = builtInClassNameOf(item);
      const advice = className === 'Promise' ? 'Await it first' : 'Convert it first, or use a codec of your own';
      warnOnce(`the codec json() stores every ${className} as {}, without its content. ${advice}`);
    }
  } catch {
    // The value is already encoded, so a getter that throws now costs only a warning.
  }
}
