/**
 * The bank workload: transactions move money between accounts in all shards, so every consistent snapshot has the same
 * total.
 */
import { isRingraftError } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';

const accountCount = 12;
export const accounts = Array.from({ length: accountCount }, (_, at) => `account-${at}`);

/** Opens the accounts with 100 each. The bucket `bank` must exist. */
export async function openAccounts(client: DirectClient): Promise<void> {
  const settled = await client.putMany(
    'bank',
    accounts.map((account): [string, string] => [account, '100']),
  );
  for (const outcome of settled) if (!outcome.ok) throw outcome.error;
}

/** Returns the number of transfers made during `work`. `workerCount` is the number of concurrent transfer loops. */
export async function withTransfers(client: DirectClient, work: () => Promise<void>, workerCount = 3): Promise<number> {
  let isDone = false;
  let transferCount = 0;
  const runTransfers = async (firstIndex: number): Promise<void> => {
    for (let at = firstIndex; !isDone; at++) {
      const [from, to] = [accounts[at % accountCount] as string, accounts[(at * 5 + 1) % accountCount] as string];
      if (from === to) continue;
      const operations = [
        { op: 'incr', key: from, by: -1 },
        { op: 'incr', key: to, by: 1 },
      ] as const;
      try {
        await client.transact('bank', { do: operations });
        transferCount++;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
      }
    }
  };
  const workers = [0, 3, 7].slice(0, workerCount).map(runTransfers);
  await work().finally(() => {
    isDone = true;
  });
  await Promise.all(workers);
  return transferCount;
}
