/**
 * Enables a mutant for one run. A process for each mutant would spend more time on loading and compiling the product
 * than on the run.
 *
 * A mutant can patch only what its file imports. So the imports of all `*mutants.ts` files are saved and restored, and
 * no mutant has to list what it patches.
 */
import { readFileSync } from 'node:fs';
import { applyMutant, type MutantName } from './mutants.js';

async function findPatchable(): Promise<readonly object[]> {
  const modules = new Set([new URL('./mutants.js', import.meta.url).href]);
  const targets = new Set<object>();
  for (const url of modules) {
    for (const value of Object.values(await import(url))) {
      if (typeof value === 'function' && value.prototype !== undefined) targets.add(value).add(value.prototype);
      else if (value?.constructor === Object) targets.add(value);
    }
    if (!url.endsWith('mutants.js')) continue;
    for (const [, path = ''] of readFileSync(new URL(url), 'utf8').matchAll(/from ['"](\.[^'"]+)['"]/g))
      modules.add(new URL(path, url).href);
  }
  return [...targets];
}

const patchableTargets = await findPatchable();

export async function withMutant<Result>(name: MutantName, run: () => Promise<Result>): Promise<Result> {
  const savedDescriptors = patchableTargets.map(
    (target) => [target, Object.getOwnPropertyDescriptors(target)] as const,
  );
  try {
    applyMutant(name);
    return await run();
  } finally {
    for (const [target, members] of savedDescriptors) {
      // Patching an inherited method adds a member.
      for (const key of Reflect.ownKeys(target)) if (!Object.hasOwn(members, key)) Reflect.deleteProperty(target, key);
      Object.defineProperties(target, members);
    }
  }
}
