/**
 * Key distributions for the load generator. Zipfian is as in YCSB (Gray et al., "Quickly generating billion-record
 * synthetic databases", 1994): the n-th most popular key is chosen with a probability proportional to 1 / n^0.99.
 */
import { type Random, randomBetween } from '../../base/index.js';

/** `zipfian` favours a few hot keys, and `latest` favours the newest keys. */
export type KeyDistribution = 'uniform' | 'zipfian' | 'latest';

const zipfianSkew = 0.99;

/** Returns a random number in [0, 1). */
export const randomFraction = (random: Random): number => random.nextU32() / 0x1_0000_0000;

/** Draws ranks in [0, count), where 0 is the most popular. */
export class Zipfian {
  private readonly zeta: number;
  private readonly eta: number;
  private readonly alpha = 1 / (1 - zipfianSkew);
  /** The combined probability of ranks 0 and 1, multiplied by zeta. */
  private readonly zetaOfTwo = 1 + 0.5 ** zipfianSkew;

  constructor(
    private readonly count: number,
    private readonly random: Random,
  ) {
    let zeta = 0;
    for (let rank = 1; rank <= count; rank++) zeta += rank ** -zipfianSkew;
    this.zeta = zeta;
    this.eta = (1 - (2 / count) ** (1 - zipfianSkew)) / (1 - this.zetaOfTwo / zeta);
  }

  next(): number {
    const unit = randomFraction(this.random);
    const scaled = unit * this.zeta;
    if (scaled < 1 || this.count === 1) return 0;
    if (scaled < this.zetaOfTwo || this.count === 2) return 1;
    return Math.min(this.count - 1, Math.floor(this.count * (this.eta * unit - this.eta + 1) ** this.alpha));
  }
}

const greatestCommonDivisor = (a: number, b: number): number => (b === 0 ? a : greatestCommonDivisor(b, a % b));

/** Returns a permutation of [0, count) that scatters the ranks, so that popular keys are not neighbours. */
export function scatterPermutation(count: number): (rank: number) => number {
  let step = Math.max(1, Math.floor(count * 0.6180339887));
  while (greatestCommonDivisor(step, count) !== 1) step++;
  return (rank) => (rank * step) % count;
}

/** Chooses among the keys of a run: the preloaded ones, and those that this process has inserted since. */
export class KeyChooser {
  /** The record numbers of acknowledged inserts, newest last. */
  private readonly insertedRecords: number[] = [];
  private readonly zipfian: Zipfian | undefined;
  private readonly scatter: (rank: number) => number;

  constructor(
    private readonly recordCount: number,
    private readonly distribution: KeyDistribution,
    private readonly random: Random,
  ) {
    this.zipfian = distribution === 'uniform' ? undefined : new Zipfian(recordCount, random);
    this.scatter = scatterPermutation(recordCount);
  }

  next(): number {
    if (this.zipfian === undefined) return randomBetween(this.random, 0, this.recordCount - 1);
    const rank = this.zipfian.next();
    if (this.distribution === 'zipfian') return this.scatter(rank);
    const fromNewest = this.insertedRecords.length - 1 - rank;
    return this.insertedRecords[fromNewest] ?? this.recordCount + fromNewest;
  }

  /** Returns up to `count` distinct record numbers. */
  nextMany(count: number): readonly number[] {
    const first = randomBetween(this.random, 0, this.recordCount - 1);
    return Array.from({ length: Math.min(count, this.recordCount) }, (_, index) =>
      this.scatter((first + index) % this.recordCount),
    );
  }

  recordInsert(recordNumber: number): void {
    this.insertedRecords.push(recordNumber);
  }
}
