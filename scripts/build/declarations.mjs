#!/usr/bin/env node
// Writes dist/lib/*.d.cts: all types that an entry point exports or needs, in one file. Only that of express-session asks for a package
// other than @types/node. Each *.d.ts re-exports its *.d.cts, because an ES module may import CommonJS, but not the reverse.
// Also writes API Extractor's report of each entry point to dist/api. That tool brings a compiler of its own and takes seconds, so
// its output is kept for as long as the types stay the same.
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const root = join(import.meta.dirname, '..', '..');
/** What `tsc -p scripts/build/tsconfig.types.json` writes. */
const emitted = join(root, '.build', 'types');
const target = join(root, 'dist', 'lib');
/** API Extractor's output. */
const extracted = join(root, '.build', 'extracted');
/** The entry points whose types are gathered into one file, with the module of src that lists their exports. */
const selfContained = { index: 'index', kv: 'client/nats-kv/index' };
/** The entry points that build on the SDK, with the one module of src that declares their exports. */
const sdkUsers = {
  'express-session': 'client/express-session/ringraft-store',
  keyv: 'client/keyv/keyv-ringraft',
  testing: 'tools/testing/test-cluster',
};
/** API Extractor takes one module for each file that it writes. */
const entries = Object.fromEntries(
  Object.entries({ ...selfContained, ...sdkUsers }).map(([name, path]) => [name, join(emitted, 'src', `${path}.d.ts`)]),
);

function hashOf(directory) {
  const hash = createHash('sha256').update(readFileSync(import.meta.filename));
  for (const name of readdirSync(directory, { recursive: true }).sort()) {
    if (name.endsWith('.d.ts')) hash.update(name).update(readFileSync(join(directory, name)));
  }
  return hash.digest('hex');
}

function configOf(name) {
  // With the browser's globals in scope, a type that shares a name with one of them, such as `History`, would be renamed.
  const scope = { lib: ['es2023'], types: ['node'] };
  const compilerOptions = { module: 'nodenext', target: 'es2022', ...scope, strict: true, skipLibCheck: true };
  const isSelfContained = name in selfContained;
  return {
    projectFolder: root,
    mainEntryPointFilePath: entries[name],
    compiler: { overrideTsconfig: { compilerOptions, files: Object.values(entries) } },
    newlineKind: 'lf',
    apiReport: {
      enabled: true,
      reportFileName: name,
      reportFolder: join(extracted, 'api'),
      reportTempFolder: extracted,
      // A program depends on the types that public ones mention, although it cannot import them.
      includeForgottenExports: isSelfContained,
    },
    docModel: { enabled: false },
    tsdocMetadata: { enabled: false },
    dtsRollup: { enabled: isSelfContained, untrimmedFilePath: join(extracted, `${name}.d.ts`) },
  };
}

async function extract() {
  const { CompilerState, Extractor, ExtractorConfig } = await import('@microsoft/api-extractor');
  rmSync(extracted, { recursive: true, force: true });
  mkdirSync(join(extracted, 'api'), { recursive: true });
  let compilerState;
  for (const name of Object.keys(entries)) {
    const config = ExtractorConfig.prepare({
      configObject: configOf(name),
      packageJsonFullPath: join(root, 'package.json'),
    });
    compilerState ??= CompilerState.create(config);
    const { errorCount } = Extractor.invoke(config, {
      compilerState,
      localBuild: true,
      messageCallback: (message) => {
        // Warnings are about its own way of marking what is public.
        if (message.logLevel !== 'error') message.logLevel = 'none';
      },
    });
    if (errorCount > 0) throw new Error('the types of the library could not be gathered');
  }
}

/**
 * Private constants of different files, such as the descriptions of options, may have the same name. The tool numbers
 * them; this names them after the first type that is derived from them.
 */
function withNamedConstants(text) {
  let named = text;
  for (const [, numbered, name] of text.matchAll(/^declare const ((\w+)_\d+)\b/gm)) {
    const before = text.slice(0, text.search(new RegExp(`typeof ${numbered}\\b`)));
    const [, user] = [...before.matchAll(/^(?:export )?declare (?:abstract )?\w+ (\w+)/gm)].at(-1);
    named = named.replaceAll(new RegExp(`\\b${numbered}\\b`, 'g'), `${name}Of${user}`);
  }
  return named;
}

/**
 * API Extractor puts `export` on each declaration. That turns a class that is exported as a type into a value, so such
 * classes move to a list of their own.
 */
function withTypeOnlyExports(text, values) {
  const names = [];
  const declarations = text.replaceAll(/^export (declare (?:abstract )?class (\w+))/gm, (exported, local, name) => {
    if (values.includes(name)) return exported;
    names.push(name);
    return local;
  });
  return `${declarations.trimEnd()}\n\nexport type { ${names.join(', ')} };\n`;
}

/** The compiler lists a class's private and protected members by name, with their comments. A program cannot use them. */
const withoutHiddenMembers = (text) =>
  text.replaceAll(/^(?: {4}\/\*\*(?:(?!\*\/)[\s\S])*\*\/\n)? {4}(?:private|protected) .*;\n/gm, '');

function writeDeclarations(name, text) {
  // The compiler looks for Node's types only where it is told to.
  writeFileSync(join(target, `${name}.d.cts`), `/// <reference types="node" />\n${text}`);
  writeFileSync(join(target, `${name}.d.ts`), `export * from './${name}.cjs';\n`);
}

// The compiler does not emit this file, since protobufjs wrote it as a declaration.
const messageTypes = join('src', 'protocol', 'proto', 'generated', 'messages.d.ts');
cpSync(join(root, messageTypes), join(emitted, messageTypes));
const [stamp, hash] = [join(extracted, 'stamp'), hashOf(emitted)];
if (!existsSync(stamp) || readFileSync(stamp, 'utf8') !== hash) {
  await extract();
  writeFileSync(stamp, hash);
}
cpSync(join(extracted, 'api'), join(root, 'dist', 'api'), { recursive: true });
mkdirSync(target, { recursive: true });
for (const name of Object.keys(selfContained)) {
  const text = readFileSync(join(extracted, `${name}.d.ts`), 'utf8');
  const values = Object.keys(await import(pathToFileURL(join(target, `${name}.js`))));
  writeDeclarations(name, withTypeOnlyExports(withNamedConstants(withoutHiddenMembers(text)), values));
}

// These import the types of the SDK instead of repeating them.
for (const name of Object.keys(sdkUsers)) {
  const text = readFileSync(entries[name], 'utf8').replaceAll(/'[\w./]+\/sdk\/index\.js'/g, "'./index.cjs'");
  if (/(from |import\()['"]\.\./.test(text)) {
    throw new Error(`the types of ringraft/${name} may mention only public types of the SDK`);
  }
  writeDeclarations(name, text);
}
rmSync(emitted, { recursive: true });
