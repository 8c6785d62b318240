/**
 * Finds the messages that NATS has denied. The server sends one error for each, which names only the subject, and a
 * reload of its permissions can fall between two messages to one subject. So the errors are counted: the messages to a
 * subject are known to be denied once there are as many errors as messages that no node has responded to.
 */
import { RingraftError } from '../../base/index.js';
import type { Attempt } from './attempt.js';

/** Callers may pass any number of bucket names. */
const maxPermittedSubjects = 10_000;

type Tally = {
  readonly subject: string;
  readonly error: RingraftError;
  readonly suspects: Set<Attempt>;
  denials: number;
};

export type DenialsDeps = {
  /** Whether other code publishes on the connection too, whose denials look the same. */
  readonly isShared: boolean;
  readonly attempts: () => readonly Attempt[];
  readonly onDenied: (attempt: Attempt, error: RingraftError) => void;
};

export class Denials {
  /** By subject, the tallies for which more errors may arrive. */
  private readonly open = new Map<string, Tally>();
  private readonly tallies = new WeakMap<Attempt, Tally>();
  private readonly permitted = new Set<string>();

  constructor(private readonly deps: DenialsDeps) {}

  /** Whether messages to the subject must wait. With a steady flow of them, the numbers would never be equal. */
  holds(subject: string): boolean {
    return this.open.size > 0 && this.open.has(subject);
  }

  add(subject: string, error: RingraftError): void {
    let tally = this.open.get(subject);
    if (tally === undefined) {
      const suspects = this.deps.attempts().filter((attempt) => attempt.subject === subject && attempt.mayYetBeDenied);
      tally = { subject, error, suspects: new Set(suspects), denials: 0 };
      for (const attempt of suspects) this.tallies.set(attempt, tally);
      this.open.set(subject, tally);
    }
    tally.denials++;
    this.conclude(tally);
  }

  /** Called for each response, receipt and "no responders". */
  onPermitted(attempt: Attempt): void {
    const tally = this.tallies.get(attempt);
    if (tally === undefined) {
      if (this.permitted.size >= maxPermittedSubjects) this.permitted.clear();
      this.permitted.add(attempt.subject);
    } else if (tally.suspects.delete(attempt)) {
      // Its other copies may have been denied.
      tally.denials -= attempt.copies - 1;
      this.conclude(tally);
    }
  }

  /** Closes the tallies whose errors have all arrived. */
  sweep(): void {
    for (const tally of [...this.open.values()]) {
      if ([...tally.suspects].some((attempt) => attempt.mayYetBeDenied)) continue;
      this.open.delete(tally.subject);
      this.conclude(tally);
    }
  }

  private conclude(tally: Tally): void {
    const { subject, error, suspects, denials } = tally;
    if (denials < suspects.size) return;
    const denied = [...suspects];
    const isOpen = this.open.get(subject) === tally;
    // If the permissions have just changed, a response may still show that the error was for a message of other code.
    const hasChanged = denied.length > 0 && this.permitted.has(subject);
    if ((hasChanged && isOpen) || denials < denied.reduce((sum, { copies }) => sum + copies, 0)) return;
    if (isOpen) this.open.delete(subject);
    this.permitted.delete(subject);
    suspects.clear();
    const { code, message, fields } = error;
    const outcome =
      hasChanged && this.deps.isShared ? new RingraftError(code, message, { fields, happened: 'unknown' }) : error;
    for (const attempt of denied) this.deps.onDenied(attempt, outcome);
  }
}
