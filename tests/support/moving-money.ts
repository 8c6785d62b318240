/**
 * The bank workload: transactions move money between accounts in all shards, so every consistent snapshot has the same
 * total.
 */
import { isRingraftError } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';

const count = 12;
export const accounts = Array.from({ length: count }, (_, at) => `account-${at}`);

/** Opens the accounts with 100 each. The bucket `bank` must exist. */
export async function openAccounts(client: RingraftClient): Promise<void> {
  const settled = await client.putMany(
    'bank',
    accounts.map((account): [string, string] => [account, '100']),
  );
  for (const one of settled) if (!one.ok) throw one.error;
}

/** Returns the number of transfers made during `work`. `movers` is the number of concurrent transfer loops. */
export async function whileMoneyMoves(client: RingraftClient, work: () => Promise<void>, movers = 3): Promise<number> {
  let isOver = false;
  let moved = 0;
  const move = async (turn: number): Promise<void> => {
    for (let at = turn; !isOver; at++) {
      const [from, to] = [accounts[at % count] as string, accounts[(at * 5 + 1) % count] as string];
      if (from === to) continue;
      const moves = [
        { op: 'incr', key: from, by: -1 },
        { op: 'incr', key: to, by: 1 },
      ] as const;
      try {
        await client.transact('bank', { do: moves });
        moved++;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
      }
    }
  };
  const moving = [0, 3, 7].slice(0, movers).map(move);
  await work().finally(() => {
    isOver = true;
  });
  await Promise.all(moving);
  return moved;
}
