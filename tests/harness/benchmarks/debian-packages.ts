/**
 * Downloads programs from a newer Debian release than this machine's and unpacks them into a cache in this checkout.
 * Nothing is installed, and the machine's apt lists are unchanged. apt verifies signatures and checksums as usual.
 */
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { packageRoot, RingraftError } from '../../../src/base/index.js';
import { sourcesOfRelease } from './debian-sources.js';

/** Debian 13. */
const release = 'trixie';
const cacheDirectory = join(packageRoot(), '.build', 'compare', release);
const aptDirectory = '/etc/apt';

function machineRelease(): string | undefined {
  if (!existsSync('/etc/os-release')) return undefined;
  const text = readFileSync('/etc/os-release', 'utf8');
  return /^ID=debian$/m.test(text) ? /^VERSION_CODENAME=(\w+)$/m.exec(text)?.[1] : undefined;
}

function releaseSources(): string {
  const currentRelease = machineRelease();
  if (currentRelease === undefined) return '';
  const directory = join(aptDirectory, 'sources.list.d');
  const paths = [
    join(aptDirectory, 'sources.list'),
    ...(existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : []),
  ].filter((path) => /\.(list|sources)$/.test(path) && existsSync(path));
  const files = paths.map((name) => ({ name, text: readFileSync(name, 'utf8') }));
  return sourcesOfRelease(files, currentRelease, release);
}

/**
 * apt reads these after the machine's own settings, such as its proxy. The machine's update hooks are cleared because
 * they act on the machine's lists.
 */
const aptConfigFor = (directory: string): string => `#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
APT::Update::Error-Mode "any";
APT::Default-Release "";
APT::Get::AllowUnauthenticated "false";
Acquire::AllowInsecureRepositories "false";
Acquire::AllowWeakRepositories "false";
Acquire::AllowDowngradeToInsecureRepositories "false";
Acquire::Languages "none";
Acquire::Retries "1";
Acquire::http::Timeout "20";
Acquire::https::Timeout "20";
Dir::Cache "${directory}/cache";
Dir::State::Lists "${directory}/lists";
Dir::Etc::SourceList "${directory}/debian.sources";
Dir::Etc::SourceParts "/dev/null";
Dir::Etc::Preferences "/dev/null";
Dir::Etc::PreferencesParts "/dev/null";
`;

function run(command: string, args: readonly string[], directory: string): void {
  const { status, stderr, error } = spawnSync(command, args, { cwd: directory, encoding: 'utf8', stdio: 'pipe' });
  if (status === 0) return;
  // apt prints many irrelevant warnings. The first error is the cause.
  const cause = error?.message ?? stderr.split('\n').find((line) => line.startsWith('E: ')) ?? stderr;
  throw new RingraftError('UNREACHABLE', `${command} failed: ${cause.trim()}`);
}

function download(names: readonly string[], sourcesText: string): void {
  mkdirSync(cacheDirectory, { recursive: true });
  const directory = mkdtempSync(join(cacheDirectory, 'download-'));
  try {
    for (const name of ['cache/archives/partial', 'lists/partial'])
      mkdirSync(join(directory, name), { recursive: true });
    writeFileSync(join(directory, 'debian.sources'), sourcesText);
    const configPath = join(directory, 'apt.conf');
    writeFileSync(configPath, aptConfigFor(directory));
    run('apt-get', ['-c', configPath, '-q', 'update'], directory);
    run('apt-get', ['-c', configPath, '-q', 'download', ...names], directory);
    for (const name of names) {
      const file = readdirSync(directory).find((fileName) => fileName.startsWith(`${name}_`)) ?? name;
      run('dpkg', ['-x', file, name], directory);
      rmSync(join(cacheDirectory, name), { recursive: true, force: true });
      renameSync(join(directory, name), join(cacheDirectory, name));
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Returns the directory in which each package is unpacked. Cached packages are not downloaded again. */
export function fetchPackages(names: readonly string[], log: (text: string) => void): readonly string[] {
  const missingNames = names.filter((name) => !existsSync(join(cacheDirectory, name)));
  if (missingNames.length > 0) {
    const sourcesText = releaseSources();
    if (sourcesText === '') throw new RingraftError('UNREACHABLE', `this machine takes no packages from Debian`);
    log(`fetching ${missingNames.join(' and ')} of Debian ${release} (${cacheDirectory})`);
    download(missingNames, sourcesText);
  }
  return names.map((name) => join(cacheDirectory, name));
}
