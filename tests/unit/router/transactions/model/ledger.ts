/** The history of the model's requests and responses, in the format of the linearizability checker. */
import type {
  HistoryRecord,
  TransactionInput,
  TransactionOutput,
} from '../../../../../src/tools/linearizability/index.js';
import type { Decided } from './shard.js';

type Asked = {
  readonly input: TransactionInput;
  readonly invoked: number;
  completed: number;
  output: TransactionOutput;
};

const unknown = { completed: Number.POSITIVE_INFINITY, output: { kind: 'unknown' } } as const;

export class Ledger {
  stamp = 0;
  /** Keyed by request: a request is one operation, however often it was retried. */
  private readonly asked = new Map<number, Asked>();
  private readonly others: Asked[] = [];

  get history(): readonly HistoryRecord[] {
    return [...this.asked.values(), ...this.others].map((each, client) => ({ client, ...each }));
  }

  begin(request: number, input: TransactionInput): void {
    this.asked.set(request, { input, invoked: this.stamp, ...unknown });
  }

  isAnswered(request: number): boolean {
    return this.asked.get(request)?.output.kind !== 'unknown';
  }

  tell(request: number, { kind, branch, outcomes }: Decided): void {
    const asked = this.asked.get(request) as Asked;
    const output: TransactionOutput =
      kind === 'impossible'
        ? { kind: 'refused' }
        : { kind: 'ok', branch, outcomes: outcomes.map(({ outcome }) => outcome) };
    if (asked.output.kind === 'unknown') Object.assign(asked, { completed: this.stamp, output });
    else if (JSON.stringify(asked.output) !== JSON.stringify(output)) {
      throw new Error(`request ${request} was told ${JSON.stringify(asked.output)}, then ${JSON.stringify(output)}`);
    }
  }

  clearUp(outcomeOf: (request: number) => Decided | undefined): void {
    for (const [request, { output }] of this.asked) {
      if (output.kind !== 'unknown') continue;
      const outcome = outcomeOf(request);
      if (outcome === undefined) this.asked.delete(request);
      else this.tell(request, outcome);
    }
  }

  /** Records an atomic read of several keys. */
  read(keys: readonly string[]): (values: readonly (string | null)[]) => void {
    const invoked = this.stamp;
    const input: TransactionInput = { comparisons: [], thenDo: keys.map((key) => ({ op: 'get', key })), elseDo: [] };
    return (values) => {
      const output = { kind: 'ok', branch: 'then', outcomes: values.map((value) => ({ value })) } as const;
      this.others.push({ input, invoked, completed: this.stamp, output });
    };
  }

  /** Records that the value of a key has expired. Clients may observe that from now on. */
  end(key: string, value: string): void {
    const input: TransactionInput = {
      comparisons: [{ key, is: value }],
      thenDo: [{ op: 'delete', key }],
      elseDo: [],
    };
    this.others.push({ input, invoked: this.stamp, ...unknown });
  }
}
