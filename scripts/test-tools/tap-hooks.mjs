// Node's module hook for `npx tap`. A source file of `tests` resolves to its compiled file, whose source map leads
// failures back to the source.
const sources = new URL('../../tests/', import.meta.url).href;
const compiled = new URL('../../dist/tests/', import.meta.url).href;

export function resolve(specifier, context, nextResolve) {
  const isSource = specifier.startsWith(sources) && specifier.endsWith('.ts');
  return nextResolve(isSource ? `${compiled}${specifier.slice(sources.length, -2)}js` : specifier, context);
}
