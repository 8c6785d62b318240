import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export const gitIgnoreFile = '.gitignore';

/**
 * Creates the directory if necessary, and makes git ignore what kvctl writes there. An empty directory is ignored as a whole. Any other may
 * hold the user's own files, even be a project's root, so only the `patterns` that its `.gitignore` lacks are added.
 */
export function keepOutOfGit(directory: string, patterns: readonly string[]): void {
  mkdirSync(directory, { recursive: true });
  const path = join(directory, gitIgnoreFile);
  const text = existsSync(path) ? readFileSync(path, 'utf8') : undefined;
  const lines = text?.split(/\r?\n/) ?? [];
  if (lines.includes('*')) return;
  const selfPatterns = text === undefined ? [`/${gitIgnoreFile}`] : [];
  const desiredPatterns = readdirSync(directory).length === 0 ? ['*'] : [...selfPatterns, ...patterns];
  const missingPatterns = desiredPatterns.filter((pattern) => !lines.includes(pattern));
  if (missingPatterns.length === 0) return;
  const separator = text === undefined || text.endsWith('\n') ? '' : '\n';
  appendFileSync(
    path,
    `${separator}# Written by kvctl: state and keys do not belong in a repository.\n${missingPatterns.join('\n')}\n`,
  );
}
