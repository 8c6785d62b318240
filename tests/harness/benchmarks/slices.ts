/**
 * The schedule of a comparison. The systems take turns in short slices of load, so that they meet the same machine.
 *
 * Invariants:
 * 1. In a round, every system has one slice.
 * 2. A block is a round and its mirror image. A steady drift of the machine therefore cancels within each block.
 * 3. The members of a group, such as two builds with the same client, are neighbours, and change places after each block.
 */
import { highest } from '../../../src/base/index.js';

export const roundsPerBlock = 2;
/** After two blocks, the two members of a group have been in each other's places equally often. */
const roundsPerCycle = 2 * roundsPerBlock;
/** In a shorter slice, the count would depend on where its edges fall between two batches of responses. */
const minLatenciesPerSlice = 10;
const maxLengthenedSliceSeconds = 2;
/** Each slice follows unmeasured load of this share of its length, in which the queues fill. */
export const leadInShare = 1 / 5;

/** Rotates the list, so that each value comes first once before any comes first twice. */
export const rotate = <T>(values: readonly T[], offset: number): readonly T[] => {
  const from = values.length === 0 ? 0 : offset % values.length;
  return [...values.slice(from), ...values.slice(0, from)];
};

export function orderOfRound<T>(groups: readonly (readonly T[])[], round: number): readonly T[] {
  const block = Math.floor(round / roundsPerBlock);
  const order = rotate(groups, Math.floor(round / roundsPerCycle)).flatMap((group) => rotate(group, block));
  return round % roundsPerBlock === 0 ? order : order.reverse();
}

export type SlicePlan = { readonly rounds: number; readonly sliceSeconds: number };

/** Divides the time of one system into whole cycles of equal slices. */
export function planSlices(seconds: number, maxSliceSeconds: number): SlicePlan {
  // The rounding keeps a quotient such as 2.4 / 0.2 from lying just beside a whole number.
  const cycles = Math.ceil(Number((seconds / maxSliceSeconds / roundsPerCycle).toPrecision(9)));
  const rounds = roundsPerCycle * cycles;
  return { rounds, sliceSeconds: seconds / rounds };
}

/** The length of the slices of a group whose members have these latencies. */
export function sliceSecondsFor({ sliceSeconds }: SlicePlan, latenciesMs: readonly number[]): number {
  const wantedSeconds = (minLatenciesPerSlice * highest(latenciesMs, 0)) / 1000;
  return Math.max(sliceSeconds, Math.min(wantedSeconds, maxLengthenedSliceSeconds));
}
