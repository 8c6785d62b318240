/**
 * Makes V8 optimize a function after about a hundred calls instead of thousands. A request passes hundreds of small
 * functions once each, so a node that serves one request at a time would otherwise stay slow for a long time. The cost
 * is that the compiler's work comes sooner, and includes functions that run rarely.
 */
import { setFlagsFromString } from 'node:v8';

/** By V8's version. V8 prints an error for an unknown flag, so a version that has not been measured keeps its defaults. */
const flagsByVersion: Readonly<Record<string, readonly string[]>> = {
  '11.3': ['--interrupt-budget=2000'],
  '12.4': ['--invocation-count-for-turbofan=100', '--minimum-invocations-after-ic-update=20'],
};

/** Call it once the modules are loaded, because their top-level code never runs again. */
export function optimizeEarly(): void {
  const version = process.versions.v8.split('.', 2).join('.');
  for (const flag of flagsByVersion[version] ?? []) setFlagsFromString(flag);
}
