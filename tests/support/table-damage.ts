/** Corrupts the table files of a real engine that is closed. */
import { readdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The engine's table files, the oldest first. */
export const tablesIn = (directory: string): readonly string[] =>
  readdirSync(directory)
    .filter((name) => /\.(sst|ldb)$/.test(name))
    .sort()
    .map((name) => join(directory, name));

export const removeTable = (path: string): void => rmSync(path);
export const truncateTable = (path: string, bytes: number): void => truncateSync(path, bytes);

/** Bytes from `at` on become zeros, or have one bit flipped. */
export function bend(path: string, at: number, zeros = 0): void {
  const bytes = readFileSync(path);
  if (zeros > 0) bytes.fill(0, at, at + zeros);
  else bytes[at] = (bytes[at] as number) ^ 0x10;
  writeFileSync(path, bytes);
}

export function exchangeTables(one: string, other: string): void {
  renameSync(one, `${one}.x`);
  renameSync(other, one);
  renameSync(`${one}.x`, other);
}
