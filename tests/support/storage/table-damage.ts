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

/** Bytes from `offset` on become zeros, or have one bit flipped. */
export function corruptFile(path: string, offset: number, zeroCount = 0): void {
  const bytes = readFileSync(path);
  if (zeroCount > 0) bytes.fill(0, offset, offset + zeroCount);
  else bytes[offset] = (bytes[offset] as number) ^ 0x10;
  writeFileSync(path, bytes);
}

export function swapTables(firstPath: string, secondPath: string): void {
  renameSync(firstPath, `${firstPath}.x`);
  renameSync(secondPath, firstPath);
  renameSync(`${firstPath}.x`, secondPath);
}
