/**
 * Goal: the shipped RocksDB binding exports no `std::regex` symbols. Node 22 and newer export the same names, compiled from another
 * version of the C++ library; the dynamic linker would bind the binding's calls to those, and the process would abort with
 * `std::bad_alloc` on load. Method: the symbol tables are read here, so the test also fails on Node 20, which has no such conflict.
 */
import { execFileSync } from 'node:child_process';
import { copyFileSync, linkSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const root = packageRoot();
const { hideRegexSymbols }: { hideRegexSymbols(path: string): number } = await import(
  pathToFileURL(join(root, 'scripts', 'build', 'hide-regex-symbols.mjs')).href
);

const buildIn = (parent: 'dist' | 'node_modules', libc: string): string =>
  join(root, parent, 'rocksdb', 'prebuilds', 'linux-x64', `node.napi.${libc}.node`);

/** The names in `.dynsym` that the dynamic linker resolves globally, as defined by the file or as needed by it (elf(5)). */
function globalSymbols(path: string): { readonly defined: readonly string[]; readonly needed: readonly string[] } {
  const elf = readFileSync(path);
  const section = (index: number) => {
    const at = elf.readUInt32LE(0x28) + 64 * index;
    const [type = 0, start = 0, bytes = 0, link = 0] = [4, 24, 32, 40].map((field) => elf.readUInt32LE(at + field));
    return { type, link, data: elf.subarray(start, start + bytes) };
  };
  let index = 0;
  while (section(index).type !== 11) index++;
  const { data: table, link } = section(index);
  const names = section(link).data;
  const symbols = { defined: [] as string[], needed: [] as string[] };
  for (let at = 0; at < table.length; at += 24) {
    const isLocal = table.readUInt8(at + 4) >> 4 === 0;
    if (isLocal) continue;
    const name = table.readUInt32LE(at);
    const list = table.readUInt16LE(at + 6) === 0 ? symbols.needed : symbols.defined;
    list.push(names.toString('latin1', name, names.indexOf(0, name)));
  }
  return symbols;
}

const isOfRegex = (name: string): boolean => /^_Z\D*St.*(regex|8__detail)/.test(name);

for (const libc of ['glibc', 'musl']) {
  test(`the ${libc} build exports no std::regex symbols, and keeps every other symbol`, (t) => {
    const original = globalSymbols(buildIn('node_modules', libc));
    const shipped = globalSymbols(buildIn('dist', libc));
    t.true(original.defined.some(isOfRegex), 'the package still exports them; otherwise remove the step');
    t.is(shipped.defined.filter(isOfRegex).length, 0);
    t.deepEqual(shipped, { ...original, defined: original.defined.filter((name) => !isOfRegex(name)) });
  });
}

const onLinuxX64 = process.platform === 'linux' && process.arch === 'x64' ? test : test.skip;

onLinuxX64('the Node that runs the tests loads the shipped build with plain dlopen', (t) => {
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
  const build = buildIn('dist', header.glibcVersionRuntime === undefined ? 'musl' : 'glibc');
  const program = 'typeof require(process.argv[1]).db_open';
  t.is(execFileSync(process.execPath, ['-p', program, build], { encoding: 'utf8' }), 'function\n');
});

test('the step leaves other links to the file unchanged, and a second run changes nothing', (t) =>
  inDirectory('symbols', async (directory) => {
    const [stored, installed] = [join(directory, 'stored'), join(directory, 'node.napi.glibc.node')];
    copyFileSync(buildIn('node_modules', 'glibc'), stored);
    linkSync(stored, installed);
    t.true(hideRegexSymbols(directory) > 0);
    t.is(hideRegexSymbols(installed), 0);
    t.true(readFileSync(installed).equals(readFileSync(buildIn('dist', 'glibc'))));
    t.true(readFileSync(stored).equals(readFileSync(buildIn('node_modules', 'glibc'))));
  }));

test('a file that is not an ELF library is refused by name', (t) =>
  inDirectory('symbols', async (directory) => {
    writeFileSync(join(directory, 'node.napi.glibc.node'), 'text');
    t.throws(() => hideRegexSymbols(directory), { message: /node\.napi\.glibc\.node is not a little-endian ELF-64/ });
  }));
