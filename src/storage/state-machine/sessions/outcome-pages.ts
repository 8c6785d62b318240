/**
 * Outcome pages. A session with many outcomes is parked without its older ones, which go into records of their own, by
 * sequence number. They stay there when the session is loaded again, and a page is read only for a write with one of its
 * sequence numbers. So parking and loading cost the same, however many outcomes a session has.
 *
 *   page   = outcome*
 *   paging = first sequence:u48 (slot:u32 below:u48)*
 *
 * Invariant: pages expire like all records on disk, even if their session is in use. Their sequence numbers then count
 * as acknowledged, so a retry is refused and never applied again.
 */
import { writeU48 } from '../records/numbers.js';
import { type Outcome, outcomeBytesOf, readSessionOutcome, writeOutcome } from './outcome.js';

/** The keys of pages depend on this, so changing it requires a feature level. */
export const defaultSequencesPerPage = 32;

export type NumberedOutcome = readonly [sequence: number, outcome: Outcome];

/** The pages that were written in one slot of session time: from the end of the previous run up to `below`. */
type PageRun = { readonly slot: number; readonly below: number };

/** Which outcomes of a session are in pages. It changes only when the session is parked. */
export type Paging = {
  /** The pages before this sequence number have been deleted. */
  readonly firstSequence: number;
  /** Oldest first, and never empty. */
  readonly runs: readonly PageRun[];
};

/** The sequence number below which the pages have expired in this slot. */
export const expiredBelow = (paging: Paging | undefined, slot: number): number =>
  paging?.runs.findLast((run) => run.slot < slot - 1)?.below ?? 0;

export function encodePage(outcomes: readonly NumberedOutcome[]): Buffer {
  const bytes = Buffer.allocUnsafe(outcomes.reduce((sum, [, outcome]) => sum + outcomeBytesOf(outcome), 0));
  let offset = 0;
  for (const [sequence, outcome] of outcomes) offset = writeOutcome(bytes, offset, sequence, outcome);
  return bytes;
}

export function findInPage(page: Buffer, sequence: number): Outcome | undefined {
  for (let offset = 0; offset < page.length;) {
    const outcome = readSessionOutcome(page, offset);
    if (page.readUIntBE(offset, 6) === sequence) return outcome;
    offset += outcomeBytesOf(outcome);
  }
  return undefined;
}

const runBytes = 10;
/** No error has this code. */
const pagingCode = 0xff;

/**
 * Paging is stored as the outcome of sequence number 0, which no write has. So every record that holds a session's
 * outcomes holds its paging too.
 */
export function pagingAsOutcome({ firstSequence, runs }: Paging): NumberedOutcome {
  const oldValue = Buffer.allocUnsafe(6 + runs.length * runBytes);
  let offset = writeU48(oldValue, firstSequence, 0);
  for (const { slot, below } of runs) offset = writeU48(oldValue, below, oldValue.writeUInt32BE(slot, offset));
  return [0, { code: pagingCode, revision: 0, found: false, oldValue }];
}

/** Undefined if this is the outcome of a write. */
export function pagingIn({ code, oldValue }: Outcome): Paging | undefined {
  if (code !== pagingCode || oldValue === undefined) return undefined;
  const runs: PageRun[] = [];
  for (let offset = 6; offset < oldValue.length; offset += runBytes)
    runs.push({ slot: oldValue.readUInt32BE(offset), below: oldValue.readUIntBE(offset + 4, 6) });
  return { firstSequence: oldValue.readUIntBE(0, 6), runs };
}
