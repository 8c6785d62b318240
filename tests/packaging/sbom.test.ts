/** Goal: each package's software bill of materials lists exactly the libraries whose code it ships. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../src/base/index.js';

type Component = {
  readonly name: string;
  readonly version: string;
  readonly purl: string;
  readonly licenses: readonly { readonly license?: { readonly id: string }; readonly expression?: string }[];
  readonly evidence: { readonly occurrences: readonly { readonly location: string }[] };
};

type Sbom = { readonly metadata: { readonly component: Component }; readonly components: readonly Component[] };

const read = (...path: readonly string[]): string => readFileSync(join(packageRoot(), ...path), 'utf8');
const matchesIn = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, match = '']) => match);
const titleOf = ({ name, version, licenses: [first] }: Component): string =>
  `${name} ${version} (${first?.license?.id ?? first?.expression})`;

const manifest = JSON.parse(read('package.json')) as { readonly version: string; readonly files: readonly string[] };
const full = JSON.parse(read('dist/sbom.cdx.json')) as Sbom;
const client = JSON.parse(read('dist/client-sbom.cdx.json')) as Sbom;

const listedIn = (directory: string): Component[] =>
  full.components.filter(({ evidence }) => evidence.occurrences.some(({ location }) => location === directory));

test('every shipped directory of dist is described', (t) => {
  const locations = full.components.flatMap(({ evidence }) => evidence.occurrences.map(({ location }) => location));
  const shipped = manifest.files.filter((path) => path.startsWith('dist/'));
  t.deepEqual([...new Set(locations), 'dist/sbom.cdx.json'].sort(), shipped.sort());
});

for (const directory of ['dist/bin', 'dist/console', 'dist/lib', 'dist/s3']) {
  test(`the list for ${directory} agrees with its licence notices`, (t) => {
    const noticed = matchesIn(read(directory, 'LICENSES.txt'), /^([@\w][\w./-]* \d+\.\d+\.\d+\S* \(.+\))$/gm);
    t.deepEqual(listedIn(directory).map(titleOf).sort(), noticed.sort());
  });
}

for (const directory of ['dist/bin', 'dist/lib']) {
  // Unless it minifies names, esbuild labels each CommonJS module with its path. This check needs no metafile.
  test(`every package that the code in ${directory} names is listed`, (t) => {
    const code = readdirSync(join(packageRoot(), directory), { recursive: true, encoding: 'utf8' })
      .filter((path) => /\.c?js$/.test(path))
      .map((path) => read(directory, path).replaceAll('\\\n', ''));
    const named = matchesIn(code.join(), /\{"(?:[^"]*\/)?node_modules\/((?:@[\w.-]+\/)?[\w.-]+)\/[^"]*"\(/g);
    const listed = listedIn(directory).map(({ name }) => name);
    t.true(named.includes('nats'));
    t.deepEqual([...new Set(named.filter((name) => !listed.includes(name)))], []);
  });
}

test('the native builds are listed with the versions of their sources', (t) => {
  const rocksdbHeader = read('node_modules/rocksdb/deps/rocksdb/rocksdb/include/rocksdb/version.h');
  const rocksdb = matchesIn(rocksdbHeader, /^#define ROCKSDB_\w+ (\d+)$/gm).join('.');
  const versionIn = (path: string): string | undefined =>
    matchesIn(readdirSync(join(packageRoot(), 'node_modules', path)).join(), /\w-(\d[\d.]+)/g)[0];
  const snappy = `pkg:github/google/snappy@${versionIn('rocksdb/deps/snappy')}`;
  const purlsIn = (directory: string): string[] => listedIn(directory).map(({ purl }) => purl);
  t.deepEqual(purlsIn('dist/rocksdb'), [`pkg:github/facebook/rocksdb@v${rocksdb}`, snappy]);
  t.deepEqual(purlsIn('dist/leveldb'), [
    `pkg:github/google/leveldb@v${versionIn('classic-level/deps/leveldb')}`,
    snappy,
  ]);
  // The copy in classic-level does not state its version reliably, but it is the same code.
  const sourceIn = (path: string): string => read('node_modules', path, 'snappy.cc');
  const versionedCopy = `rocksdb/deps/snappy/snappy-${versionIn('rocksdb/deps/snappy')}`;
  t.true(sourceIn('classic-level/deps/snappy/snappy') === sourceIn(versionedCopy));
});

test('the client package lists only what the library contains', (t) => {
  t.deepEqual(client.components.map(titleOf), listedIn('dist/lib').map(titleOf));
  t.deepEqual(
    [full, client].map(({ metadata }) => metadata.component.purl),
    [`pkg:npm/ringraft@${manifest.version}`, `pkg:npm/ringraft-client@${manifest.version}`],
  );
});

test('the lists say nothing about the time or the machine of the build', (t) => {
  for (const sbom of [full, client]) {
    t.notRegex(JSON.stringify(sbom), /timestamp|serialNumber|:\/\/|node_modules/);
  }
});
