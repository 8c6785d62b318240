/**
 * Follows the nodes' logs: leader changes, readiness, and lines that no node should log.
 *
 * Times are the nodes' own (`Date.now()` of this machine), so they are comparable with those of this process.
 */
import type { NodeProcess } from '../../../support/cluster.js';

export type LoggedLeadership = {
  readonly node: string;
  readonly shardId: number;
  readonly term: number;
  readonly atMs: number;
};

type LogLine = {
  readonly level: number;
  readonly time: string;
  readonly msg: string;
  readonly shardId?: number;
  readonly term?: number;
  readonly error?: string;
};

/** A log line may arrive this much later than its event shows in the node's status. */
export const logDelayMs = 200;

const warningLevel = 40;
const errorLevel = 50;
const keptLines = 200;
/** Errors that are caused by the shared machine. They count as warnings. */
const machineErrorMessages = new Set([
  'the disk is unresponsive: transferring leaderships to other nodes; check the disk',
]);

export class NodeLogs {
  /** Every leadership that began, in the order in which the lines arrived. */
  readonly leaderships: LoggedLeadership[] = [];
  /** The number of warnings, by message. */
  readonly warnings = new Map<string, number>();
  /** Every leadership that ended while its node kept running. The term is the one that the node is in afterwards. */
  readonly endedLeaderships: LoggedLeadership[] = [];

  constructor(
    /** Called with every line of level error, and with any output that is not a log line. */
    private readonly onError: (node: string, line: string) => void,
  ) {}

  /** Follows a process until it exits. `onServing` is called when it logs that it serves. */
  follow(node: string, { child }: NodeProcess, onServing: () => void): void {
    for (const stream of [child.stdout, child.stderr]) {
      let partialLine = '';
      stream?.on('data', (bytes: Buffer) => {
        const lines = (partialLine + bytes.toString()).split('\n');
        partialLine = lines.pop() ?? '';
        for (const line of lines) this.handleLine(node, line, onServing);
      });
    }
  }

  private countWarning({ msg, error }: LogLine): void {
    const message = error === undefined ? msg : `${msg} (${error})`;
    this.warnings.set(message, (this.warnings.get(message) ?? 0) + 1);
  }

  private handleLine(node: string, text: string, onServing: () => void): void {
    if (text.trim() === '') return;
    const line = parseLogLine(text);
    if (line === undefined || (line.level >= errorLevel && !machineErrorMessages.has(line.msg)))
      this.onError(node, text);
    else if (line.level >= warningLevel) this.countWarning(line);
    else if (line.msg === 'serving') onServing();
    else if (line.msg === 'no longer leader') this.endedLeaderships.push(leadershipOf(node, line));
    else if (line.msg === 'became leader') this.leaderships.push(leadershipOf(node, line));
  }
}

const leadershipOf = (node: string, { shardId = 0, term = 0, time }: LogLine): LoggedLeadership => ({
  node,
  shardId,
  term,
  atMs: Date.parse(time),
});

function parseLogLine(text: string): LogLine | undefined {
  try {
    return JSON.parse(text) as LogLine;
  } catch {
    return undefined;
  }
}

/**
 * The fixture keeps every log line, which costs memory in a long run. Only the last lines are needed to explain an
 * exit.
 */
export function lastLines({ log }: NodeProcess): string {
  return log.join('').split('\n').slice(-keptLines).join('\n').slice(-4000);
}
