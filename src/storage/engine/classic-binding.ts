/**
 * Loads LevelDB's native code from `dist/leveldb`. `classic-level` is not a dependency of the package, because it has an install script,
 * and pnpm fails an installation whose scripts the user has not approved.
 */
import { join } from 'node:path';
import { messageOf, packageRoot, RingraftError } from '../../base/index.js';
import { withUnpackedBuilds } from './packed-builds.js';

/** Rejects with CONFIG where the native code does not load. */
export async function loadClassicLevel(): Promise<typeof import('classic-level')> {
  try {
    // The `classic-level` package reads this environment variable.
    process.env.CLASSIC_LEVEL_PREBUILD ??= withUnpackedBuilds(join(packageRoot(), 'dist', 'leveldb'));
    // In a bundle, a CommonJS module that is loaded on demand has only a default export.
    return (await import('classic-level')).default;
  } catch (cause) {
    const remedy =
      'Compile it with `npm install classic-level@3`, and set CLASSIC_LEVEL_PREBUILD to the directory of that package';
    throw new RingraftError('CONFIG', `cannot load LevelDB: ${messageOf(cause).trim()}. ${remedy}`, { cause });
  }
}
