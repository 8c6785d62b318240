/**
 * One shard of the model, which applies the commands of its log in order. Leaders and replicas are omitted, because the
 * log hides them.
 */
import {
  type BranchName,
  doesHold,
  type Entry,
  keysOfPart,
  type Part,
  type PlacedOutcome,
  type Plan,
  planOf,
} from './plans.js';
import type { Rules } from './rules.js';

export type Attempt = { readonly id: number; readonly request: number; readonly home: Shard };

export type Prepared = {
  readonly holds: boolean;
  readonly plans: Readonly<Record<BranchName, Plan>>;
  /** The time by the shard's clock before which the primary shard must decide. */
  readonly notAfter: number;
};

/** `attempt` is the attempt that the decision belongs to. */
export type Decided = {
  readonly kind: 'done' | 'impossible';
  readonly attempt: number;
  readonly branch: BranchName;
  readonly outcomes: readonly PlacedOutcome[];
};

type Lock = { readonly attempt: Attempt; readonly plans: Readonly<Record<BranchName, Plan>> };
type Decision = { readonly branch: BranchName; readonly others: readonly Shard[] };

/** The bound on clock skew between shards. */
export const maxSkew = 3;
const maxAttemptTime = 200;
/** Keys with this prefix expire. */
const endingMark = 'e';
const lifetime = 8;

export class Shard {
  readonly locks = new Map<string, Lock>();
  readonly decisions = new Map<Attempt, Decision>();
  private readonly entries = new Map<string, Entry>();
  private readonly attempts = new Map<number, Decided | 'aborted'>();
  private readonly requests = new Map<number, Decided>();
  private readonly prepared = new Map<number, Prepared | 'blocked'>();
  private time = 0;
  private revision = 0;

  constructor(
    private readonly rules: Rules,
    private readonly clock: () => number,
    /** Called when a key is first found to have expired. */
    private readonly onEnd: (key: string, value: string) => void,
  ) {}

  private tick(): void {
    this.time = Math.max(this.time, this.clock());
  }

  readonly look = (key: string): Entry | undefined => {
    const entry = this.entries.get(key);
    if (entry === undefined || entry.endsAt > this.time) return entry;
    this.onEnd(key, entry.value);
    this.entries.delete(key);
    return undefined;
  };

  private readonly endOf = (key: string): number =>
    key.startsWith(endingMark) ? this.time + lifetime : Number.POSITIVE_INFINITY;

  private isLocked(part: Part): boolean {
    return keysOfPart(part).some((key) => this.locks.has(key));
  }

  private plansOf({ thenDo, elseDo }: Part): Readonly<Record<BranchName, Plan>> {
    return Object.fromEntries([
      ['then', planOf(thenDo, this.look, this.endOf)],
      ['else', planOf(elseDo, this.look, this.endOf)],
    ]) as Readonly<Record<BranchName, Plan>>;
  }

  private change({ changes }: Plan): void {
    for (const { key, left } of changes) {
      this.look(key);
      if (left === undefined) this.entries.delete(key);
      else this.entries.set(key, { ...left, revision: ++this.revision });
    }
  }

  read(key: string): Entry | undefined {
    this.tick();
    return this.look(key);
  }

  /**
   * Executes a single-shard transaction or a plain write. Returns undefined, without effect, if another transaction has
   * locked a key.
   */
  transact(request: number, part: Part): Decided | undefined {
    this.tick();
    const known = this.requests.get(request);
    if (known !== undefined) return known;
    if (this.isLocked(part) && this.rules.writesWait) return undefined;
    return this.carryOut(request, 0, part, []);
  }

  prepare(attempt: Attempt, part: Part): Prepared | 'blocked' {
    this.tick();
    const known = this.prepared.get(attempt.id);
    if (known !== undefined && this.rules.remembersPrepare) return known;
    const response = this.isLocked(part) ? 'blocked' : this.lock(attempt, part);
    this.prepared.set(attempt.id, response);
    return response;
  }

  private lock(attempt: Attempt, part: Part): Prepared {
    const plans = this.plansOf(part);
    const operations = [...part.thenDo, ...part.elseDo].map(({ operation }) => operation.key);
    const keys = keysOfPart(part);
    for (const key of this.rules.locksComparedKeys ? keys : operations) this.locks.set(key, { attempt, plans });
    const ends = this.rules.heedsEnds
      ? keys.map((key) => (this.look(key)?.endsAt ?? Number.POSITIVE_INFINITY) - maxSkew)
      : [];
    const holds = part.comparisons.every((comparison) => doesHold(comparison, this.look));
    return { holds, plans, notAfter: Math.min(this.time + maxAttemptTime, ...ends) };
  }

  /** `others` holds the prepare responses of the other shards. */
  decide(attempt: Attempt, part: Part, others: ReadonlyMap<Shard, Prepared>): Decided | 'aborted' {
    this.tick();
    const known = this.attempts.get(attempt.id) ?? this.requests.get(attempt.request);
    if (known !== undefined) return known;
    const responses = [...others.values()];
    const isLate = responses.some(({ notAfter }) => this.time >= notAfter);
    const decided =
      isLate || this.isLocked(part) ? 'aborted' : this.carryOut(attempt.request, attempt.id, part, responses);
    this.attempts.set(attempt.id, decided);
    if (decided !== 'aborted' && decided.kind === 'done') {
      this.decisions.set(attempt, { branch: decided.branch, others: [...others.keys()] });
    }
    return decided;
  }

  private carryOut(request: number, attempt: number, part: Part, others: readonly Prepared[]): Decided {
    const { rules } = this;
    const holds = part.comparisons.every((comparison) => doesHold(comparison, this.look));
    const branch = holds && others.every((other) => other.holds) ? 'then' : 'else';
    const own = this.plansOf(part)[branch];
    const plans = [own, ...others.map((other) => other.plans[branch])];
    const isPossible = plans.every((plan) => plan.isPossible);
    if (isPossible || !rules.isAllOrNothing) this.change(own);
    const outcomes = plans.flatMap((plan) => plan.outcomes).sort((one, other) => one.place - other.place);
    const decided: Decided = { kind: isPossible ? 'done' : 'impossible', attempt, branch, outcomes };
    if (rules.remembersRequests && (isPossible || rules.remembersImpossible)) this.requests.set(request, decided);
    return decided;
  }

  /** Aborts the attempt unless it is already decided, and returns the decision, which is then final. */
  abort(attempt: Attempt): BranchName | undefined {
    this.tick();
    const { rules } = this;
    const decision = this.decisions.get(attempt);
    if (decision !== undefined && rules.abortLooksAtDecisions) return decision.branch;
    const known = this.attempts.get(attempt.id);
    if (known === undefined && rules.remembersAborts) this.attempts.set(attempt.id, 'aborted');
    return known === undefined || known === 'aborted' ? undefined : this.branchFor(attempt, known);
  }

  /** The branch that the other shards must apply after this response. */
  branchFor(attempt: Attempt, { kind, attempt: winner, branch }: Decided): BranchName | undefined {
    return kind === 'done' && (winner === attempt.id || !this.rules.looksAtTheWinner) ? branch : undefined;
  }

  decisionFor(attempt: Attempt): BranchName | undefined {
    return this.decisions.get(attempt)?.branch;
  }

  finish(attempt: Attempt, branch: BranchName | undefined): void {
    this.tick();
    const locked = [...this.locks].filter(([, lock]) => lock.attempt === attempt);
    for (const [key] of locked) this.locks.delete(key);
    const plans = locked[0]?.[1].plans;
    if (plans !== undefined && branch !== undefined) this.change(plans[branch]);
  }

  outcomeOf(request: number): Decided | undefined {
    return this.requests.get(request);
  }

  forget(attempt: Attempt): void {
    this.decisions.delete(attempt);
  }

  /** Simulates so long a time that the shard forgets everything without a record of its own. */
  outlive(): void {
    for (const memory of [this.attempts, this.requests, this.prepared]) memory.clear();
  }
}
