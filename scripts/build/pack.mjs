#!/usr/bin/env node
// `npm run pack` writes the installable packages to dist/packages: `ringraft`, and `ringraft-client`, which is only the
// library, for programs that run no node and need no RocksDB. `npm run pack -- DIRECTORY` writes them to that
// directory.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { bootstrap, npmCommand } from '../bootstrap.mjs';
import { replaceUnshippedLinks } from './shipped-links.mjs';

const root = join(import.meta.dirname, '..', '..');
/** Each run has its own, because several may run at once. */
const staging = mkdtempSync(join(tmpdir(), 'ringraft-pack-'));
process.once('exit', () => rmSync(staging, { recursive: true, force: true }));
const whole = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));

/**
 * Stages a package with the given package.json. `parts` maps each path in the package to its source in the repository.
 */
function layOut(description, readme, parts) {
  const directory = join(staging, description.name);
  for (const [to, from] of Object.entries({ ...parts, LICENSE: 'LICENSE', 'README.md': readme })) {
    cpSync(join(root, from), join(directory, to), { recursive: true });
  }
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(description, null, 2)}\n`);
  return directory;
}

function layOutWhole() {
  const { scripts, devDependencies, allowScripts, imports, ...description } = whole;
  // `npm pack` applies the exclusions.
  const paths = description.files.filter((path) => !path.startsWith('!'));
  const directory = layOut(description, 'README.md', Object.fromEntries(paths.map((path) => [path, path])));
  replaceUnshippedLinks(directory);
  return directory;
}

/** Stages the client package: the full package's library files, under another name. */
function layOutClient() {
  const { version, license, type, engines, dependencies, peerDependencies, peerDependenciesMeta } = whole;
  const targetsOf = (entry) => JSON.parse(JSON.stringify(whole.exports[entry]).replaceAll('/dist/lib', ''));
  const description = {
    name: 'ringraft-client',
    version,
    description: 'The client of Ringraft, a strongly consistent, sharded key-value store over NATS.',
    license,
    type,
    engines,
    types: './index.d.ts',
    exports: {
      '.': targetsOf('.'),
      './express-session': targetsOf('./express-session'),
      './keyv': targetsOf('./keyv'),
      './kv': targetsOf('./kv'),
      './package.json': './package.json',
    },
    dependencies: { nats: dependencies.nats },
    peerDependencies,
    peerDependenciesMeta,
  };
  const parts = { '.': 'dist/lib', 'sbom.cdx.json': 'dist/client-sbom.cdx.json' };
  const directory = layOut(description, 'scripts/build/client-readme.md', parts);
  // A test cluster needs kvd, which only the full package has.
  for (const name of readdirSync(directory)) if (name.startsWith('testing.')) rmSync(join(directory, name));
  return directory;
}

/** Runs `npm pack`, and prints the name and size of the tarball. */
function pack(directory, target) {
  const [command, args] = npmCommand();
  const asked = ['pack', '--json', '--ignore-scripts', '--pack-destination', target, directory];
  const { status, stdout, stderr } = spawnSync(command, [...args, ...asked], { encoding: 'utf8' });
  if (status !== 0) throw new Error(`npm pack failed: ${stderr}`);
  const said = JSON.parse(stdout);
  const [{ filename, size, unpackedSize }] = Array.isArray(said) ? said : Object.values(said);
  const [packed, unpacked] = [size, unpackedSize].map((bytes) => `${(bytes / 1e6).toFixed(2)} MB`);
  process.stdout.write(`${join(target, filename)}  ${packed}, unpacked ${unpacked}\n`);
}

await bootstrap({ showsProgress: true });
const target = resolve(process.argv[2] ?? join(root, 'dist', 'packages'));
mkdirSync(target, { recursive: true });
for (const directory of [layOutWhole(), layOutClient()]) pack(directory, target);
