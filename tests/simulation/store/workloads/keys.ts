/** The keys of the shared buckets. Clients delete only `hot` and `member` keys, so any other removal needs a cause. */
import type { ClientProgram } from '../program.js';

export const hotKey = (program: ClientProgram): string =>
  `${program.pick(['hot', 'hot', 'kept'])}-${program.between(1, 3)}`;

/** Cold keys are many and seldom written. They fill a quota, and expire by the bucket's TTL. */
export const coldKey = (program: ClientProgram): string => `kept-${program.between(4, 40)}`;

/** Workloads give a `{tag}` to leased keys and to no others. */
export const isLeased = (key: string): boolean => key.startsWith('{');

/** The keys in the queue of the workloads' lock. */
export const isLockKey = (key: string): boolean => key.startsWith('{job}/');

export const isDeletable = (key: string): boolean => /^(hot|member)-/.test(key);

/** These keys compete for a few unique values. */
export const memberKeys = ['member-1', 'member-2', 'member-3', 'member-4'];

export function pairKeys(program: ClientProgram): readonly [string, string] {
  const pair = program.between(1, 2);
  return [`pair-${pair}-left`, `pair-${pair}-right`];
}

/** These keys have several tokens, for filters. */
export const orderKey = (program: ClientProgram): string =>
  `order.${program.between(1, 3)}.${program.pick(['open', 'done', 'open.late'])}`;

export type KeyFilterCase = { readonly patterns: readonly string[]; readonly selectedKeys: RegExp };

/** Filters, each with the keys that it must select. */
export const filters: readonly KeyFilterCase[] = [
  { patterns: ['order.*.open'], selectedKeys: /^order\.[^.]*\.open$/ },
  { patterns: ['*.2.>', 'hot-1'], selectedKeys: /^([^.]*\.2\..*|hot-1)$/ },
  { patterns: ['*'], selectedKeys: /^[^.]*$/ },
];
