/**
 * Reports the keys of a Redis dump that an import does not store: a count and examples per reason, and optionally a
 * full list in a file.
 */
import { isUtf8 } from 'node:buffer';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { RingraftError } from '../../base/index.js';
import { counted, formatCount } from '../../base/text/index.js';
import { inOneLine } from '../terminal/index.js';
import type { Output } from './atomic-file.js';
import { unpacked } from './input.js';
import type { Reports } from './record.js';
import type { DumpKey } from './redis-dump.js';

const maxShownKeys = 20;
/**
 * The limit on distinct reasons in the report. Each skipped database is a reason of its own, and a dump can have any
 * number of databases.
 */
const maxReasons = 1000;
const maxShownKeyBytes = 100;

const shown = (key: Buffer): string =>
  inOneLine(JSON.stringify(key.toString('utf8', 0, maxShownKeyBytes))) + (key.length > maxShownKeyBytes ? '...' : '');

/** Matches the first line of a `--redis-left-out` file, or the start of that line if the key is very long. */
const firstListed = /^\{"key(B64)?":"([^\n]{60000}|[^\n]*","database":\d+,"type":"[^"]*","reason":"\w+"\}\n)/;

/** Throws if the file has content other than the list of an earlier import. */
export async function refuseToOverwrite(path: string): Promise<void> {
  const found = await stat(path).catch(() => undefined);
  if (found?.isFile() !== true || found.size === 0) return;
  const file = createReadStream(path);
  const start = await unpacked(file).catch(() => undefined);
  file.destroy();
  if (start !== undefined && (start.head.length === 0 || firstListed.test(start.head.toString('latin1')))) return;
  throw new RingraftError(
    'BAD_REQUEST',
    `--redis-left-out would overwrite ${path}, which has other content. Choose a new file`,
  );
}

export class LeftOut {
  private readonly byReason = new Map<string, { count: number; readonly names: string[] }>();

  constructor(
    private readonly file: Output | undefined,
    private readonly onLeftOut: Reports['onLeftOut'],
  ) {}

  async add(found: DumpKey, reason: 'type' | 'database'): Promise<void> {
    const { key, database, type } = found;
    const named =
      reason === 'type' ? `type ${type}` : `database ${database}, which --redis-database ${database} imports`;
    const isNamed = reason === 'type' || this.byReason.has(named) || this.byReason.size < maxReasons;
    const why = isNamed ? named : 'further databases';
    const keys = this.byReason.get(why) ?? { count: 0, names: [] };
    this.byReason.set(why, keys);
    if (++keys.count <= maxShownKeys) keys.names.push(shown(key));
    this.onLeftOut?.(reason === 'type' ? `type ${type}` : 'another database', 1);
    await this.list(found, reason);
  }

  /** Writes a key to the file without counting it. */
  async list({ key, keyBytes, database, type }: DumpKey, reason: 'type' | 'database' | 'expired'): Promise<void> {
    const name = isUtf8(key) ? { key: key.toString() } : { keyB64: key.toString('base64') };
    await this.file?.write(`${JSON.stringify({ ...name, keyBytes, database, type, reason })}\n`);
  }

  notes(): readonly string[] {
    return [...this.byReason].map(([why, { count, names }]) => {
      const hint = this.file === undefined ? ' (--redis-left-out FILE lists all)' : '';
      const more = count > names.length ? ` and ${formatCount(count - names.length)} more${hint}` : '';
      return `skipped ${counted(count, 'key')} of ${why}\n  ${names.join(', ')}${more}`;
    });
  }
}
