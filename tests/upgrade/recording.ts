/** A cluster's responses to a list of requests, keyed by request. It is recorded twice and compared. */
import { differencesOf } from './comparison.js';

export class Recording {
  private readonly answers = new Map<string, unknown>();

  get size(): number {
    return this.answers.size;
  }

  /** Every request is recorded once. To repeat one, make its `question` label unique. */
  add(question: string, answer: unknown): void {
    if (this.answers.has(question)) throw new Error(`asked twice: ${question}`);
    this.answers.set(question, answer);
  }

  /** What a program that relies on this recording's responses would miss in a later recording. */
  missingIn(later: Recording): readonly string[] {
    return [...this.answers].flatMap(([question, answer]) =>
      differencesOf(answer, later.answers.get(question)).map((difference) => `${question}: ${difference}`),
    );
  }
}
