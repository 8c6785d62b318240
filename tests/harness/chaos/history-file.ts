/** Reads a run's history file back, to check it again or to draw other charts. */
import { createReadStream } from 'node:fs';
import { createInterface } from 'node:readline';
import { messageOf, RingraftError } from '../../../src/base/index.js';
import type { Fault, FaultFacts } from './availability.js';
import {
  isCallOfLock,
  isHearing,
  isLocking,
  type LockOperation,
  type Operation,
  type ReceivedWatchEvent,
} from './operation.js';

export type RecordedHistory = {
  readonly seed: number;
  readonly hosts: readonly string[];
  readonly shards: readonly number[];
  readonly operations: readonly Operation[];
  /** The events that watchers received. */
  readonly heard: readonly ReceivedWatchEvent[];
  /** The lock holds and the accesses to the guarded resources. */
  readonly held: readonly LockOperation[];
  readonly faults: readonly Fault[];
};

type FaultLine = Omit<FaultFacts, 'kind'> & {
  readonly fault: string;
  readonly from: number;
  readonly to: number | null;
};

/** Rejects with BAD_REQUEST if a line is not a JSON object (naming the line), or if the header line is missing. */
export async function readHistoryFile(path: string): Promise<RecordedHistory> {
  const operations: Operation[] = [];
  const heard: ReceivedWatchEvent[] = [];
  const held: LockOperation[] = [];
  const faults: Fault[] = [];
  let head: Pick<RecordedHistory, 'seed' | 'hosts' | 'shards'> | undefined;
  let number = 0;
  for await (const text of createInterface({ input: createReadStream(path), crlfDelay: Number.POSITIVE_INFINITY })) {
    number++;
    const line = parsed(text, number);
    if ('run' in line) head = line as unknown as RecordedHistory;
    else if ('fault' in line) faults.push(faultOf(line as FaultLine));
    else if ('workload' in line && 'call' in line) {
      const operation = line as unknown as Operation;
      if (isHearing(operation)) heard.push(operation);
      else if (isLocking(operation) && !isCallOfLock(operation)) held.push(operation);
      else operations.push(operation);
    }
  }
  if (head === undefined) throw new RingraftError('BAD_REQUEST', `${path} does not begin with the line of a run`);
  const { seed, hosts, shards } = head;
  return { seed, hosts, shards, operations, heard, held, faults };
}

function parsed(text: string, number: number): object {
  try {
    const line: unknown = JSON.parse(text);
    if (typeof line === 'object' && line !== null) return line;
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `line ${number} is not JSON: ${messageOf(cause)}`, { cause });
  }
  throw new RingraftError('BAD_REQUEST', `line ${number} is not an object`);
}

const faultOf = ({ fault: kind, description, sides, from, to }: FaultLine): Fault => ({
  kind,
  description,
  sides,
  fromMs: from,
  toMs: to ?? Number.POSITIVE_INFINITY,
});
