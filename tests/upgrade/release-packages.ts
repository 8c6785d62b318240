/**
 * Fills the `node_modules` of a release with the packages of its lock file that its programs need. Nearly all of them are
 * installed in this checkout already, and are linked from there. npm fetches the others.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFileSync, existsSync, linkSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { promisify } from 'node:util';
import { messageOf, packageRoot } from '../../src/base/index.js';
import { withExtraCertificates } from '../support/extra-certificates.js';

const maxOutputBytes = 64 << 20;

/** Returns the command's standard output. */
export async function run(directory: string, command: string, args: readonly string[]): Promise<string> {
  try {
    const options = { cwd: directory, env: withExtraCertificates(process.env), maxBuffer: maxOutputBytes };
    return (await promisify(execFile)(command, args, options)).stdout;
  } catch (error) {
    throw new Error(`${messageOf(error)}\n${(error as { stdout?: string }).stdout ?? ''}`, { cause: error });
  }
}

type LockedPackage = {
  readonly path: string;
  readonly name: string;
  readonly version: string;
  readonly integrity: string;
  readonly os?: readonly string[];
  readonly cpu?: readonly string[];
  readonly dependencies?: Dependencies;
  readonly devDependencies?: Dependencies;
  readonly optionalDependencies?: Dependencies;
};

type Dependencies = Readonly<Record<string, string>>;

/** Test tools, compilers and the S3 client have most of the files of `node_modules`. */
const unusedPackages =
  /^@(aws-sdk|biomejs|microsoft|smithy|types)\/|^(ava|echarts|fast-check|knip|playwright-core|tap|typescript)$/;

function lockedPackages(root: string): readonly LockedPackage[] {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  // An entry has a name of its own only if it is installed under an alias.
  return Object.keys(packages)
    .map((path): LockedPackage => ({ path, name: path.split('node_modules/').at(-1), ...packages[path] }))
    .filter(({ os }) => os?.includes(process.platform) ?? true)
    .filter(({ cpu }) => cpu?.includes(process.arch) ?? true);
}

/** Follows the dependencies from the lock file's entry '', which describes the release itself. */
function neededPackages(root: string): readonly LockedPackage[] {
  const byPath = new Map(lockedPackages(root).map((lockedPackage) => [lockedPackage.path, lockedPackage]));
  const resolve = (from: string, name: string): LockedPackage | undefined =>
    byPath.get(posix.join(from, 'node_modules', name)) ??
    (from === '.' ? undefined : resolve(posix.dirname(from), name));
  const needed = new Set([byPath.get('') as LockedPackage]);
  for (const { path, dependencies, devDependencies, optionalDependencies } of needed) {
    for (const name of Object.keys({ ...dependencies, ...devDependencies, ...optionalDependencies })) {
      const dependency = unusedPackages.test(name) ? undefined : resolve(path, name);
      if (dependency !== undefined) needed.add(dependency);
    }
  }
  return [...needed].slice(1);
}

/** A hard link keeps the file when this checkout later installs another version. */
function linkFile(source: string, target: string): void {
  try {
    linkSync(source, target);
  } catch {
    // The file system has no hard links, or node_modules is a mount of its own.
    copyFileSync(source, target);
  }
}

function linkPackage(source: string, target: string): void {
  mkdirSync(target, { recursive: true });
  for (const entry of readdirSync(source, { withFileTypes: true })) {
    if (entry.name === 'node_modules') continue;
    // The builder patches native code in place, which must not reach this checkout.
    const install = entry.isDirectory() ? linkPackage : entry.name.endsWith('.node') ? copyFileSync : linkFile;
    install(join(source, entry.name), join(target, entry.name));
  }
}

async function fetchPackages(directory: string, packages: readonly LockedPackage[]): Promise<void> {
  const specs = new Set(packages.map(({ name, version }) => `${name}@${version}`));
  await run(directory, 'npm', ['pack', '--ignore-scripts', '--prefer-offline', '--silent', ...specs]);
  const integrityOf = (bytes: Buffer) => `sha512-${createHash('sha512').update(bytes).digest('base64')}`;
  const names = readdirSync(directory).filter((name) => name.endsWith('.tgz'));
  const archives = new Map(names.map((name) => [integrityOf(readFileSync(join(directory, name))), name]));
  for (const { path, name, version, integrity } of packages) {
    const archive = archives.get(integrity);
    if (archive === undefined) throw new Error(`${name}@${version} does not have the checksum of the lock file`);
    mkdirSync(join(directory, path), { recursive: true });
    await run(directory, 'tar', ['-xzf', archive, '-C', path, '--strip-components=1']);
  }
}

export async function installPackages(directory: string): Promise<void> {
  const root = packageRoot();
  const pathByIntegrity = new Map(lockedPackages(root).map(({ integrity, path }) => [integrity, join(root, path)]));
  const missingPackages: LockedPackage[] = [];
  for (const lockedPackage of neededPackages(directory)) {
    const source = pathByIntegrity.get(lockedPackage.integrity);
    if (source === undefined) missingPackages.push(lockedPackage);
    // npm leaves out an optional package that does not suit this machine.
    else if (existsSync(source)) linkPackage(source, join(directory, lockedPackage.path));
  }
  if (missingPackages.length > 0) await fetchPackages(directory, missingPackages);
}
