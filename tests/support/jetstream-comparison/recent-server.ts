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
const unpacked = resolve('.build', 'recent-nats-server');
const aptRoot = '/etc/apt';

const run = (program: string, args: readonly string[], cwd?: string): string =>
  execFileSync(program, args, { cwd, encoding: 'utf8', stdio: 'pipe', timeout: 600_000 });

/** The address of the machine's Debian archive, from a source in either of apt's formats. */
function debianArchive(): string {
  const parts = join(aptRoot, 'sources.list.d');
  const files = [join(aptRoot, 'sources.list'), ...readdirSync(parts).map((name) => join(parts, name))];
  const text = files
    .filter((file) => /\.(list|sources)$/.test(file) && existsSync(file))
    .map((file) => readFileSync(file));
  const address = /^(?:URIs:|deb(?: +\[.*?\])?) +(\S+\/debian(?:\.list)?\/?)(?: |$)/m.exec(text.join('\n'))?.[1];
  if (address === undefined) throw new Error(`${aptRoot} names no Debian archive`);
  return address;
}

function unpack(): void {
  mkdirSync(resolve('.build'), { recursive: true });
  const work = mkdtempSync(`${unpacked}-`);
  try {
    const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';
    writeFileSync(join(work, 'unstable.list'), `deb [signed-by=${keyring}] ${debianArchive()} sid main\n`);
    mkdirSync(join(work, 'lists', 'partial'), { recursive: true });
    const own = {
      'Dir::Etc::SourceParts': work,
      'Dir::Etc::SourceList': '-',
      'Dir::State::Lists': join(work, 'lists'),
      'Dir::Cache': work,
      'Acquire::Languages': 'none',
    };
    const options = Object.entries(own).map(([name, value]) => `--option=${name}=${value}`);
    run('apt-get', [...options, '--error-on=any', 'update'], work);
    run('apt-get', [...options, 'download', 'nats-server'], work);
    const archive = readdirSync(work).find((name) => name.endsWith('.deb')) as string;
    run('dpkg-deb', ['--extract', archive, 'files'], work);
    renameSync(join(work, 'files', 'usr', 'sbin', 'nats-server'), unpacked);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function checked(path: string): string {
  const version = run(path, ['--version']).trim();
  const [, major, minor] = /v(\d+)\.(\d+)/.exec(version) ?? [];
  if (Number(major) > 2 || Number(minor) >= minMinor) return path;
  throw new Error(`${path} is older than 2.${minMinor}: ${version}`);
}

/** The program's path, or why the machine cannot get it. Throws if `RECENT_NATS_SERVER` names an unsuitable one. */
export function recentNatsServer(): { readonly path: string } | { readonly lacking: string } {
  const given = process.env.RECENT_NATS_SERVER;
  if (given) return { path: checked(given) };
  try {
    if (!existsSync(unpacked)) unpack();
    return { path: checked(unpacked) };
  } catch (error) {
    const why = (error as Error).message.trim().split('\n').at(-1);
    return { lacking: `nats-server 2.${minMinor} is not available (${why}): set RECENT_NATS_SERVER to its path` };
  }
}
