/** Reads the logs of a local cluster's processes: the JSON lines of the nodes, and the text lines of the nats-servers. */
import { closeSync, existsSync, fstatSync, openSync, readdirSync, readSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { isRecord } from '../../base/index.js';
import { logPathOf } from './paths.js';

export type LocalLogEntry = {
  /** The node or nats-server that wrote the line. */
  readonly source: string;
  /** A line without a time, such as one of a stack trace, has that of the line before it. Null if there is none. */
  readonly timeMs: number | null;
  readonly level: string | null;
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
  /** The line as it is in the file. */
  readonly line: string;
};

type ParsedLine = Pick<LocalLogEntry, 'level' | 'message' | 'fields'> & { readonly timeMs: number };

const nodeLevels: Readonly<Record<string, string>> = { 20: 'debug', 30: 'info', 40: 'warn', 50: 'error' };
const natsLevels: Readonly<Record<string, string>> = {
  DBG: 'debug',
  INF: 'info',
  WRN: 'warn',
  ERR: 'error',
  FTL: 'fatal',
};

function parseNodeLine(line: string): ParsedLine | undefined {
  try {
    const record: unknown = JSON.parse(line);
    if (!isRecord(record)) return undefined;
    const { time, level, msg: message, node: _node, ...fields } = record;
    const timeMs = Date.parse(String(time));
    if (typeof message !== 'string' || Number.isNaN(timeMs)) return undefined;
    return { timeMs, level: nodeLevels[String(level)] ?? String(level), message, fields };
  } catch {
    return undefined;
  }
}

/** nats-server writes the local time. */
function parseNatsLine(line: string): ParsedLine | undefined {
  const [, date, time, level = '', message = ''] =
    /^\[\d+\] (\d{4}\/\d\d\/\d\d) ([\d:.]+) \[(\w+)\] (.*)/.exec(line) ?? [];
  if (date === undefined) return undefined;
  const timeMs = Date.parse(`${date.replaceAll('/', '-')}T${time}`);
  return { timeMs, level: natsLevels[level] ?? level, message, fields: {} };
}

/** The names of the processes that have written a log, including those that no longer run. */
export function logSourcesOf(stateDirectory: string): readonly string[] {
  const directory = dirname(logPathOf(stateDirectory, ''));
  const fileNames = existsSync(directory) ? readdirSync(directory) : [];
  return fileNames.flatMap((name) => (name.endsWith('.log') ? [basename(name, '.log')] : [])).sort();
}

const firstReadBytes = 64 * 1024;

function readRange(file: number, start: number, end: number): Buffer {
  const bytes = Buffer.alloc(end - start);
  return bytes.subarray(0, readSync(file, bytes, 0, bytes.length, start));
}

/** Reads one log as it grows. A line is returned only once it is complete. */
export class LocalLogReader {
  private offset = 0;
  private inode: number | undefined;
  private lastTimeMs: number | null = null;

  constructor(
    private readonly stateDirectory: string,
    private readonly source: string,
  ) {}

  /** Returns the lines since the previous call, but only the last `maxLines` of them. It reads little more than these. */
  read(maxLines = Number.POSITIVE_INFINITY): readonly LocalLogEntry[] {
    const path = logPathOf(this.stateDirectory, this.source);
    if (!existsSync(path)) return [];
    const file = openSync(path, 'r');
    try {
      const { size, ino } = fstatSync(file);
      // The file was truncated or replaced.
      if (size < this.offset || ino !== this.inode) this.offset = 0;
      this.inode = ino;
      for (let length = firstReadBytes; ; length *= 4) {
        const start = Math.max(this.offset, size - length);
        const bytes = readRange(file, start, size);
        const lines = bytes.toString().split('\n').slice(0, -1);
        // The first line may lack its beginning, so it must not be among those that are returned.
        if (start > this.offset && lines.length <= maxLines) continue;
        this.offset = start + bytes.lastIndexOf('\n') + 1;
        return lines.map((line) => this.entryOf(line)).slice(Math.max(0, lines.length - maxLines));
      }
    } finally {
      closeSync(file);
    }
  }

  private entryOf(line: string): LocalLogEntry {
    const parsed = line.startsWith('{') ? parseNodeLine(line) : parseNatsLine(line);
    this.lastTimeMs = parsed?.timeMs ?? this.lastTimeMs;
    return { source: this.source, timeMs: this.lastTimeMs, level: null, message: line, fields: {}, ...parsed, line };
  }
}
