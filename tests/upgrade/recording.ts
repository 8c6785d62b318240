/** A cluster's responses to a list of requests, keyed by request. It is recorded twice and compared. */
import { differencesOf } from './comparison.js';

export class Recording {
  private readonly responses = new Map<string, unknown>();

  get size(): number {
    return this.responses.size;
  }

  /** Every request is recorded once. To repeat one, make its `label` label unique. */
  add(label: string, response: unknown): void {
    if (this.responses.has(label)) throw new Error(`asked twice: ${label}`);
    this.responses.set(label, response);
  }

  /** What a program that relies on this recording's responses would miss in a later recording. */
  missingIn(later: Recording): readonly string[] {
    return [...this.responses].flatMap(([label, response]) =>
      differencesOf(response, later.responses.get(label)).map((difference) => `${label}: ${difference}`),
    );
  }
}
