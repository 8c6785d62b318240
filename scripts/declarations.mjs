#!/usr/bin/env node
// Writes dist/lib/index.d.ts and kv.d.ts: all types that src/index.ts and src/client/nats-kv/index.ts export or need, each in one file that asks for
// no package but @types/node. The tool that gathers them brings a compiler of its own; it takes seconds, so what it made is kept for as
// long as the types stay the same.
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Extractor, ExtractorConfig } from '@microsoft/api-extractor';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
/** What `tsc -p tsconfig.types.json` writes. */
const emitted = join(root, '.build', 'types');
const target = join(root, 'dist', 'lib');
/** By the name of the file: where its types begin. */
const entries = { index: ['src', 'index.d.ts'], kv: ['src', 'client', 'nats-kv', 'index.d.ts'] };

function hashOf(directory) {
  const hash = createHash('sha256').update(readFileSync(fileURLToPath(import.meta.url)));
  for (const name of readdirSync(directory, { recursive: true }).sort()) {
    if (name.endsWith('.d.ts')) hash.update(name).update(readFileSync(join(directory, name)));
  }
  return `// ${hash.digest('hex')}\n`;
}

function gather(entry, gathered) {
  // With the browser's globals in scope, a type that shares a name with one of them, such as `History`, would be renamed.
  const scope = { lib: ['es2023'], types: ['node'] };
  const compilerOptions = { module: 'nodenext', target: 'es2022', ...scope, strict: true, skipLibCheck: true };
  const config = ExtractorConfig.prepare({
    configObject: {
      projectFolder: root,
      mainEntryPointFilePath: entry,
      compiler: { overrideTsconfig: { compilerOptions, files: [entry] } },
      apiReport: { enabled: false },
      docModel: { enabled: false },
      tsdocMetadata: { enabled: false },
      dtsRollup: { enabled: true, untrimmedFilePath: gathered },
    },
    configObjectFullPath: undefined,
    packageJsonFullPath: join(root, 'package.json'),
  });
  const { errorCount } = Extractor.invoke(config, {
    localBuild: true,
    messageCallback: (message) => {
      // Warnings are about its own way of marking what is public.
      if (message.logLevel !== 'error') message.logLevel = 'none';
    },
  });
  if (errorCount > 0) throw new Error('the types of the library could not be gathered');
  return readFileSync(gathered, 'utf8');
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
 * Exports every type that the public ones mention, so that a program can name whatever it is given. A class that the
 * module does not export at run time is exported as a type only.
 */
function withAllTypesExported(text, values) {
  const typesOnly = text.replaceAll(/^export (declare (?:abstract )?class (\w+))/gm, (whole, unexported, name) =>
    values.includes(name) ? whole : unexported,
  );
  const declared = typesOnly.matchAll(/^declare (?:type|interface|class|abstract class) (\w+)/gm);
  return `${typesOnly.trimEnd()}\n\nexport type {\n${Array.from(declared, ([, name]) => `    ${name},\n`).join('')}};\n`;
}

// The compiler does not emit this file, since protobufjs wrote it as a declaration.
const messageTypes = join('src', 'protocol', 'proto', 'generated', 'messages.d.ts');
cpSync(join(root, messageTypes), join(emitted, messageTypes));
const stamp = hashOf(emitted);
mkdirSync(target, { recursive: true });
for (const [name, path] of Object.entries(entries)) {
  const gathered = join(root, '.build', `${name}.d.ts`);
  const known = existsSync(gathered) ? readFileSync(gathered, 'utf8') : '';
  const text = known.startsWith(stamp) ? known.slice(stamp.length) : gather(join(emitted, ...path), gathered);
  if (text !== known) writeFileSync(gathered, `${stamp}${text}`);
  const values = Object.keys(await import(pathToFileURL(join(target, `${name}.js`))));
  // The compiler looks for Node's types only where it is told to.
  writeFileSync(
    join(target, `${name}.d.ts`),
    `/// <reference types="node" />\n${withAllTypesExported(withNamedConstants(text), values)}`,
  );
}

// `ringraft/testing` must use the library's own `Store`: a copy of a class with private members would be another type.
const testing = readFileSync(join(emitted, 'src', 'tools', 'testing', 'test-cluster.d.ts'), 'utf8');
if (/from '(?!\.\.\/\.\.\/client\/sdk\/index\.js')/.test(testing)) {
  throw new Error('the types of ringraft/testing may mention only public types of the SDK');
}
writeFileSync(join(target, 'testing.d.ts'), testing.replaceAll('../../client/sdk/index.js', './index.js'));
rmSync(emitted, { recursive: true });
