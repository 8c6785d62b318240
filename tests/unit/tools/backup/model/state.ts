/** What a shard of the model holds, and what the entries of its log do to that. */

export type Command =
  | { readonly kind: 'set'; readonly key: string; readonly value: number }
  | { readonly kind: 'remove'; readonly key: string }
  /** Locks the account, and says what becomes of it. */
  | { readonly kind: 'prepare'; readonly attempt: number; readonly key: string; readonly by: number }
  /** In the shard that decides: its own account changes in the same entry. */
  | { readonly kind: 'decide'; readonly attempt: number; readonly key: string; readonly by: number }
  /** Unless it was decided by now it never will be. */
  | { readonly kind: 'abort'; readonly attempt: number }
  | { readonly kind: 'finish'; readonly attempt: number; readonly isDecided: boolean }
  | { readonly kind: 'forget'; readonly attempt: number }
  | { readonly kind: 'barrier'; readonly cut: number };

type Lock = { readonly key: string; readonly by: number };

export class State {
  readonly values = new Map<string, number>();
  readonly locks = new Map<number, Lock>();
  readonly decided = new Set<number>();
  private readonly aborted = new Set<number>();
  /** Every change has one. */
  revision = 0;
  /** Of what each key holds. */
  readonly revisions = new Map<string, number>();
  /** Keys that went, by the revisions of that; all after `removalsFrom`. */
  readonly removals = new Map<number, string>();
  removalsFrom = 0;
  /** At which revision backups had the shard. */
  readonly cuts = new Map<number, number>();
  /** In a copy: what was decided elsewhere is done here. */
  readonly settled = new Set<string>();

  copy(): State {
    const copy = new State();
    for (const [key, value] of this.values) copy.values.set(key, value);
    for (const [attempt, lock] of this.locks) copy.locks.set(attempt, lock);
    for (const attempt of this.decided) copy.decided.add(attempt);
    for (const [key, revision] of this.revisions) copy.revisions.set(key, revision);
    for (const [revision, key] of this.removals) copy.removals.set(revision, key);
    for (const [cut, revision] of this.cuts) copy.cuts.set(cut, revision);
    copy.revision = this.revision;
    copy.removalsFrom = this.removalsFrom;
    return copy;
  }

  private isLocked(key: string): boolean {
    return [...this.locks.values()].some((lock) => lock.key === key);
  }

  private put(key: string, value: number): void {
    this.values.set(key, value);
    this.revisions.set(key, ++this.revision);
  }

  private add({ key, by }: Lock): void {
    this.put(key, (this.values.get(key) ?? 0) + by);
  }

  /** Of a copy. */
  settle({ key, by }: Lock): void {
    this.values.set(key, (this.values.get(key) ?? 0) + by);
    this.settled.add(key);
  }

  /** The oldest records of keys that went are let go of. */
  trim(count: number): void {
    for (const revision of [...this.removals.keys()].slice(0, count)) {
      this.removals.delete(revision);
      this.removalsFrom = revision;
    }
  }

  /** Gives whether it did what was wanted; of `abort` whether it had been decided. */
  apply(command: Command): boolean {
    switch (command.kind) {
      case 'set':
        this.put(command.key, command.value);
        return true;
      case 'remove':
        if (!this.values.delete(command.key)) return false;
        this.revisions.delete(command.key);
        this.removals.set(++this.revision, command.key);
        return true;
      case 'barrier':
        this.cuts.set(command.cut, this.revision);
        return true;
      case 'prepare':
        if (this.isLocked(command.key)) return false;
        this.locks.set(command.attempt, command);
        return true;
      case 'decide':
        if (this.aborted.has(command.attempt) || this.isLocked(command.key)) return false;
        this.add(command);
        this.decided.add(command.attempt);
        return true;
      case 'abort':
        if (this.decided.has(command.attempt)) return true;
        this.aborted.add(command.attempt);
        return false;
      case 'finish': {
        const lock = this.locks.get(command.attempt);
        this.locks.delete(command.attempt);
        if (lock !== undefined && command.isDecided) this.add(lock);
        return true;
      }
      case 'forget':
        return this.decided.delete(command.attempt);
      default:
        return true;
    }
  }
}
