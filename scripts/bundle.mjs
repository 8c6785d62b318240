#!/usr/bin/env node
// Bundles what is installed from what was compiled: dist/bin has kvctl, kvd, the fault server and what they share, dist/lib the library,
// dist/console the pages of the web console, dist/s3 the AWS SDK.
// Each is a few files instead of some 300, most of them of libraries; finding and linking so many takes half of the time that kvctl
// needs for a command, and a third of a second of every start of a node. The code is not minified, so that a stack trace has our names,
// and comes without source maps, which take memory and time in every node.
import { chmodSync, cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, transform } from 'esbuild';
import { licencesOf } from './bundled-licences.mjs';
import { hideRegexSymbols } from './hide-regex-symbols.mjs';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');

/** Our modules do nothing but declare, so a program loads of a folder's index.js only what it names. */
const declarations = {
  name: 'declarations',
  setup({ onResolve }) {
    const own = join(root, 'dist', 'src');
    onResolve({ filter: /^\.\.?\// }, ({ path, importer, resolveDir }) =>
      importer.startsWith(own) ? { path: join(resolveDir, path), sideEffects: false } : undefined,
    );
  },
};

/** RocksDB's native code lies in dist/rocksdb: src/storage/engine/rocks-binding.ts says why, and loads it. */
const rocksdb = {
  name: 'rocksdb',
  setup({ onLoad }) {
    onLoad({ filter: /node_modules\/rocksdb\/binding\.js$/ }, () => ({
      contents: "module.exports = require('node-gyp-build')(process.env.ROCKSDB_PREBUILD);",
    }));
  },
};

/**
 * The AWS SDK lies in dist/s3, and only a command that uses S3 loads it. It is no dependency of the package, since its own dependencies
 * would then float to versions that need a newer Node than `engines` names. Its importers are loaded on demand, so they lie in `parts`.
 */
const s3Sdk = {
  name: 's3-sdk',
  setup({ onResolve }) {
    onResolve({ filter: /^\.\/s3-sdk\.js$/ }, () => ({ path: '../../s3/sdk.js', external: true }));
  },
};

/** npm gives a dozen packages a copy each of the same tslib. A bundle gets one copy of each version. */
const oneTslib = {
  name: 'one-tslib',
  setup({ onResolve }) {
    const byVersion = new Map();
    onResolve({ filter: /^tslib$/ }, ({ importer, kind }) => {
      if (kind !== 'require-call') return undefined;
      const path = createRequire(importer).resolve('tslib');
      const { version } = JSON.parse(readFileSync(join(dirname(path), 'package.json'), 'utf8'));
      if (!byVersion.has(version)) byVersion.set(version, path);
      return { path: byVersion.get(version) };
    });
  },
};

function copyRocksdb() {
  const source = join(root, 'node_modules', 'rocksdb');
  const target = join(root, 'dist', 'rocksdb');
  cpSync(join(source, 'prebuilds'), join(target, 'prebuilds'), { recursive: true });
  hideRegexSymbols(join(target, 'prebuilds'));
  const licences = {
    'LICENSE.binding': 'LICENSE',
    'LICENSE.rocksdb': 'deps/rocksdb/rocksdb/LICENSE.Apache',
    'LICENSE.leveldb': 'deps/rocksdb/rocksdb/LICENSE.leveldb',
    'LICENSE.snappy': 'deps/snappy/snappy-1.1.7/COPYING',
  };
  for (const [name, path] of Object.entries(licences)) cpSync(join(source, path), join(target, name));
}

/** Packages that are `external` stay so, and are dependencies of what is installed. Beside the code lie the licences of the others. */
async function bundle(name, entryPoints, external, options = {}) {
  const target = join(root, 'dist', name);
  rmSync(target, { recursive: true, force: true });
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints,
    outdir: target,
    chunkNames: 'parts/[name]-[hash]',
    bundle: true,
    splitting: true,
    platform: 'node',
    format: 'esm',
    target: 'node20',
    external,
    plugins: [s3Sdk, oneTslib, declarations, rocksdb],
    logLevel: 'error',
    metafile: true,
    // Libraries that are not modules of this kind yet ask for Node's own in their way.
    banner: {
      js: "import { createRequire as requireIn } from 'node:module'; const require = requireIn(import.meta.url);",
    },
    ...options,
  });
  writeFileSync(join(target, 'LICENSES.txt'), licencesOf(root, metafile));
  return target;
}

/** The part that makes certificates is nearly all libraries. It loses its layout, and keeps its names. */
async function compactCertificates(programs) {
  const parts = join(programs, 'parts');
  const path = join(
    parts,
    readdirSync(parts).find((name) => name.startsWith('certificates-')),
  );
  const { code } = await transform(readFileSync(path, 'utf8'), { minifyWhitespace: true, minifySyntax: true });
  writeFileSync(path, code);
}

/** The pages of the web console, for browsers. */
async function bundlePages() {
  const target = join(root, 'dist', 'console');
  rmSync(target, { recursive: true, force: true });
  const pages = 'src/tools/console/pages';
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: [
      { in: `dist/${pages}/main.js`, out: 'console' },
      { in: `${pages}/console.css`, out: 'console' },
    ],
    outdir: target,
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2022',
    legalComments: 'none',
    logLevel: 'error',
    metafile: true,
  });
  for (const name of ['index.html', 'icon.svg']) cpSync(join(root, pages, name), join(target, name));
  writeFileSync(join(target, 'LICENSES.txt'), licencesOf(root, metafile));
}

// External here is what finds files beside its own: a native build, the code of a thread.
const programs = await bundle(
  'bin',
  {
    kvctl: 'dist/src/tools/cli/main.js',
    kvd: 'dist/src/node/main.js',
    'fault-server': 'dist/src/tools/faults/main.js',
  },
  ['classic-level', 'pino', 'pino-pretty', 'snappy'],
);
for (const name of ['kvctl', 'kvd']) chmodSync(join(programs, `${name}.js`), 0o755);
await compactCertificates(programs);
await bundle('lib', { index: 'dist/src/index.js', kv: 'dist/src/client/nats-kv/index.js' }, ['nats']);
// Of the SDK's ES modules, unlike its CommonJS files, the unused operations can be left out. Only its code for browsers
// imports bowser. It has none of our names, so it is minified.
await bundle('s3', { sdk: 'dist/src/tools/backup-targets/s3-sdk.js' }, ['bowser'], {
  mainFields: ['module', 'main'],
  splitting: false,
  minify: true,
});
copyRocksdb();
await bundlePages();
