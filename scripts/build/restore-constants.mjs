// esbuild turns every top-level `const` and class into a `var`, which V8 must load and check at each use.
import { transform } from 'esbuild';

/** esbuild drops this comment, unless it has landed in a template literal. */
const marker = '/* restored */';

/**
 * Declares the top-level variables of a bundle as constants, except those to which esbuild then finds an assignment.
 * Each declaration must begin a line. `format` has esbuild's options for the result, and must minify whitespace.
 */
export async function restoreConstants(code, format) {
  const declare = (variables) =>
    code.replaceAll(/^var ([\w$]+) = /gm, (text, name) => (variables.has(name) ? text : `const ${marker} ${name} = `));
  const options = { ...format, logLimit: 0, logOverride: { 'assign-to-constant': 'warning' } };
  const { warnings } = await transform(declare(new Set()), options);
  const assignments = warnings.filter(({ id }) => id === 'assign-to-constant');
  const variables = new Set(assignments.map(({ text }) => /"(.+)"/.exec(text)[1]));
  const result = await transform(declare(variables), { ...format, logOverride: { 'assign-to-constant': 'error' } });
  if (result.code.includes(marker)) throw new Error('a template literal has a line that begins with "var"');
  return result.code;
}
