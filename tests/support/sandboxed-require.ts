/** Loads CommonJS as Jest does by default: in a `vm` context with its own globals, and without `import()`. */
import { readFileSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import { compileFunction, createContext, runInNewContext } from 'node:vm';

export function createSandbox() {
  const ownNames: readonly string[] = runInNewContext('Object.getOwnPropertyNames(globalThis)');
  const globals: Record<string, unknown> & { process: object } = {
    Uint8Array,
    ArrayBuffer,
    process: Object.create(process),
  };
  for (const name of Object.getOwnPropertyNames(globalThis)) {
    if (ownNames.includes(name) || name in globals) continue;
    let replacement: unknown;
    Object.defineProperty(globals, name, {
      get: () => replacement ?? Reflect.get(globalThis, name),
      set: (value) => {
        replacement = value;
      },
    });
  }
  const parsingContext = createContext(globals);
  const modules = new Map<string, { exports: unknown }>();
  const load = (filename: string): unknown => {
    if (!modules.has(filename)) {
      const module = { exports: {} };
      modules.set(filename, module);
      const native = createRequire(filename);
      const require = (name: string) => (isBuiltin(name) ? native(name) : load(native.resolve(name)));
      const scope = { module, exports: module.exports, require, __filename: filename };
      compileFunction(readFileSync(filename, 'utf8'), Object.keys(scope), { filename, parsingContext })(
        ...Object.values(scope),
      );
    }
    return modules.get(filename)?.exports;
  };
  return { globals, load };
}
