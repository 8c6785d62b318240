/** Secondary indexes over a test's state machine, and their expected content, computed naively from the data. */
import {
  type IndexConditions,
  parseIndexSource,
  rangeForConditions,
  userKeyOfIndexKey,
} from '../../../src/protocol/indexes/index.js';
import type { FieldIndex } from '../../../src/storage/state-machine/index.js';
import { bucket, type StoreFixture, testShard } from './store-fixture.js';

export const indexOn = (id: number, on: string): FieldIndex => ({
  bucketId: bucket,
  id,
  on,
  source: parseIndexSource(on),
});

export type IndexQueryResult = {
  readonly keys: readonly string[];
  readonly values: readonly string[];
  readonly count: number;
};

export type IndexQueryOptions = {
  readonly conditions?: IndexConditions;
  readonly reverse?: boolean;
  readonly limit?: number;
  readonly nowMs?: number;
};

const emptyKey = Buffer.alloc(0);

/** Runs a query page by page, and also counts its results. */
export async function findAll(
  fixture: StoreFixture,
  index: FieldIndex,
  options: IndexQueryOptions = {},
): Promise<IndexQueryResult> {
  const { conditions = {}, reverse = false, limit = 7, nowMs = 1000 } = options;
  const queryRange = rangeForConditions(conditions);
  if (queryRange === undefined) return { keys: [], values: [], count: 0 };
  const page = (gte: Buffer, lt: Buffer, isCountOnly: boolean) => {
    const query = { keysOnly: false, limit, maxBytes: 100_000, nowMs, reverse, accept: () => true, share: 1 };
    return new Promise<Parameters<Parameters<typeof fixture.store.find>[2]>[1]>((resolve, reject) =>
      fixture.store.find([testShard], { ...query, index, queryRange, gte, lt, isCountOnly }, (error, pageResult) =>
        error === undefined ? resolve(pageResult) : reject(error),
      ),
    );
  };
  const keys: string[] = [];
  const values: string[] = [];
  let [gte, lt]: [Buffer, Buffer] = [emptyKey, emptyKey];
  for (;;) {
    const { pairs, more, resumeAfter } = await page(gte, lt, false);
    for (const { key, value } of pairs) {
      keys.push(userKeyOfIndexKey(key).toString('latin1'));
      values.push(value.toString('latin1'));
    }
    if (!more) break;
    if (reverse) lt = resumeAfter;
    else gte = Buffer.concat([resumeAfter, Buffer.alloc(1)]);
  }
  const { pairs } = await page(emptyKey, emptyKey, true);
  return { keys, values, count: pairs.reduce((sum, { count = 0 }) => sum + count, 0) };
}

type IndexScalar = null | boolean | number | string;
const ranks = ['null', 'false', 'true', 'number', 'string'];
const rankOf = (value: IndexScalar): number =>
  ranks.indexOf(value === null || typeof value === 'boolean' ? String(value) : typeof value);

const compareScalars = (one: IndexScalar, other: IndexScalar): number => {
  if (rankOf(one) !== rankOf(other)) return rankOf(one) - rankOf(other);
  if (typeof one === 'number') return one - (other as number);
  return Buffer.compare(Buffer.from(String(one)), Buffer.from(String(other)));
};

function indexedValuesOf(on: string, key: string, text: string): readonly IndexScalar[] {
  if (on.startsWith('key:')) return key.split(/[/.]/).slice(Number(on.slice(4)) - 1, Number(on.slice(4)));
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return [];
  }
  for (const name of on.split('.').slice(1)) value = (value as Record<string, unknown> | null | undefined)?.[name];
  const elements: readonly unknown[] = Array.isArray(value) ? value : [value];
  return elements.filter(
    (element): element is IndexScalar => element === null || ['boolean', 'number', 'string'].includes(typeof element),
  );
}

/** The expected keys, each once, ordered by their values that satisfy `matches`. */
export function expectedKeys(
  on: string,
  pairs: Iterable<readonly [string, string]>,
  reverse = false,
  matches: (value: IndexScalar) => boolean = () => true,
): readonly string[] {
  const entries = Array.from(pairs).flatMap(([key, text]) =>
    indexedValuesOf(on, key, text)
      .filter(matches)
      .map((value) => ({ key, value })),
  );
  entries.sort((one, other) => compareScalars(one.value, other.value) || (one.key < other.key ? -1 : 1));
  if (reverse) entries.reverse();
  return [...new Set(entries.map(({ key }) => key))];
}
