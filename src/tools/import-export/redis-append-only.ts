/**
 * Recognizes the append-only files (AOF) of Redis and Valkey, in order to refuse them. They are logs of commands, and only
 * the server can replay those exactly. Up to Redis 6 the log is one file, which may begin with a snapshot. From Redis 7 on
 * it is a directory with a manifest, a base file and incremental files.
 */
import { readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { RingraftError } from '../../base/index.js';

const howToDump =
  'Import a dump instead: `redis-cli --rdb dump.rdb` gets one from the running server. ' +
  'If the server is gone, start `redis-server --appendonly yes` on a copy of its data directory first';

export const appendOnlyRefusal = (what: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `cannot import ${what}. kvctl does not replay Redis commands. ${howToDump}`);

/**
 * Tests only the first byte, because a crash may have truncated the command. A line with `#` is an annotation, such as
 * a timestamp.
 */
export const beginsWithCommand = (bytes: Buffer): boolean => /^[*#]/.test(bytes.toString('latin1', 0, 1));

const commandLog = /^(#TS:\d+\r\n)*(#TS:\d+\r\n$|\*\d+\r\n\$\d+\r\n)/;
const manifest = /^(#.*\n)*file .+ seq \d+ type [bhi]\b/;
const maxHeadBytes = 4096;

/** Throws if the content is a log of commands or a manifest. */
export function refuseAppendOnlyContent(head: Buffer): void {
  const text = head.toString('latin1', 0, maxHeadBytes);
  if (commandLog.test(text)) throw appendOnlyRefusal('an append-only file, or another file of Redis commands');
  if (manifest.test(text)) throw appendOnlyRefusal('the manifest of a multi-part append-only file');
}

const partName = /^(.+)\.\d+\.(base\.rdb|base\.aof|incr\.aof)(\.gz)?$/;

/** Throws if the path is the directory of a multi-part append-only file, or a part that does not hold all its data. */
export async function refuseAppendOnlyPath(path: string | undefined): Promise<void> {
  if (path === undefined || path === '-') return;
  // A path that cannot be listed is either not a directory, or fails with its own error when it is read.
  const namesIn = (directory: string): Promise<readonly string[]> => readdir(directory).catch(() => []);
  if ((await namesIn(path)).some((name) => partName.test(name))) {
    throw appendOnlyRefusal('the directory of a multi-part append-only file');
  }
  const file = await realpath(path).catch(() => path);
  // An upgrade from Redis 6 makes the old file the base, under its old name.
  const [, stem = basename(file), kind] = partName.exec(basename(file)) ?? [];
  if (kind === 'incr.aof') throw appendOnlyRefusal('an incremental part of an append-only file');
  if (kind === undefined && !stem.endsWith('.aof')) return;
  for (const name of await namesIn(dirname(file))) {
    const [, itsStem, itsKind] = partName.exec(name) ?? [];
    if (itsStem !== stem || itsKind !== 'incr.aof') continue;
    const found = await stat(join(dirname(file), name)).catch(() => undefined);
    if (found?.size !== 0)
      throw appendOnlyRefusal(`the base of an append-only file, because ${name} has later commands`);
  }
}
