/**
 * Finds a nats-server of the release that Ringraft follows. Debian's stable releases have older ones, so it is unpacked into
 * `.build` from the unstable suite of the machine's own apt source. That needs no root, and installs nothing.
 */
import { execFileSync } from 'node:child_process';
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
import { join, resolve } from 'node:path';

const minMinor = 15;
const unpackedPath = resolve('.build', 'recent-nats-server');
const aptRoot = '/etc/apt';

const run = (program: string, args: readonly string[], cwd?: string): string =>
  execFileSync(program, args, { cwd, encoding: 'utf8', stdio: 'pipe', timeout: 600_000 });

/** The address of the machine's Debian archive, from a source in either of apt's formats. */
function debianArchive(): string {
  const sourcesDirectory = join(aptRoot, 'sources.list.d');
  const files = [
    join(aptRoot, 'sources.list'),
    ...readdirSync(sourcesDirectory).map((name) => join(sourcesDirectory, name)),
  ];
  const text = files
    .filter((file) => /\.(list|sources)$/.test(file) && existsSync(file))
    .map((file) => readFileSync(file));
  const address = /^(?:URIs:|deb(?: +\[.*?\])?) +(\S+\/debian(?:\.list)?\/?)(?: |$)/m.exec(text.join('\n'))?.[1];
  if (address === undefined) throw new Error(`${aptRoot} names no Debian archive`);
  return address;
}

function unpack(): void {
  mkdirSync(resolve('.build'), { recursive: true });
  const workDirectory = mkdtempSync(`${unpackedPath}-`);
  try {
    const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';
    writeFileSync(join(workDirectory, 'unstable.list'), `deb [signed-by=${keyring}] ${debianArchive()} sid main\n`);
    mkdirSync(join(workDirectory, 'lists', 'partial'), { recursive: true });
    const aptSettings = {
      'Dir::Etc::SourceParts': workDirectory,
      'Dir::Etc::SourceList': '-',
      'Dir::State::Lists': join(workDirectory, 'lists'),
      'Dir::Cache': workDirectory,
      'Acquire::Languages': 'none',
    };
    const options = Object.entries(aptSettings).map(([name, value]) => `--option=${name}=${value}`);
    run('apt-get', [...options, '--error-on=any', 'update'], workDirectory);
    run('apt-get', [...options, 'download', 'nats-server'], workDirectory);
    const archive = readdirSync(workDirectory).find((name) => name.endsWith('.deb')) as string;
    run('dpkg-deb', ['--extract', archive, 'files'], workDirectory);
    renameSync(join(workDirectory, 'files', 'usr', 'sbin', 'nats-server'), unpackedPath);
  } finally {
    rmSync(workDirectory, { recursive: true, force: true });
  }
}

function checkVersion(path: string): string {
  const version = run(path, ['--version']).trim();
  const [, major, minor] = /v(\d+)\.(\d+)/.exec(version) ?? [];
  if (Number(major) > 2 || Number(minor) >= minMinor) return path;
  throw new Error(`${path} is older than 2.${minMinor}: ${version}`);
}

/** The program's path, or why the machine cannot get it. Throws if `RECENT_NATS_SERVER` names an unsuitable one. */
export function recentNatsServer(): { readonly path: string } | { readonly unavailableReason: string } {
  const configuredPath = process.env.RECENT_NATS_SERVER;
  if (configuredPath) return { path: checkVersion(configuredPath) };
  try {
    if (!existsSync(unpackedPath)) unpack();
    return { path: checkVersion(unpackedPath) };
  } catch (error) {
    const reason = (error as Error).message.trim().split('\n').at(-1);
    return {
      unavailableReason: `nats-server 2.${minMinor} is not available (${reason}): set RECENT_NATS_SERVER to its path`,
    };
  }
}
