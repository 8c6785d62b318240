/** What a soak run records. Each record is appended to a file at once, so that the verdict can be computed from it again. */
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Each figure is taken from several readings, because garbage collections and compactions make single ones vary. */
export type ProcessSample = {
  readonly pid: number;
  /** The highest reading. */
  readonly residentBytes: number;
  /** The highest reading. */
  readonly openFiles: number;
  /** The lowest reading. The archiver does not report its heap. */
  readonly heapBytes?: number;
  /** The highest reading of a node's data directory. */
  readonly diskBytes?: number;
  /** The fewest shards that a node led at a reading. */
  readonly ledShards?: number;
};

/** How many of the applications' calls ended with `ok`, and how many with each error, such as `reads: TIMEOUT`. */
export type Outcomes = Record<'outsideFaults' | 'duringFaults', Record<string, number>>;

export const emptyOutcomes = (): Outcomes => ({ outsideFaults: {}, duringFaults: {} });

export type SoakSample = {
  readonly type: 'sample';
  /** The time since the load began, at the end of the sample's interval. */
  readonly minute: number;
  /** By name. A process is missing if it could not be read. */
  readonly processes: Readonly<Record<string, ProcessSample>>;
  /** The sessions in all shards, and how many of the previous count are gone. Null if they could not be read. */
  readonly sessions: { readonly count: number; readonly expired: number } | null;
  /** Of the long-lived client's calls outside of faults. Null if there were too few. */
  readonly p99Ms: number | null;
  /** How often each kind of work succeeded in the interval. */
  readonly progress: Readonly<Record<string, number>>;
  /** Older samples lack this, and count the large writes among `writes`. */
  readonly outcomes?: Outcomes;
};

export type SoakRound = {
  readonly type: 'round';
  /** The time at which the round ended. */
  readonly minute: number;
  /** The kind of the round's fault, or null if none was seen to take effect. */
  readonly fault: string | null;
  readonly checkedOperations: number;
};

type SoakProblem = { readonly type: 'problem'; readonly minute: number; readonly text: string };

export type SoakRecord =
  | SoakSample
  | SoakRound
  | SoakProblem
  /** The run has lasted its time, and has made its final checks. */
  | { readonly type: 'end'; readonly minute: number };

const pathIn = (directory: string): string => join(directory, 'samples.ndjson');

export const appendRecord = (directory: string, record: SoakRecord): void =>
  appendFileSync(pathIn(directory), `${JSON.stringify(record)}\n`);

export const readRecords = (directory: string): readonly SoakRecord[] =>
  readFileSync(pathIn(directory), 'utf8')
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line));
