/**
 * The checker of transfers between accounts on any shards. The resulting state shows whether each transaction was
 * atomic, applied once, and consistent with its reported outcome:
 * 1. A transfer appends its name to a journal of each of its two accounts. The name is in both journals or in neither,
 *    and at most once. It is there if a client was told that the transfer succeeded, and absent if a client was told
 *    that it did not.
 * 2. In every snapshot, the total equals the initial total plus the deposits made by then.
 */
import type { TransactionRequest } from '../../../../src/client/core/index.js';

export type TransferState = 'open' | 'done' | 'not done';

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

export const firstAmount = 10;
/** Keeps a journal small enough to fit in a value. */
const transfersPerJournal = 1000;

export class Ledger {
  readonly transfers: Transfer[] = [];
  /** The deposits that definitely happened, and those that may have happened so far. */
  paidIn = 0;
  perhapsPaidIn = 0;

  constructor(
    readonly accounts: readonly string[],
    /** A key that holds text, so incrementing it fails. */
    readonly textKey: string,
    private readonly runName: string,
  ) {}

  /** The transaction that creates the accounts. It runs once, before all others. */
  get founding(): TransactionRequest {
    const accounts = this.accounts.map((key) => ({ op: 'put', key, value: String(firstAmount) }) as const);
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
    const note = (account: string) => ({ op: 'append', key: journalOf(account, transfer), value: `${name} ` }) as const;
    return {
      if: [{ key: from, number: 0, is: '>' }],
      do: [
        { op: 'incr', key: from, by: -1 } as const,
        { op: 'incr', key: to, by: 1 } as const,
        note(from),
        note(to),
        ...(isImpossible ? [{ op: 'incr', key: this.textKey } as const] : []),
      ],
      else: [{ op: 'get', key: from }],
    };
  }

  /** Records the outcome that a client received. Returns a description of the violation, if any. */
  note(transfer: Transfer, state: 'done' | 'not done'): string | undefined {
    const { name, isImpossible, state: before } = transfer;
    transfer.state = state;
    if (isImpossible && state === 'done') return `${name} cannot be done, and was`;
    return before === 'open' || before === state
      ? undefined
      : `${name} was ${before}, and is ${state} for who asks again`;
  }

  /** Checks the total of a snapshot. `atLeast` is the amount that was deposited before the snapshot. */
  wrongTotal(amounts: readonly number[], atLeast: number): string | undefined {
    const total = amounts.reduce((sum, amount) => sum + amount, 0);
    const first = firstAmount * this.accounts.length;
    if (total >= first + atLeast && total <= first + this.perhapsPaidIn) return undefined;
    return `${total} in all, of ${first}: ${atLeast} to ${this.perhapsPaidIn} were paid in; ${amounts}`;
  }

  /** The keys of all journals that may exist. */
  get journals(): readonly string[] {
    const all = this.transfers.flatMap((transfer) =>
      [transfer.from, transfer.to].map((one) => journalOf(one, transfer)),
    );
    return [...new Set(all)];
  }

  /** Yields the violations in the journals. No transfer may be in flight. */
  *wrongJournals(texts: ReadonlyMap<string, string>): Generator<string> {
    const names = new Map([...texts].map(([key, text]) => [key, countsOf(text.split(' '))]));
    for (const transfer of this.transfers) {
      const { name, from, to, state } = transfer;
      const [left, came] = [from, to].map((account) => names.get(journalOf(account, transfer))?.get(name) ?? 0);
      const isAsTold = state === 'open' || left === (state === 'done' ? 1 : 0);
      if (left === came && (left ?? 0) <= 1 && isAsTold) continue;
      yield `${name} (${state}) stands ${left} times at ${from} and ${came} times at ${to}`;
    }
  }
}

const journalOf = (account: string, { number }: Transfer): string =>
  `${account}/journal-${Math.floor(number / transfersPerJournal)}`;

function countsOf(names: readonly string[]): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1);
  return counts;
}
