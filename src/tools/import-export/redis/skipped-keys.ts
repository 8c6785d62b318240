/**
 * Reports the keys of a Redis dump that an import does not store: a count and examples per reason, and optionally a
 * full list in a file.
 */
import { isUtf8 } from 'node:buffer';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { RingraftError } from '../../../base/index.js';
import { formatCount, pluralize } from '../../../base/text/index.js';
import { escapeToOneLine } from '../../terminal/index.js';
import type { FileOutput } from '../files/atomic-file.js';
import { decompress } from '../files/input.js';
import type { ImportReporter } from '../record.js';
import { quotedKey } from '../record-errors.js';
import type { DumpKey } from './redis-dump.js';

const maxShownKeys = 20;
/**
 * The limit on distinct reasons in the report. Each skipped database is a reason of its own, and a dump can have any
 * number of databases.
 */
const maxReasons = 1000;

/** Matches the first line of a `--redis-left-out` file, or the start of that line if the key is very long. */
const firstLinePattern = /^\{"key(B64)?":"([^\n]{60000}|[^\n]*","database":\d+,"type":"[^"]*","reason":"\w+"\}\n)/;

/** Throws if the file has content other than the list of an earlier import. */
export async function refuseIfUnrelatedFile(path: string): Promise<void> {
  const stats = await stat(path).catch(() => undefined);
  if (stats?.isFile() !== true || stats.size === 0) return;
  const file = createReadStream(path);
  const start = await decompress(file).catch(() => undefined);
  file.destroy();
  if (start !== undefined && (start.head.length === 0 || firstLinePattern.test(start.head.toString('latin1')))) return;
  throw new RingraftError(
    'BAD_REQUEST',
    `--redis-left-out would overwrite ${path}, which has other content. Choose a new file`,
  );
}

export class SkippedRedisKeys {
  private readonly byReason = new Map<string, { count: number; readonly names: string[] }>();

  constructor(
    private readonly file: FileOutput | undefined,
    private readonly onSkipped: ImportReporter['onSkipped'],
  ) {}

  async add(dumpKey: DumpKey, reason: 'type' | 'database'): Promise<void> {
    const { key, database, type } = dumpKey;
    const specificReason =
      reason === 'type' ? `type ${type}` : `database ${database}, which --redis-database ${database} imports`;
    const isTracked = reason === 'type' || this.byReason.has(specificReason) || this.byReason.size < maxReasons;
    const reasonText = isTracked ? specificReason : 'further databases';
    const keys = this.byReason.get(reasonText) ?? { count: 0, names: [] };
    this.byReason.set(reasonText, keys);
    if (++keys.count <= maxShownKeys) keys.names.push(escapeToOneLine(quotedKey(key)));
    this.onSkipped?.(reason === 'type' ? `type ${type}` : 'another database', 1);
    await this.writeToFile(dumpKey, reason);
  }

  /** Writes a key to the file without counting it. */
  async writeToFile(
    { key, keyBytes, database, type }: DumpKey,
    reason: 'type' | 'database' | 'expired',
  ): Promise<void> {
    const name = isUtf8(key) ? { key: key.toString() } : { keyB64: key.toString('base64') };
    await this.file?.write(`${JSON.stringify({ ...name, keyBytes, database, type, reason })}\n`);
  }

  notes(): readonly string[] {
    return [...this.byReason].map(([reasonText, { count, names }]) => {
      const hint = this.file === undefined ? ' (--redis-left-out FILE lists all)' : '';
      const moreText = count > names.length ? ` and ${formatCount(count - names.length)} more${hint}` : '';
      return `skipped ${pluralize(count, 'key')} of ${reasonText}\n  ${names.join(', ')}${moreText}`;
    });
  }
}
