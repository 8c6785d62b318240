/**
 * Recognizes the append-only files (AOF) of Redis and Valkey, in order to refuse them. They are logs of commands, and only
 * the server can replay those exactly. Up to Redis 6 the log is one file, which may begin with a snapshot. From Redis 7 on
 * it is a directory with a manifest, a base file and incremental files.
 */
import { readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { RingraftError } from '../../../base/index.js';

const dumpAdvice =
  'Import a dump instead: `redis-cli --rdb dump.rdb` gets one from the running server. ' +
  'If the server is gone, start `redis-server --appendonly yes` on a copy of its data directory first';

export const appendOnlyRefusal = (subject: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `cannot import ${subject}. kvctl does not replay Redis commands. ${dumpAdvice}`);

/**
 * Tests only the first byte, because a crash may have truncated the command. A line with `#` is an annotation, such as
 * a timestamp.
 */
export const beginsWithCommand = (bytes: Buffer): boolean => /^[*#]/.test(bytes.toString('latin1', 0, 1));

const commandLogPattern = /^(#TS:\d+\r\n)*(#TS:\d+\r\n$|\*\d+\r\n\$\d+\r\n)/;
const manifestPattern = /^(#.*\n)*file .+ seq \d+ type [bhi]\b/;
const maxHeadBytes = 4096;

/** Throws if the content is a log of commands or a manifest. */
export function refuseAppendOnlyContent(head: Buffer): void {
  const text = head.toString('latin1', 0, maxHeadBytes);
  if (commandLogPattern.test(text)) throw appendOnlyRefusal('an append-only file, or another file of Redis commands');
  if (manifestPattern.test(text)) throw appendOnlyRefusal('the manifest of a multi-part append-only file');
}

const partNamePattern = /^(.+)\.\d+\.(base\.rdb|base\.aof|incr\.aof)(\.gz)?$/;

/** Throws if the path is the directory of a multi-part append-only file, or a part that does not hold all its data. */
export async function refuseAppendOnlyPath(path: string | undefined): Promise<void> {
  if (path === undefined || path === '-') return;
  // A path that cannot be listed is either not a directory, or fails with its own error when it is read.
  const namesIn = (directory: string): Promise<readonly string[]> => readdir(directory).catch(() => []);
  if ((await namesIn(path)).some((name) => partNamePattern.test(name))) {
    throw appendOnlyRefusal('the directory of a multi-part append-only file');
  }
  const file = await realpath(path).catch(() => path);
  // An upgrade from Redis 6 makes the old file the base, under its old name.
  const [, stem = basename(file), kind] = partNamePattern.exec(basename(file)) ?? [];
  if (kind === 'incr.aof') throw appendOnlyRefusal('an incremental part of an append-only file');
  if (kind === undefined && !stem.endsWith('.aof')) return;
  for (const name of await namesIn(dirname(file))) {
    const [, siblingStem, siblingKind] = partNamePattern.exec(name) ?? [];
    if (siblingStem !== stem || siblingKind !== 'incr.aof') continue;
    const stats = await stat(join(dirname(file), name)).catch(() => undefined);
    if (stats?.size !== 0)
      throw appendOnlyRefusal(`the base of an append-only file, because ${name} has later commands`);
  }
}
