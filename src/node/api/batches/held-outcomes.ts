/**
 * Holds the outcomes of a batch's first round until all are known, so that space in the response goes to them in the
 * order of the request.
 *
 * Invariant: the values of reads take at most twice the size of a response. Beyond that, it keeps the first values that
 * fill a response, and the smallest of the others, which may fill a gap.
 */
import { isRingraftError, type RingraftError } from '../../../base/index.js';
import type { ResponseFields } from '../responses/response.js';

export type BatchItemOutcome = ResponseFields | RingraftError;

const sumOfLengths = (values: readonly Buffer[] | undefined): number =>
  values?.reduce((sum, { length }) => sum + length, 0) ?? 0;

/** The size of the values that were read, which is a lower bound on their encoded size. */
export function valueBytesOf(outcome: BatchItemOutcome): number {
  if (isRingraftError(outcome)) return 0;
  const { value, versions, siblings, members } = outcome;
  const versionBytes = sumOfLengths(versions?.map((version) => version.value));
  return (value?.length ?? 0) + versionBytes + sumOfLengths(siblings) + sumOfLengths(members);
}

type HeldRead = { readonly position: number; readonly bytes: number };

export class HeldOutcomes {
  /** By position in the batch. */
  private readonly outcomes: (BatchItemOutcome | 'dropped')[] = [];
  private reads: HeldRead[] = [];
  private readBytes = 0;

  constructor(private readonly responseBytes: number) {}

  add(position: number, outcome: BatchItemOutcome, isRead: boolean): void {
    this.outcomes[position] = outcome;
    const bytes = isRead ? valueBytesOf(outcome) : 0;
    if (bytes === 0) return;
    this.reads.push({ position, bytes });
    this.readBytes += bytes;
    if (this.readBytes > 2 * this.responseBytes) this.dropSurplus();
  }

  /** Visits the outcomes in the order of the request. */
  forEach(visit: (outcome: BatchItemOutcome | 'dropped', position: number) => void): void {
    this.outcomes.forEach(visit);
  }

  private dropSurplus(): void {
    const laterReads = this.beyondOneResponse(this.reads.sort((a, b) => a.position - b.position));
    for (const { position, bytes } of this.beyondOneResponse(laterReads.sort((a, b) => a.bytes - b.bytes))) {
      this.outcomes[position] = 'dropped';
      this.readBytes -= bytes;
    }
    this.reads = this.reads.filter(({ position }) => this.outcomes[position] !== 'dropped');
  }

  private beyondOneResponse(reads: readonly HeldRead[]): HeldRead[] {
    let totalBytes = 0;
    return reads.filter(({ bytes }) => {
      totalBytes += bytes;
      return totalBytes > this.responseBytes;
    });
  }
}
