/** Reads a run's history file back, to check it again or to draw other charts. */
import { createReadStream } from 'node:fs';
import { createInterface } from 'node:readline';
import { messageOf, RingraftError } from '../../../src/base/index.js';
import type { RecordedOperation } from '../../../src/tools/checker/index.js';
import type { FaultInfo, TimedFault } from './availability.js';
import {
  isLockOperation,
  isLockRequest,
  isWatchEvent,
  type LockOperation,
  type ReceivedWatchEvent,
} from './operation-kinds.js';

export type RecordedHistory = {
  readonly seed: number;
  readonly hosts: readonly string[];
  readonly shards: readonly number[];
  readonly operations: readonly RecordedOperation[];
  /** The events that watchers received. */
  readonly watchEvents: readonly ReceivedWatchEvent[];
  /** The lock holds and the accesses to the guarded resources. */
  readonly lockOperations: readonly LockOperation[];
  readonly faults: readonly TimedFault[];
};

type FaultLine = Omit<FaultInfo, 'kind'> & {
  readonly fault: string;
  readonly from: number;
  readonly to: number | null;
};

/** Rejects with BAD_REQUEST if a line is not a JSON object (naming the line), or if the header line is missing. */
export async function readHistoryFile(path: string): Promise<RecordedHistory> {
  const operations: RecordedOperation[] = [];
  const watchEvents: ReceivedWatchEvent[] = [];
  const lockOperations: LockOperation[] = [];
  const faults: TimedFault[] = [];
  let header: Pick<RecordedHistory, 'seed' | 'hosts' | 'shards'> | undefined;
  let lineNumber = 0;
  for await (const text of createInterface({ input: createReadStream(path), crlfDelay: Number.POSITIVE_INFINITY })) {
    lineNumber++;
    const line = parseLine(text, lineNumber);
    if ('run' in line) header = line as unknown as RecordedHistory;
    else if ('fault' in line) faults.push(faultOf(line as FaultLine));
    else if ('workload' in line && 'call' in line) {
      const operation = line as unknown as RecordedOperation;
      if (isWatchEvent(operation)) watchEvents.push(operation);
      else if (isLockOperation(operation) && !isLockRequest(operation)) lockOperations.push(operation);
      else operations.push(operation);
    }
  }
  if (header === undefined) throw new RingraftError('BAD_REQUEST', `${path} does not begin with the line of a run`);
  const { seed, hosts, shards } = header;
  return { seed, hosts, shards, operations, watchEvents, lockOperations, faults };
}

function parseLine(text: string, lineNumber: number): object {
  try {
    const line: unknown = JSON.parse(text);
    if (typeof line === 'object' && line !== null) return line;
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `line ${lineNumber} is not JSON: ${messageOf(cause)}`, { cause });
  }
  throw new RingraftError('BAD_REQUEST', `line ${lineNumber} is not an object`);
}

const faultOf = ({ fault: kind, description, sides, from, to }: FaultLine): TimedFault => ({
  kind,
  description,
  sides,
  fromMs: from,
  toMs: to ?? Number.POSITIVE_INFINITY,
});
