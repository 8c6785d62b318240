/**
 * The checker of the bank workload. One key holds all accounts, and a transfer is a read followed by a
 * compare-and-swap. The total never changes, each version comes from exactly one transfer, and no client sees an older
 * version after a newer one.
 */

import {
  CompletedMaximum,
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  isLinearizableRead,
  keyName,
  mergeRetries,
  type RankedOperation,
  type RecordedOperation,
  valueReadBy,
} from '../../../../src/tools/checker/index.js';

export type Bank = {
  /** Incremented by every transfer. */
  readonly version: number;
  /** The transfer that wrote this version. */
  readonly by: string;
  readonly accounts: readonly number[];
};

export const accountsPerBank = 5;
export const bankTotal = 1000;

/** Parses a bank. Returns undefined if the text is not one. */
export function parseBank(text: string): Bank | undefined {
  try {
    const { version, by, accounts } = JSON.parse(text) as Partial<Bank>;
    const isBank = Number.isInteger(version) && typeof by === 'string' && Array.isArray(accounts);
    return isBank ? ({ version, by, accounts } as Bank) : undefined;
  } catch {
    return undefined;
  }
}

const totalOf = ({ accounts }: Bank): number => accounts.reduce((sum, balance) => sum + balance, 0);

type BankObservation = RankedOperation & { readonly bank: Bank };

/** Checks the operations on one key. */
export function checkBank(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const transfers = mergeRetries(operations).filter(({ call }) => call.op === 'put');
  const writtenBanks = transfers
    .filter(isAcknowledged)
    .flatMap((operation) => observationsOf(operation, writtenValueOf(operation)));
  const reads = operations.filter(isLinearizableRead);
  const readBanks = reads.flatMap((operation) => observationsOf(operation, valueReadBy(operation)));
  return [
    ...findUnparsableRead(reads),
    ...readBanks.flatMap(checkTotal).slice(0, 1),
    ...findLostUpdate(writtenBanks),
    ...findUnexplainedRead(readBanks, writtenBanks, transfers),
    ...findRegression(readBanks, writtenBanks),
  ];
}

const writtenValueOf = ({ call }: RecordedOperation): string => (call.op === 'put' ? call.value : '');

function observationsOf(operation: RecordedOperation, text: string | null): BankObservation[] {
  const bank = text === null ? undefined : parseBank(text);
  return bank === undefined ? [] : [{ operation, bank, rank: bank.version }];
}

function violationOf(
  description: string,
  culprit: RecordedOperation,
  relatedOperations: readonly RecordedOperation[] = [],
): HistoryViolation {
  const { workload, key } = culprit;
  const operations = inCallOrder([...relatedOperations, culprit]);
  return { workload, key, description: `Bank ${keyName(key)}: ${description}.`, operations, culprit };
}

const findUnparsableRead = (reads: readonly RecordedOperation[]): HistoryViolation[] =>
  reads
    .filter((read) => valueReadBy(read) !== null && parseBank(valueReadBy(read) as string) === undefined)
    .slice(0, 1)
    .map((read) => violationOf(`the read by ${read.client} shows what nobody wrote`, read));

const checkTotal = ({ operation, bank }: BankObservation): HistoryViolation[] =>
  totalOf(bank) === bankTotal
    ? []
    : [violationOf(`the read by ${operation.client} shows a total of ${totalOf(bank)}, not ${bankTotal}`, operation)];

/** Finds a lost update: two acknowledged transfers from the same version. */
function findLostUpdate(writtenBanks: readonly BankObservation[]): HistoryViolation[] {
  const byVersion = new Map<number, BankObservation>();
  for (const observation of writtenBanks) {
    const earlier = byVersion.get(observation.bank.version);
    if (earlier === undefined) {
      byVersion.set(observation.bank.version, observation);
      continue;
    }
    const description = `transfers ${earlier.bank.by} and ${observation.bank.by} both made version ${observation.bank.version}: one is lost`;
    return [violationOf(description, observation.operation, [earlier.operation])];
  }
  return [];
}

/**
 * Checks that each value read comes from a transfer that may have happened, and from the one acknowledged for that
 * version if there is one.
 */
function findUnexplainedRead(
  readBanks: readonly BankObservation[],
  writtenBanks: readonly BankObservation[],
  transfers: readonly RecordedOperation[],
): HistoryViolation[] {
  const acknowledgedByVersion = new Map(writtenBanks.map((observation) => [observation.bank.version, observation]));
  const byText = new Map(transfers.map((operation) => [writtenValueOf(operation), operation]));
  for (const { operation, bank } of readBanks) {
    const writer = byText.get(valueReadBy(operation) as string);
    if (writer === undefined)
      return [violationOf(`the read by ${operation.client} shows what nobody wrote`, operation)];
    if (writer.outcome.kind === 'failed' || writer.outcome.kind === 'refused') {
      const description = `the read by ${operation.client} shows transfer ${bank.by}, which was ${writer.outcome.kind}`;
      return [violationOf(description, operation, [writer])];
    }
    const acknowledgedWrite = acknowledgedByVersion.get(bank.version);
    if (acknowledgedWrite === undefined || acknowledgedWrite.bank.by === bank.by) continue;
    const description = `version ${bank.version} was acknowledged to ${acknowledgedWrite.bank.by}, but it is ${bank.by} that is read`;
    return [violationOf(description, operation, [acknowledgedWrite.operation])];
  }
  return [];
}

function findRegression(
  readBanks: readonly BankObservation[],
  writtenBanks: readonly BankObservation[],
): HistoryViolation[] {
  const completed = new CompletedMaximum([...readBanks, ...writtenBanks]);
  for (const [observations, minIncrease] of [
    [readBanks, 0],
    [writtenBanks, 1],
  ] as const) {
    for (const { operation, bank } of [...observations].sort((a, b) => a.operation.startMs - b.operation.startMs)) {
      const lowerBound = completed.maxBefore(operation.startMs);
      if (lowerBound === undefined || bank.version >= lowerBound.rank + minIncrease) continue;
      const verb = minIncrease === 0 ? 'read' : 'made';
      const description = `${operation.client} ${verb} version ${bank.version} after ${lowerBound.operation.client} had version ${lowerBound.rank}`;
      return [violationOf(description, operation, [lowerBound.operation])];
    }
  }
  return [];
}
