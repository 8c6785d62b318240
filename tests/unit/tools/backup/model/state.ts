/** The state machine of a shard in the backup model. */

export type Command =
  | { readonly kind: 'set'; readonly key: string; readonly value: number }
  | { readonly kind: 'remove'; readonly key: string }
  /** Locks the account and records its pending change. */
  | { readonly kind: 'prepare'; readonly attempt: number; readonly key: string; readonly by: number }
  /** The commit decision on the primary shard, whose own account changes in the same entry. */
  | { readonly kind: 'decide'; readonly attempt: number; readonly key: string; readonly by: number }
  /** Aborts the attempt unless it is already committed. */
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
  /** Every change gets a new revision. */
  revision = 0;
  /** The revision of each key's current value. */
  readonly revisions = new Map<string, number>();
  /** The deleted keys by revision of the deletion. Complete after `removalsFrom`. */
  readonly removals = new Map<number, string>();
  removalsFrom = 0;
  /** The shard's revision at each cut. */
  readonly cuts = new Map<number, number>();
  /** In a copy: the keys to which a transaction decided on another shard was applied. */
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

  /** Applies a locked change to a copy. */
  settle({ key, by }: Lock): void {
    this.values.set(key, (this.values.get(key) ?? 0) + by);
    this.settled.add(key);
  }

  /** Drops the oldest removal records. */
  trim(count: number): void {
    for (const revision of [...this.removals.keys()].slice(0, count)) {
      this.removals.delete(revision);
      this.removalsFrom = revision;
    }
  }

  /** Returns whether the command succeeded; for `abort`, whether the attempt was already committed. */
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
