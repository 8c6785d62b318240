import { messageOf } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';

/** The keys of the default bucket that do not hold what was written to them, each with what a reader got instead. */
export async function missingKeys(
  client: DirectClient,
  written: ReadonlyMap<string, string>,
): Promise<readonly string[]> {
  const keys = [...written.keys()];
  const outcomes = await client.getMany('default', keys);
  return keys.flatMap((key, at) => {
    const settled = outcomes[at];
    if (settled?.ok !== true) return [`${key}: ${messageOf(settled?.error)}`];
    const value = settled.result?.value.toString();
    return value === written.get(key) ? [] : [`${key}: ${value ?? 'nothing'}`];
  });
}
