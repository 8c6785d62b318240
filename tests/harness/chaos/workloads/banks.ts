/** Transfers between accounts that are stored in one value: a read, then a compare-and-swap by value or by revision. */
import { type Random, randomBetween } from '../../../../src/base/index.js';
import {
  chance,
  type KeyCheckResult,
  type KeyGeneration,
  pickStrongLevel,
  type RecordedOperation,
  type RoundWorker,
  revisionOf,
  type ShardKeys,
  valueReadBy,
  type WorkloadPlan,
} from '../../../../src/tools/checker/index.js';
import { accountsPerBank, type Bank, bankTotal, checkBank, parseBank } from '../checkers/index.js';

const banksPerGeneration = 2;

export class BankPlan implements WorkloadPlan {
  readonly name = 'bank';
  readonly generationMs = 15_000;
  readonly workersPerClient = 1;
  readonly needsReadBack = true;
  private transferCount = 0;

  constructor(
    private readonly shards: ShardKeys,
    readonly rate: number,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    const { random } = worker;
    const index = randomBetween(random, 0, banksPerGeneration - 1);
    const key = this.shards.keyOnShard(`bank/${number}/${index}`, number * banksPerGeneration + index);
    const read = await worker.call(key, { op: 'get', level: pickStrongLevel(random) });
    if (read.outcome.kind !== 'ok' || chance(random, 20)) return;
    const text = valueReadBy(read);
    const by = `t${++this.transferCount}`;
    if (text === null) {
      const bank: Bank = {
        version: 0,
        by,
        accounts: new Array<number>(accountsPerBank).fill(bankTotal / accountsPerBank),
      };
      await worker.call(key, { op: 'put', value: JSON.stringify(bank), ifAbsent: true });
      return;
    }
    const bank = parseBank(text);
    if (bank === undefined) return;
    const value = JSON.stringify(afterTransfer(bank, by, random));
    const condition = chance(random, 50) ? { ifValue: text } : { ifRevision: revisionOf(read) };
    await worker.call(key, { op: 'put', value, ...condition });
  }

  check(operations: readonly RecordedOperation[]): KeyCheckResult {
    return { violations: checkBank(operations), isUndecided: false };
  }
}

function afterTransfer({ version, accounts }: Bank, by: string, random: Random): Bank {
  const [from, to] = [random.nextU32() % accounts.length, random.nextU32() % accounts.length];
  const amount = randomBetween(random, 0, accounts[from] ?? 0);
  const newBalances = [...accounts];
  newBalances[from] = (newBalances[from] as number) - amount;
  newBalances[to] = (newBalances[to] as number) + amount;
  return { version: version + 1, by, accounts: newBalances };
}
