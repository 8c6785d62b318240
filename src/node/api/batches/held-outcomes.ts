/**
 * Holds the outcomes of a batch's first round until all are known, so that space in the response goes to them in the
 * order of the request.
 *
 * Invariant: the results of repeatable reads take at most twice the size of a response. Later ones are dropped, and only
 * their size is kept.
 */
import { isRingraftError, type RingraftError } from '../../../base/index.js';
import type { ResponseFields } from '../responses/response.js';

export type BatchItemOutcome = ResponseFields | RingraftError;

const sumOfLengths = (values: readonly Buffer[] | undefined): number =>
  values?.reduce((sum, { length }) => sum + length, 0) ?? 0;

/** The size of the values that were read, which is a lower bound on their encoded size. */
export const valueBytesOf = ({ value, versions = [] }: ResponseFields): number =>
  versions.reduce((sum, version) => sum + version.value.length, value?.length ?? 0);

const listBytesOf = ({ siblings, members, keys }: ResponseFields): number =>
  sumOfLengths(siblings) + sumOfLengths(members) + sumOfLengths(keys);

type HeldRead = { readonly position: number; readonly bytes: number };

export class HeldOutcomes {
  /** By position in the batch. */
  private readonly outcomes: (BatchItemOutcome | number)[] = [];
  private reads: HeldRead[] = [];
  private readBytes = 0;
  private readonly maxReadBytes: number;

  constructor(responseBytes: number) {
    this.maxReadBytes = 2 * responseBytes;
  }

  add(position: number, outcome: BatchItemOutcome, isRepeatable: boolean): void {
    this.outcomes[position] = outcome;
    const bytes = isRepeatable && !isRingraftError(outcome) ? valueBytesOf(outcome) + listBytesOf(outcome) : 0;
    if (bytes === 0) return;
    this.reads.push({ position, bytes });
    this.readBytes += bytes;
    if (this.readBytes > this.maxReadBytes) this.dropSurplus();
  }

  /** The outcome that was added, or its size if it was dropped. */
  at(position: number): BatchItemOutcome | number {
    return this.outcomes[position] as BatchItemOutcome | number;
  }

  private dropSurplus(): void {
    const reads = this.reads.sort((a, b) => a.position - b.position);
    this.reads = [];
    this.readBytes = 0;
    for (const read of reads) {
      if (this.readBytes + read.bytes > this.maxReadBytes) this.outcomes[read.position] = read.bytes;
      else {
        this.reads.push(read);
        this.readBytes += read.bytes;
      }
    }
  }
}
