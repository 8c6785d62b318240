#!/usr/bin/env node
// Compiles src/protocol/proto/*.proto into src/protocol/proto/generated:
//
//   messages.js        The code of protobufjs for all messages.
//   types.ts           The types of the messages and enums.
//   typed-messages.ts  The code of protobufjs with those types.
//   codecs.ts          Our own code for the messages on the hot path.
//
// Copies messages.js into the compiled tree: dist, or the directory given as argument.
// Generates nothing when the output is newer than the input.
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { generateCodecs } from './generate-codecs.mjs';
import { generateTypedMessages, generateTypes } from './generate-types.mjs';
import { loadDeclarations } from './proto-schema.mjs';

const root = join(import.meta.dirname, '..', '..');
const source = join(root, 'src', 'protocol', 'proto');
const generated = join(source, 'generated');
const code = join(generated, 'messages.js');
const types = join(generated, 'messages.d.ts');
const generators = {
  'types.ts': generateTypes,
  'typed-messages.ts': generateTypedMessages,
  'codecs.ts': generateCodecs,
};

const protos = readdirSync(source)
  .filter((name) => name.endsWith('.proto'))
  .map((name) => join(source, name));
const scripts = ['build-proto', 'generate-codecs', 'generate-types', 'proto-schema'].map((name) =>
  join(root, 'scripts', 'build', `${name}.mjs`),
);
const outputs = [code, types, ...Object.keys(generators).map((name) => join(generated, name))];
const newestInput = Math.max(...[...protos, ...scripts].map((path) => statSync(path).mtimeMs));
const isFresh = outputs.every((path) => existsSync(path) && statSync(path).mtimeMs > newestInput);

if (!isFresh) {
  mkdirSync(generated, { recursive: true });
  const bin = (name) => join(root, 'node_modules', 'protobufjs-cli', 'bin', name);
  const flags = ['--target', 'static-module', '--wrap', 'es6', '--es6', '--force-number', '--no-create', '--no-verify'];
  const more = ['--no-convert', '--no-delimited', '--no-typeurl', '--no-service', '--no-beautify'];
  execFileSync(process.execPath, [bin('pbjs'), ...flags, ...more, '--out', code, ...protos], { stdio: 'inherit' });
  execFileSync(process.execPath, [bin('pbts'), '--no-comments', '--out', types, code], { stdio: 'inherit' });
  // protobufjs is a CommonJS package without an export map: Node's ES modules need the file and the default export.
  const text = readFileSync(code, 'utf8').replace(
    /^import .* from\s*["']protobufjs\/minimal(?:\.js)?["'];?$/m,
    // Without the long library 64-bit fields are plain numbers: ours stay below 2^53.
    'import $protobuf from "protobufjs/minimal.js";\n$protobuf.util.Long = null;\n$protobuf.configure();',
  );
  writeFileSync(code, text);
  // The NATS API uses the messages of service.proto with the types of protobufjs, in which any field may be absent.
  const declarations = loadDeclarations(protos.filter((path) => !path.endsWith('service.proto')));
  for (const [name, generate] of Object.entries(generators))
    writeFileSync(join(generated, name), generate(declarations));
}

const target = join(resolve(root, process.argv[2] ?? 'dist'), 'src', 'protocol', 'proto', 'generated');
mkdirSync(target, { recursive: true });
copyFileSync(code, join(target, 'messages.js'));
