/**
 * Partitions a history into groups of keys that must be checked together, because transactions connect them directly or
 * transitively.
 */
import { type HistoryRecord, isTransaction, type OperationHistory } from './history.js';
import { keysOf } from './transaction.js';

export type KeyGroup<Operation> = {
  readonly keys: string[];
  readonly operations: Operation[];
  readonly hasTransactions: boolean;
};

export function keyGroups<Operation extends HistoryRecord>(
  history: OperationHistory<Operation>,
): readonly KeyGroup<Operation>[] {
  const unionFind = new UnionFind();
  const transactionKeys = new Set<string>();
  for (const record of history) {
    if (!isTransaction(record)) continue;
    const [firstKey, ...otherKeys] = keysOf(record.input);
    if (firstKey === undefined) continue;
    for (const otherKey of otherKeys) unionFind.union(firstKey, otherKey);
    transactionKeys.add(firstKey);
  }
  const transactionRoots = new Set([...transactionKeys].map((key) => unionFind.rootOf(key)));
  const groups = new Map<string, KeyGroup<Operation>>();
  const groupOf = (root: string): KeyGroup<Operation> => {
    const existingGroup = groups.get(root);
    if (existingGroup !== undefined) return existingGroup;
    const group = { keys: unionFind.keysOf(root), operations: [], hasTransactions: transactionRoots.has(root) };
    groups.set(root, group);
    return group;
  };
  for (const record of history) {
    const key = isTransaction(record) ? keysOf(record.input)[0] : record.key;
    if (key === undefined) continue;
    const { operations } = groupOf(unionFind.rootOf(key));
    if (constrainsOrder(record)) operations.push(record);
  }
  return [...groups.values()];
}

/** False for a read without a response, which constrains nothing. */
function constrainsOrder({ input, output }: HistoryRecord): boolean {
  if (output.kind !== 'unknown') return true;
  return 'op' in input ? input.op !== 'get' : [...input.thenDo, ...input.elseDo].some(({ op }) => op !== 'get');
}

/** A union-find structure over keys. Each set is identified by its root key. */
class UnionFind {
  /** Each key's parent. Roots, including keys that were never joined, have no entry. */
  private readonly parents = new Map<string, string>();
  private readonly members = new Map<string, string[]>();

  rootOf(key: string): string {
    let root = key;
    for (let parent = this.parents.get(root); parent !== undefined; parent = this.parents.get(root)) root = parent;
    return root;
  }

  keysOf(root: string): string[] {
    return this.members.get(root) ?? [root];
  }

  /** Union by size, which keeps the paths to a root short. */
  union(key: string, otherKey: string): void {
    const roots = [this.rootOf(key), this.rootOf(otherKey)] as const;
    if (roots[0] === roots[1]) return;
    const [into, from] = this.keysOf(roots[0]).length < this.keysOf(roots[1]).length ? [roots[1], roots[0]] : roots;
    this.members.set(into, [...this.keysOf(into), ...this.keysOf(from)]);
    this.members.delete(from);
    this.parents.set(from, into);
  }
}
