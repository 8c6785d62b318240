/**
 * Accounts that lie in any shards, and transactions between them. What they leave says whether each was done as a whole, once, and as it was
 * told:
 *
 * 1. A transfer writes its name behind a journal of both its accounts. The name stands in both or in none, once at most; always where somebody
 *    was told that it was done, never where he was told that it was not.
 * 2. Every total as of one moment is what was there at the beginning and what was paid in by then.
 */
import type { TransactionRequest } from '../../../client/direct/index.js';

export type TransferState = 'open' | 'done' | 'not done';

export type Transfer = {
  /** Its request id, too. */
  readonly name: string;
  readonly from: string;
  readonly to: string;
  /** One of its operations cannot be done. */
  readonly isImpossible: boolean;
  readonly number: number;
  state: TransferState;
};

export const firstAmount = 10;
/** A journal stays short enough for a value. */
const transfersPerJournal = 1000;

export class Ledger {
  readonly transfers: Transfer[] = [];
  /** Paid in for certain, and by now perhaps. */
  paidIn = 0;
  perhapsPaidIn = 0;

  constructor(
    readonly accounts: readonly string[],
    /** Holds text: to add to it is impossible. */
    readonly textKey: string,
    private readonly runName: string,
  ) {}

  /** Once, before everything else. */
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

  /** Whoever has nothing pays nothing. */
  requestFor(transfer: Transfer): TransactionRequest {
    const { name, from, to, isImpossible } = transfer;
    const note = (account: string) => ({ op: 'append', key: journalOf(account, transfer), value: `${name} ` }) as const;
    return {
      if: [{ key: from, number: 0, is: '>' }],
      do: [
        ...[{ op: 'incr', key: from, by: -1 } as const, { op: 'incr', key: to, by: 1 } as const],
        ...[note(from), note(to)],
        ...(isImpossible ? [{ op: 'incr', key: this.textKey } as const] : []),
      ],
      else: [{ op: 'get', key: from }],
    };
  }

  /** What somebody was told. Gives what is wrong with that. */
  note(transfer: Transfer, state: 'done' | 'not done'): string | undefined {
    const { name, isImpossible, state: before } = transfer;
    transfer.state = state;
    if (isImpossible && state === 'done') return `${name} cannot be done, and was`;
    return before === 'open' || before === state
      ? undefined
      : `${name} was ${before}, and is ${state} for who asks again`;
  }

  /** `amounts` were read as of one moment; `atLeast` was paid in before that. */
  wrongTotal(amounts: readonly number[], atLeast: number): string | undefined {
    const total = amounts.reduce((sum, amount) => sum + amount, 0);
    const first = firstAmount * this.accounts.length;
    if (total >= first + atLeast && total <= first + this.perhapsPaidIn) return undefined;
    return `${total} in all, of ${first}: ${atLeast} to ${this.perhapsPaidIn} were paid in; ${amounts}`;
  }

  /** Every journal that there may be. */
  get journals(): readonly string[] {
    const all = this.transfers.flatMap((transfer) =>
      [transfer.from, transfer.to].map((one) => journalOf(one, transfer)),
    );
    return [...new Set(all)];
  }

  /** What is wrong with what the journals say, once nothing is under way. */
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
