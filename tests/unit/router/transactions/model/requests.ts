/** Generates transactions of all kinds over a few keys. */
import type { KeyComparison, KeyOperation, TransactionInput } from '../../../../../src/tools/linearizability/index.js';

type Between = (min: number, max: number) => number;

export function randomTransaction(keys: readonly string[], id: number, between: Between): TransactionInput {
  const rest = [...keys];
  const takeKey = (): string => rest.splice(between(0, rest.length - 1), 1)[0] as string;
  const [first, second, third] = [takeKey(), takeKey(), takeKey()];
  const by = between(1, 3);
  const put = (key: string, at: number): KeyOperation => ({ op: 'put', key, value: `${100 * id + at}` });
  const add = (key: string, amount: number): KeyOperation => ({ op: 'increment', key, by: amount });
  const get = (key: string): KeyOperation => ({ op: 'get', key });
  const transfer = [add(first, -by), add(second, by)];
  const comparison: KeyComparison = between(0, 1) === 0 ? { key: third, isAtLeast: 1 } : { key: third, is: null };
  switch (between(0, 5)) {
    case 0:
      return { comparisons: [], thenDo: [first, second, third].map(get), elseDo: [] };
    case 1:
      return { comparisons: [comparison], thenDo: [put(first, 1), put(second, 2)], elseDo: [] };
    case 2:
      return { comparisons: [comparison], thenDo: [put(first, 1)], elseDo: [put(third, 3), get(first)] };
    case 3:
      return { comparisons: [comparison], thenDo: transfer, elseDo: [{ op: 'delete', key: third }] };
    default:
      return { comparisons: [], thenDo: transfer, elseDo: [] };
  }
}
