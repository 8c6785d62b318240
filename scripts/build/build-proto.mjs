#!/usr/bin/env node
// Compiles src/protocol/proto/*.proto into src/protocol/proto/generated:
//
//   messages.js        The code of protobufjs for all messages.
//   types.ts           The types of the messages and enums.
//   typed-messages.ts  The code of protobufjs with those types.
//   codecs.ts          Our own code for the messages on the hot path.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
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
for (const [name, generate] of Object.entries(generators)) writeFileSync(join(generated, name), generate(declarations));
