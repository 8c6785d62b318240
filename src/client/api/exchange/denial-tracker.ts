/**
 * Finds the messages that NATS has denied. The server sends one error for each, which names only the subject, and a
 * reload of its permissions can fall between two messages to one subject. So the errors are counted: the messages to a
 * subject are known to be denied once there are as many errors as messages that no node has responded to.
 */
import { RingraftError } from '../../../base/index.js';
import type { RequestAttempt } from './attempt.js';

/** Callers may pass any number of bucket names. */
const maxPermittedSubjects = 10_000;

type DenialTally = {
  readonly subject: string;
  readonly error: RingraftError;
  readonly possiblyDeniedAttempts: Set<RequestAttempt>;
  denialCount: number;
};

export type DenialTrackerDeps = {
  /** Whether other code publishes on the connection too, whose denials look the same. */
  readonly isShared: boolean;
  readonly attempts: () => readonly RequestAttempt[];
  readonly onDenied: (attempt: RequestAttempt, error: RingraftError) => void;
};

export class DenialTracker {
  /** By subject, the tallies for which more errors may arrive. */
  private readonly openTallies = new Map<string, DenialTally>();
  private readonly tallyByAttempt = new WeakMap<RequestAttempt, DenialTally>();
  private readonly permittedSubjects = new Set<string>();

  constructor(private readonly deps: DenialTrackerDeps) {}

  /** Whether messages to the subject must wait. With a steady flow of them, the numbers would never be equal. */
  isBlocked(subject: string): boolean {
    return this.openTallies.size > 0 && this.openTallies.has(subject);
  }

  add(subject: string, error: RingraftError): void {
    let tally = this.openTallies.get(subject);
    if (tally === undefined) {
      const possiblyDeniedAttempts = this.deps
        .attempts()
        .filter((attempt) => attempt.subject === subject && attempt.mayYetBeDenied);
      tally = { subject, error, possiblyDeniedAttempts: new Set(possiblyDeniedAttempts), denialCount: 0 };
      for (const attempt of possiblyDeniedAttempts) this.tallyByAttempt.set(attempt, tally);
      this.openTallies.set(subject, tally);
    }
    tally.denialCount++;
    this.resolveTally(tally);
  }

  /** Called for each response, receipt and "no responders". */
  onPermitted(attempt: RequestAttempt): void {
    const tally = this.tallyByAttempt.get(attempt);
    if (tally === undefined) {
      if (this.permittedSubjects.size >= maxPermittedSubjects) this.permittedSubjects.clear();
      this.permittedSubjects.add(attempt.subject);
    } else if (tally.possiblyDeniedAttempts.delete(attempt)) {
      // Its other copies may have been denied.
      tally.denialCount -= attempt.sendCount - 1;
      this.resolveTally(tally);
    }
  }

  /** Closes the tallies whose errors have all arrived. */
  sweep(): void {
    for (const tally of [...this.openTallies.values()]) {
      if ([...tally.possiblyDeniedAttempts].some((attempt) => attempt.mayYetBeDenied)) continue;
      this.openTallies.delete(tally.subject);
      this.resolveTally(tally);
    }
  }

  private resolveTally(tally: DenialTally): void {
    const { subject, error, possiblyDeniedAttempts, denialCount } = tally;
    if (denialCount < possiblyDeniedAttempts.size) return;
    const deniedAttempts = [...possiblyDeniedAttempts];
    const isOpen = this.openTallies.get(subject) === tally;
    // If the permissions have just changed, a response may still show that the error was for a message of other code.
    const havePermissionsChanged = deniedAttempts.length > 0 && this.permittedSubjects.has(subject);
    if (
      (havePermissionsChanged && isOpen) ||
      denialCount < deniedAttempts.reduce((sum, { sendCount }) => sum + sendCount, 0)
    )
      return;
    if (isOpen) this.openTallies.delete(subject);
    this.permittedSubjects.delete(subject);
    possiblyDeniedAttempts.clear();
    const { code, message, fields } = error;
    const denialError =
      havePermissionsChanged && this.deps.isShared
        ? new RingraftError(code, message, { fields, happened: 'unknown' })
        : error;
    for (const attempt of deniedAttempts) this.deps.onDenied(attempt, denialError);
  }
}
