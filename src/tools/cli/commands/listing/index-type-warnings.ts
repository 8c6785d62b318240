/** Warns if a new index finds no values, or finds numbers or booleans as text. The check reads a sample. */
import { closestName, isRingraftError } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import { indexedValues, parseIndexSource } from '../../../../protocol/indexes/index.js';
import {
  collectSample,
  looksLikeBoolean,
  looksLikeNumber,
  maxSampleKeys,
  remedy,
  type SampledEntry,
  stringsIn,
} from '../../../index-types/index.js';
import type { Context } from '../../frame/context.js';

/** Reads the values one by one, because a scan with values would first fetch a page from every shard. */
async function* readFirstEntries(context: Context, bucket: string): AsyncGenerator<SampledEntry> {
  const { timeoutMs } = context;
  const client = await context.connectKeyClient();
  for await (const { key } of client.scan(bucket, { keysOnly: true, limit: maxSampleKeys, timeoutMs })) {
    const entry = await client.get(bucket, key, { timeoutMs });
    if (entry !== undefined) yield { key, value: entry.value };
  }
}

function ignoreRingraftError(error: unknown): undefined {
  if (!isRingraftError(error)) throw error;
  return undefined;
}

/** The paths of a JSON object's own fields. */
function fieldPathsOf({ value }: SampledEntry): readonly string[] {
  try {
    const text = value.toString();
    return /^\s*\{/.test(text) ? Object.keys(JSON.parse(text)).map((name) => `$.${name}`) : [];
  } catch {
    return [];
  }
}

function emptyIndexWarning(sample: readonly SampledEntry[], path: string): string {
  const similarPath = closestName(path, [...new Set(sample.flatMap(fieldPathsOf))]);
  const hint = similarPath === undefined || similarPath === path ? '' : `. Did you mean ${similarPath}?`;
  return `${path} finds no text, number or boolean in a sample of ${pluralize(sample.length, 'key')}, so the index may stay empty${hint}`;
}

/** For a new index: examines the first keys of the bucket. */
export async function warnOfUnsuitablePath(context: Context, bucket: string, path: string): Promise<void> {
  const sample = (await collectSample(readFirstEntries(context, bucket)).catch(ignoreRingraftError)) ?? [];
  const source = parseIndexSource(path);
  if (sample.length > 0 && sample.every(({ key, value }) => indexedValues(source, key, value).length === 0))
    context.warn(emptyIndexWarning(sample, path));
  const strings = stringsIn(sample, path);
  const typeName = strings.every(looksLikeNumber)
    ? 'numbers'
    : strings.every(looksLikeBoolean)
      ? 'booleans'
      : undefined;
  if (strings.length === 0 || typeName === undefined) return;
  const problem = `${path} holds ${typeName} as text, such as ${JSON.stringify(strings[0])}`;
  context.warn(`${problem}, so conditions on ${typeName} will not match them. ${remedy(typeName)}`);
}
