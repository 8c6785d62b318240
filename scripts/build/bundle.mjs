#!/usr/bin/env node
// Bundles the compiled code for installation: dist/bin has kvctl, kvd, the helper programs that they start,
// and their shared chunks, dist/lib the library, dist/console the pages of the web console, and dist/s3 the AWS SDK.
//
// Each bundle is a few files instead of about 300, mostly from libraries. Resolving and linking that many takes half
// the time of a kvctl command, and a third of a second at every node start. Our own functions keep their names,
// so stack traces stay readable. There are no source maps, which would cost memory and time in every node.
import { chmodSync, cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';
import { licencesOf, packagesIn, sbomOf } from './bundled-packages.mjs';
import { nativeLibraries } from './native-builds.mjs';
import { restoreConstants } from './restore-constants.mjs';

const root = join(import.meta.dirname, '..', '..');

/** Lines stay short, because Node prints the whole line of an uncaught error. */
const compact = { minifyWhitespace: true, lineLimit: 160 };
/** The library keeps its lines and names, because programs leave its errors uncaught. */
const readable = { minifyWhitespace: false, lineLimit: 0 };

/**
 * Marks our modules as free of side effects, so that a bundle includes only the names that it imports from an index.js.
 */
const declarations = {
  name: 'declarations',
  setup({ onResolve }) {
    const own = join(root, 'dist', 'src');
    onResolve({ filter: /^\.\.?\// }, ({ path, importer, resolveDir }) =>
      importer.startsWith(own) ? { path: join(resolveDir, path), sideEffects: false } : undefined,
    );
  },
};

/** Loads the engines' native code from dist. rocks-binding.ts and classic-binding.ts in src/storage/engine explain why. */
const bindings = {
  name: 'bindings',
  setup({ onLoad }) {
    onLoad({ filter: /node_modules\/rocksdb\/binding\.js$/ }, () => ({
      contents: "module.exports = require('node-gyp-build')(process.env.ROCKSDB_PREBUILD);",
    }));
    onLoad({ filter: /node_modules\/classic-level\/binding\.js$/ }, () => ({
      contents: "module.exports = require('node-gyp-build')(process.env.CLASSIC_LEVEL_PREBUILD);",
    }));
  },
};

/**
 * The AWS SDK is bundled into dist/s3, and only commands that use S3 load it. It is not a dependency of the package,
 * because its own dependencies would then float to versions that need a newer Node than `engines` allows. The path is
 * relative to `parts`.
 */
const s3Sdk = {
  name: 's3-sdk',
  setup({ onResolve }) {
    onResolve({ filter: /^\.\/s3-sdk\.js$/ }, () => ({ path: '../../s3/sdk.cjs', external: true }));
  },
};

/** string-width builds large Unicode tables when it is evaluated, and most commands never measure a text. */
const lazyStringWidth = {
  name: 'lazy-string-width',
  setup({ onResolve, onLoad }) {
    const namespace = 'lazy-string-width';
    const importers = [];
    onResolve({ filter: /^string-width$/ }, ({ importer, kind }) =>
      kind === 'import-statement' ? { path: String(importers.push(importer) - 1), namespace } : undefined,
    );
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: "let width; export default (...args) => (width ??= require('string-width').default)(...args);",
      resolveDir: dirname(importers[path]),
    }));
  },
};

/** The optional peer dependency, which only the entry point of the same name imports. */
const peerPackage = 'express-session';

/** In the CommonJS library, the peer dependency is the variable `peer`: see `addCommonJs`. */
const passedPeer = {
  name: 'passed-peer',
  setup({ onResolve, onLoad }) {
    const namespace = 'passed-peer';
    onResolve({ filter: new RegExp(`^${peerPackage}$`) }, ({ path }) => ({ path, namespace }));
    onLoad({ filter: /./, namespace }, () => ({ contents: 'module.exports = peer;' }));
  },
};

const plugins = [s3Sdk, declarations, bindings];

const defaults = {
  absWorkingDir: root,
  chunkNames: 'parts/[name]-[hash]',
  bundle: true,
  splitting: true,
  platform: 'node',
  format: 'esm',
  target: 'node26',
  plugins,
  logLevel: 'error',
  metafile: true,
  ...compact,
};

const oneCommonJsFile = { format: 'cjs', splitting: false, outExtension: { '.js': '.cjs' } };

/** Maps each shipped directory to the libraries in it. */
const contents = { ...nativeLibraries };

/** Records the packages in a directory of dist, and writes their licences next to the code. */
function recordPackages(name, metafile) {
  const packages = packagesIn(root, metafile);
  contents[`dist/${name}`] = packages;
  writeFileSync(join(root, 'dist', name, 'LICENSES.txt'), licencesOf(packages));
}

/** Writes the bills of materials of both packages. `ringraft-client` is dist/lib alone: see pack.mjs. */
function writeSboms() {
  const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const client = sbomOf({ ...manifest, name: 'ringraft-client' }, { '.': contents['dist/lib'] });
  writeFileSync(join(root, 'dist', 'sbom.cdx.json'), sbomOf(manifest, contents));
  writeFileSync(join(root, 'dist', 'client-sbom.cdx.json'), client);
}

/** Runs esbuild once for each of `builds`, with the output in one directory of dist. */
async function bundle(name, ...builds) {
  const target = join(root, 'dist', name);
  rmSync(target, { recursive: true, force: true });
  const outputs = {};
  for (const options of builds) {
    const { metafile } = await build({ ...defaults, outdir: target, ...options });
    Object.assign(outputs, metafile.outputs);
  }
  recordPackages(name, { outputs });
  return target;
}

/**
 * Adds the library as CommonJS without dynamic imports, for loaders that cannot require an ES module, such as Jest's.
 * The entry points share one file, so that they have the same error classes. An entry point requires its peer dependency
 * itself and passes it in, because a bundler would otherwise look for that package in every program.
 */
async function addCommonJs(directory, entries) {
  const contents = entries
    .map((name) => `exports['${name}'] = (given) => { peer = given; return require('./${name}.js'); };`)
    .join('\n');
  await build({
    ...defaults,
    ...oneCommonJsFile,
    // A readable second copy would double the package.
    minify: true,
    keepNames: true,
    plugins: [passedPeer],
    stdin: { contents, resolveDir: directory },
    outfile: join(directory, 'parts', 'library.cjs'),
    // Only `createRequire` uses it, which also takes a path.
    define: { 'import.meta.url': '__filename' },
    supported: { 'dynamic-import': false },
    banner: { js: "'use strict'; let peer;" },
  });
  for (const name of entries) {
    const peer = name === peerPackage ? `require('${peerPackage}')` : '';
    const code = `module.exports = require('./parts/library.cjs')['${name}'](${peer});\n`;
    writeFileSync(join(directory, `${name}.cjs`), code);
  }
}

/** esbuild leaves other characters in regular expressions. V8 would then keep the whole source in two bytes a character. */
function escapeToAscii(path) {
  const escaped = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  writeFileSync(path, readFileSync(path, 'utf8').replaceAll(/[\u0080-\uffff]/g, escaped));
}

/** Bundles the web console for browsers. */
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
  recordPackages('console', metafile);
}

const programs = await bundle(
  'bin',
  {
    entryPoints: {
      kvd: 'dist/src/kvd/main.js',
      'job-reaper': 'dist/src/tools/cli/job-reaper.js',
      'fault-server': 'dist/src/tools/faults/main.js',
      'test-supervisor': 'dist/src/tools/test-supervisor/main.js',
    },
    // `restoreConstants` needs a line for each declaration, and compacts the code afterwards.
    minifyWhitespace: false,
    lineLimit: 0,
    // These packages load files next to their own: a native build or a worker thread's script. OpenTelemetry's unused
    // host detector is tree-shaken, but each of its dynamic imports would still become a chunk that nothing loads.
    external: ['pino', 'snappy', './getMachineId-*'],
    // Bundled CommonJS libraries need `require` for Node's built-in modules.
    banner: {
      js: "import { createRequire as requireIn } from 'node:module'; const require = requireIn(import.meta.url);",
    },
  },
  { entryPoints: { kvctl: 'dist/src/tools/cli/launcher.js' }, splitting: false, minifyWhitespace: false },
  // kvctl is one script, because only that can have a code cache: see src/tools/cli/code-cache.ts. Its dynamic imports
  // still delay the evaluation of a module.
  {
    entryPoints: { 'parts/kvctl': 'dist/src/tools/cli/main.js' },
    ...oneCommonJsFile,
    plugins: [...plugins, lazyStringWidth],
    define: { 'import.meta.url': 'moduleUrl' },
    supported: { 'dynamic-import': false },
    banner: { js: "'use strict';" },
  },
);
await Promise.all(
  readdirSync(programs, { recursive: true })
    .filter((name) => name.endsWith('.js') && name !== 'kvctl.js')
    .map((name) => join(programs, name))
    .map(async (path) => writeFileSync(path, await restoreConstants(readFileSync(path, 'utf8'), compact))),
);
escapeToAscii(join(programs, 'parts', 'kvctl.cjs'));
for (const name of ['kvctl', 'kvd']) chmodSync(join(programs, `${name}.js`), 0o755);
const libraryEntries = {
  index: 'dist/src/index.js',
  'express-session': 'dist/src/client/express-session/index.js',
  keyv: 'dist/src/client/keyv/index.js',
  kv: 'dist/src/client/nats-kv/index.js',
  testing: 'dist/src/tools/testing/index.js',
};
const library = await bundle('lib', {
  entryPoints: libraryEntries,
  external: [peerPackage],
  inject: ['dist/src/base/real-timers.js'],
  // Bundled CommonJS libraries require Node's built-in modules. `createRequire` cannot serve them here, because a program
  // may bundle the library as CommonJS, where `import.meta` is empty.
  banner: { js: 'const require = process.getBuiltinModule;' },
  ...readable,
});
await addCommonJs(library, Object.keys(libraryEntries));
// The SDK's ES modules, unlike its CommonJS files, allow unused operations to be tree-shaken. Only its browser code
// imports bowser. The bundle has none of our names, so it is minified.
await bundle('s3', {
  entryPoints: { sdk: 'dist/src/tools/backup-targets/s3-sdk.js' },
  ...oneCommonJsFile,
  external: ['bowser'],
  mainFields: ['module', 'main'],
  minify: true,
});
await bundlePages();
writeSboms();
