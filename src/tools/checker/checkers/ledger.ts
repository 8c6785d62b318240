/**
 * The checker of transfers between accounts on any shards. The resulting state shows whether each transaction was
 * atomic, applied once, and consistent with its reported outcome:
 * 1. A transfer appends its name to a journal of each of its two accounts. The name is in both journals or in neither,
 *    and at most once. It is there if a client was told that the transfer succeeded, and absent if a client was told
 *    that it did not.
 * 2. In every snapshot, the total equals the initial total plus the deposits made by then.
 */
import type { TransactionRequest } from '../../../protocol/calls/index.js';

type TransferState = 'open' | 'done' | 'not done';

export type Transfer = {
  /** Also the transfer's request id. */
  readonly name: string;
  readonly from: string;
  readonly to: string;
  /** The transfer includes an operation that must fail. */
  readonly isImpossible: boolean;
  readonly number: number;
  state: TransferState;
};

const initialBalance = 10;
/** Keeps a journal small enough to fit in a value. */
const transfersPerJournal = 1000;

export class TransferLedger {
  readonly transfers: Transfer[] = [];
  /** The deposits that definitely happened, and those that may have happened so far. */
  confirmedDeposits = 0;
  possibleDeposits = 0;

  constructor(
    readonly accounts: readonly string[],
    /** A key that holds text, so incrementing it fails. */
    readonly textKey: string,
    private readonly runName: string,
  ) {}

  /** The transaction that creates the accounts. It runs once, before all others. */
  get setupTransaction(): TransactionRequest {
    const accounts = this.accounts.map((key) => ({ op: 'put', key, value: String(initialBalance) }) as const);
    return { do: [...accounts, { op: 'put', key: this.textKey, value: 'x' }] };
  }

  add(from: string, to: string, isImpossible: boolean): Transfer {
    const number = this.transfers.length;
    const transfer: Transfer = { name: `${this.runName}${number}`, from, to, isImpossible, number, state: 'open' };
    this.transfers.push(transfer);
    return transfer;
  }

  /** The transfer is conditional on a positive balance. */
  requestFor(transfer: Transfer): TransactionRequest {
    const { name, from, to, isImpossible } = transfer;
    const journalAppend = (account: string) =>
      ({ op: 'append', key: journalKeyOf(account, transfer), value: `${name} ` }) as const;
    return {
      if: [{ key: from, number: 0, is: '>' }],
      do: [
        { op: 'incr', key: from, by: -1 } as const,
        { op: 'incr', key: to, by: 1 } as const,
        journalAppend(from),
        journalAppend(to),
        ...(isImpossible ? [{ op: 'incr', key: this.textKey } as const] : []),
      ],
      else: [{ op: 'get', key: from }],
    };
  }

  /** Records the outcome that a client received. Returns a description of the violation, if any. */
  recordOutcome(transfer: Transfer, state: 'done' | 'not done'): string | undefined {
    const { name, isImpossible, state: previousState } = transfer;
    transfer.state = state;
    if (isImpossible && state === 'done') return `transfer ${name} succeeded although one of its operations must fail`;
    return previousState === 'open' || previousState === state
      ? undefined
      : `transfer ${name} was reported as ${previousState}, but as ${state} when it was sent again`;
  }

  /** Checks the total of a snapshot. `minDeposits` is the amount that was deposited before the snapshot. */
  validateTotal(balances: readonly number[], minDeposits: number): string | undefined {
    const total = balances.reduce((sum, balance) => sum + balance, 0);
    const initialTotal = initialBalance * this.accounts.length;
    if (total >= initialTotal + minDeposits && total <= initialTotal + this.possibleDeposits) return undefined;
    return `the balances ${balances} add up to ${total}, instead of ${initialTotal} plus deposits of ${minDeposits} to ${this.possibleDeposits}`;
  }

  /** The keys of all journals that may exist. */
  get journals(): readonly string[] {
    return this.journalGroups.flat();
  }

  /** The same keys in groups, such that both journals of a transfer are in one group. */
  get journalGroups(): readonly (readonly string[])[] {
    const groups: Set<string>[] = [];
    for (const transfer of this.transfers) {
      if (transfer.number % transfersPerJournal === 0) groups.push(new Set());
      for (const account of [transfer.from, transfer.to]) groups.at(-1)?.add(journalKeyOf(account, transfer));
    }
    return groups.map((group) => [...group]);
  }

  /** Yields the violations in the journals. Each group must have been read in one snapshot, or with no transfer in flight. */
  *journalViolations(journalTexts: ReadonlyMap<string, string>): Generator<string> {
    const countsByJournal = new Map([...journalTexts].map(([key, text]) => [key, countsOf(text.split(' '))]));
    for (const transfer of this.transfers) {
      const { name, from, to, state } = transfer;
      const [debitCount, creditCount] = [from, to].map(
        (account) => countsByJournal.get(journalKeyOf(account, transfer))?.get(name) ?? 0,
      );
      const matchesOutcome = state === 'open' || debitCount === (state === 'done' ? 1 : 0);
      if (debitCount === creditCount && (debitCount ?? 0) <= 1 && matchesOutcome) continue;
      yield `transfer ${name} (${state}) was debited ${debitCount} times from ${from} and credited ${creditCount} times to ${to}`;
    }
  }
}

const journalKeyOf = (account: string, { number }: Transfer): string =>
  `${account}/journal-${Math.floor(number / transfersPerJournal)}`;

function countsOf(names: readonly string[]): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1);
  return counts;
}
